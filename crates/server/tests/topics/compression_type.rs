//! Tests that a topic's `compression.type` decides the stored codec, whichever protocol brings the records.

use bytes::Bytes;
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_records::{BatchBuilder, Compression, split_batches};
use highwater_server::NodeConfig;
use highwater_types::TimestampMs;

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, data, fetch, once_led, produce, until_led, values, with_kafka};

/// Last version of `Produce` that identifies topics by name.
const BY_NAME: i16 = 12;

async fn start() -> TestNode {
    let change = |config| NodeConfig { http_api: true, ..with_kafka(config) };
    TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), change).await
}

async fn create_orders(node: &TestNode, settings: &[(&str, &str)]) {
    node.create("orders", 1, settings).await;
    until_led(node, "orders").await;
}

fn batch(codec: Compression, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new().compression(codec);
    builder.append(None, Some(value), &[], TimestampMs::NONE).expect("fits");
    builder.build().expect("not empty").into_bytes()
}

/// Returns Kafka's error code.
async fn produce_as_kafka(node: &TestNode, batch: Bytes) -> i16 {
    produce_with_version(node, BY_NAME, batch).await
}

async fn produce_with_version(node: &TestNode, version: i16, batch: Bytes) -> i16 {
    let partition = PartitionProduceData { index: 0, records: Some(batch) };
    let topic =
        TopicProduceData { name: "orders".to_owned(), partition_data: vec![partition], ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    let mut client = KafkaClient::connect(node).await;
    let response: ProduceResponse = client.call_version(Api::Produce, version, &request).await;
    response.responses[0].partition_responses[0].error_code
}

/// Writes a record with a token, and retries although it has succeeded.
async fn write_twice(node: &TestNode, value: &str) {
    let mut client = RecordServiceClient::new(node.connect().await);
    let writer = client.init_writer(v1::InitWriterRequest { topic: "orders".to_owned() }).await;
    let request = v1::WriteRequest {
        topic: "orders".to_owned(),
        records: vec![v1::NewRecord { value: Some(value.to_owned().into()), ..Default::default() }],
        token: writer.expect("a writer").into_inner().token,
        ..Default::default()
    };
    for _ in 0..2 {
        client.write(request.clone()).await.expect("written");
    }
}

async fn stored_codecs(node: &TestNode) -> Vec<Compression> {
    let mut fetched = node.log().await.fetch(fetch("orders", 0, 0)).await.expect("answered").into_inner();
    let batches = data(fetched.results.remove(0)).expect("records").batches;
    batches.into_iter().flat_map(split_batches).map(|batch| batch.expect("whole").compression()).collect()
}

#[tokio::test]
async fn records_of_every_protocol_are_stored_once_with_the_topics_codec() {
    let node = start().await;
    create_orders(&node, &[("compression.type", "zstd")]).await;
    let mut log = node.log().await;

    let request = produce("orders", 0, batch(Compression::Lz4, b"batch"));
    once_led(async || log.produce(request.clone()).await).await;
    let records = vec![v1::Record { value: Some(Bytes::from_static(b"plain")), ..Default::default() }];
    let plain = Some(v1::produce_request::Data::Records(v1::RecordList { records }));
    log.produce(v1::ProduceRequest { data: plain, ..request }).await.expect("appended");
    assert_eq!(produce_as_kafka(&node, batch(Compression::Gzip, b"kafka")).await, ErrorCode::None.code());
    write_twice(&node, "write").await;
    let (status, answer) =
        node.http_post("/v1/topics/orders/records", r#"{"records": [{"value": "http"}]}"#).await;
    assert_eq!(status, 200, "{answer}");

    assert_eq!(stored_codecs(&node).await, [Compression::Zstd; 5]);
    let expected = ["batch", "plain", "kafka", "write", "http"].map(|value| value.as_bytes().to_vec());
    assert_eq!(values(&mut log, "orders", 0, 0).await, expected);
}

/// Kafka rejects the zstd batch, but released versions of Highwater accept it.
#[tokio::test]
async fn a_produce_version_from_before_zstd_can_write_any_codec_to_a_zstd_topic() {
    let node = start().await;
    create_orders(&node, &[("compression.type", "zstd")]).await;
    for codec in Compression::ALL {
        assert_eq!(produce_with_version(&node, 6, batch(codec, b"old")).await, ErrorCode::None.code());
    }
    assert_eq!(stored_codecs(&node).await, [Compression::Zstd; 5]);
}

#[tokio::test]
async fn the_clusters_default_applies_and_a_batch_that_outgrows_the_limit_is_rejected() {
    let node = start().await;
    KafkaClient::connect(&node).await.alter_broker("", &[("compression.type", "uncompressed")]).await;
    create_orders(&node, &[("max.message.bytes", "1000")]).await;
    for (value_bytes, code) in [(2000, ErrorCode::MessageTooLarge), (500, ErrorCode::None)] {
        let sent = batch(Compression::Zstd, &vec![0; value_bytes]);
        assert_eq!(produce_as_kafka(&node, sent).await, code.code());
    }
    assert_eq!(stored_codecs(&node).await, [Compression::None]);
}
