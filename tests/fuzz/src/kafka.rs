//! Fuzz target for requests from Kafka clients. The Kafka port can receive arbitrary bytes.

use bytes::Bytes;
use highwater_kafka_wire::messages::{
    create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
    fetch::{FetchPartition, FetchRequest, FetchTopic},
    join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
    metadata::{MetadataRequest, MetadataRequestTopic},
    produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
};
use highwater_kafka_wire::{Api, Frame, Message, Reader, Request, RequestHeader};

/// Size of the length prefix of a frame. The target expects requests without this prefix.
const LENGTH_BYTES: usize = 4;

/// Decodes a request, as the listener does.
pub fn kafka_request(input: &[u8]) {
    let mut reader = Reader::new(Bytes::copy_from_slice(input));
    let Ok(header) = RequestHeader::read(&mut reader) else { return };
    let Some(version) = header.api.version(header.version) else { return };
    // Ignore errors, because only panics and excessive memory use are bugs.
    let _ = Request::read(header.api, version, reader);
}

/// Returns requests with nested arrays, strings and records, in the oldest and newest versions.
pub fn request_seeds() -> Vec<Vec<u8>> {
    let name = || "topic".to_owned();
    let data = PartitionProduceData { index: 1, records: Some(Bytes::from_static(&[7; 80])) };
    let produced = TopicProduceData { name: name(), partition_data: vec![data], ..Default::default() };
    let read = FetchPartition { partition: 1, partition_max_bytes: 100, ..Default::default() };
    let fetched = FetchTopic { topic: name(), partitions: vec![read], ..Default::default() };
    let described = MetadataRequestTopic { name: Some(name()), ..Default::default() };
    let config = CreatableTopicConfig { name: "retention.ms".to_owned(), value: Some("1".to_owned()) };
    let created = CreatableTopic { name: name(), configs: vec![config], ..Default::default() };
    let protocol = JoinGroupRequestProtocol { name: "range".to_owned(), metadata: Bytes::from_static(b"abc") };
    [
        seeds(Api::Produce, &ProduceRequest { topic_data: vec![produced], ..Default::default() }),
        seeds(Api::Fetch, &FetchRequest { topics: vec![fetched], ..Default::default() }),
        seeds(Api::Metadata, &MetadataRequest { topics: Some(vec![described]), ..Default::default() }),
        seeds(Api::CreateTopics, &CreateTopicsRequest { topics: vec![created], ..Default::default() }),
        seeds(Api::JoinGroup, &JoinGroupRequest { protocols: vec![protocol], ..Default::default() }),
    ]
    .concat()
}

fn seeds(api: Api, request: &impl Message) -> Vec<Vec<u8>> {
    let versions = [*api.versions().start(), *api.versions().end()];
    let frame = |version| {
        let header = RequestHeader { api, version, correlation_id: 1, client_id: Some("fuzz".to_owned()) };
        Frame::request(&header, request).0.concat().split_off(LENGTH_BYTES)
    };
    versions.map(frame).to_vec()
}
