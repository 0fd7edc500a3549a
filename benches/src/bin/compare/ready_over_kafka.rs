//! The load of [`crate::ready_batches`] in Kafka's protocol. Comparing the two shows what each protocol costs, without the
//! cost of a client library.

use std::time::{Duration, Instant};

use bytes::BytesMut;
use highwater_benches::BenchError;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, Frame, Message, RequestHeader};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::ready_batches::{FETCH_BYTES, IN_FLIGHT, end_of, full_batch};

/// Version of all requests: the last one in which topics have names.
const VERSION: i16 = 12;
const ACKS_ALL: i16 = -1;
const TIMEOUT_MS: i32 = 30_000;

/// Like [`crate::ready_batches::produce`].
pub(crate) async fn produce(
    bootstrap: &str,
    topic: &str,
    value_bytes: usize,
    records: usize,
) -> Result<(usize, Duration), BenchError> {
    let (batch, each) = full_batch(value_bytes)?;
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch) }];
    let topic_data = vec![TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: ACKS_ALL, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() };
    let batches = records.div_ceil(each).max(IN_FLIGHT);
    let mut connection = Connection::to_leader(bootstrap, topic).await?;
    let began = Instant::now();
    for _ in 0..IN_FLIGHT {
        connection.send(Api::Produce, &request).await?;
    }
    for number in IN_FLIGHT..batches + IN_FLIGHT {
        let mut response: ProduceResponse = connection.receive(Api::Produce).await?;
        let result = response.responses.pop().and_then(|mut topic| topic.partition_responses.pop());
        check(result.ok_or(BenchError::Gone)?.error_code)?;
        if number < batches {
            connection.send(Api::Produce, &request).await?;
        }
    }
    Ok((batches * each, began.elapsed()))
}

/// Like [`crate::ready_batches::fetch`].
pub(crate) async fn fetch(bootstrap: &str, topic: &str, records: usize) -> Result<Duration, BenchError> {
    let mut connection = Connection::to_leader(bootstrap, topic).await?;
    let (began, mut fetch_offset) = (Instant::now(), 0);
    while fetch_offset < records as i64 {
        let partition = FetchPartition {
            fetch_offset,
            partition_max_bytes: FETCH_BYTES.cast_signed(),
            ..Default::default()
        };
        let topics =
            vec![FetchTopic { topic: topic.to_owned(), partitions: vec![partition], ..Default::default() }];
        connection.send(Api::Fetch, &FetchRequest { topics, ..Default::default() }).await?;
        let mut response: FetchResponse = connection.receive(Api::Fetch).await?;
        let data =
            response.responses.pop().and_then(|mut topic| topic.partitions.pop()).ok_or(BenchError::Gone)?;
        check(data.error_code)?;
        fetch_offset = end_of(data.records.unwrap_or_default().0)?;
    }
    Ok(began.elapsed())
}

fn check(error_code: i16) -> Result<(), BenchError> {
    match error_code {
        0 => Ok(()),
        code => Err(BenchError::Rejected(format!("Kafka's error code {code}"))),
    }
}

struct Connection(TcpStream);

impl Connection {
    /// Connects to the leader of a topic's first partition. `bootstrap` is a list of addresses.
    async fn to_leader(bootstrap: &str, topic: &str) -> Result<Self, BenchError> {
        let mut any = Self::open(bootstrap.split(',').next().unwrap_or_default()).await?;
        let topics = vec![MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() }];
        any.send(Api::Metadata, &MetadataRequest { topics: Some(topics), ..Default::default() }).await?;
        let metadata: MetadataResponse = any.receive(Api::Metadata).await?;
        let leader = metadata.topics.first().and_then(|topic| Some(topic.partitions.first()?.leader_id));
        let broker =
            metadata.brokers.iter().find(|broker| Some(broker.node_id) == leader).ok_or(BenchError::Gone)?;
        Self::open(&format!("{}:{}", broker.host, broker.port)).await
    }

    async fn open(address: &str) -> Result<Self, BenchError> {
        let stream =
            TcpStream::connect(address).await.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
        stream.map(Self).map_err(BenchError::io(format!("connecting to {address}")))
    }

    async fn send(&mut self, api: Api, request: &impl Message) -> Result<(), BenchError> {
        let header = RequestHeader { api, version: VERSION, correlation_id: 0, client_id: None };
        // Joined, because the gRPC client copies each batch once too.
        let frame = Frame::request(&header, request).0.concat();
        self.0.write_all(&frame).await.map_err(BenchError::io("sending a request"))
    }

    async fn receive<T: Message>(&mut self, api: Api) -> Result<T, BenchError> {
        let read = async {
            let length = self.0.read_u32().await?;
            let (mut frame, mut rest) =
                (BytesMut::with_capacity(length as usize), (&mut self.0).take(length.into()));
            while rest.read_buf(&mut frame).await? > 0 {}
            Ok(frame.freeze())
        };
        let frame = read.await.map_err(BenchError::io("reading a response"))?;
        let version = api.version(VERSION).ok_or(BenchError::Gone)?;
        let response = Frame::read_response(api, version, frame);
        response.map(|(_, response)| response).map_err(|error| BenchError::Rejected(error.to_string()))
    }
}
