//! Fuzz targets for Kafka's protocol: the requests of any client, and the responses that `kafka move` reads.

use bytes::Bytes;
use highwater_kafka_wire::messages::{
    api_versions::ApiVersionsResponse,
    create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
    describe_acls::{AclDescription, DescribeAclsResource, DescribeAclsResponse},
    describe_client_quotas::DescribeClientQuotasResponse,
    describe_configs::DescribeConfigsResponse,
    describe_user_scram_credentials::DescribeUserScramCredentialsResponse,
    fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse, PartitionData},
    join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
    list_groups::ListGroupsResponse,
    list_offsets::ListOffsetsResponse,
    metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic},
    offset_fetch::OffsetFetchResponse,
    offset_for_leader_epoch::OffsetForLeaderEpochResponse,
    produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    sasl_authenticate::SaslAuthenticateResponse,
    sasl_handshake::SaslHandshakeResponse,
};
use highwater_kafka_wire::{Api, Frame, Message, Reader, Records, Request, RequestHeader};

/// Size of the length prefix of a frame. The targets expect frames without this prefix.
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

/// Decodes a frame as each response of a move, in each version.
pub fn kafka_response(input: &[u8]) {
    fn read<T: Message>(api: Api, frame: &Bytes) {
        for version in api.versions().filter_map(|number| api.version(number)) {
            let _ = Frame::read_response::<T>(api, version, frame.clone());
        }
    }
    let frame = &Bytes::copy_from_slice(input);
    read::<ApiVersionsResponse>(Api::ApiVersions, frame);
    read::<SaslHandshakeResponse>(Api::SaslHandshake, frame);
    read::<SaslAuthenticateResponse>(Api::SaslAuthenticate, frame);
    read::<MetadataResponse>(Api::Metadata, frame);
    read::<ListOffsetsResponse>(Api::ListOffsets, frame);
    read::<OffsetForLeaderEpochResponse>(Api::OffsetForLeaderEpoch, frame);
    read::<FetchResponse>(Api::Fetch, frame);
    read::<DescribeConfigsResponse>(Api::DescribeConfigs, frame);
    read::<ListGroupsResponse>(Api::ListGroups, frame);
    read::<OffsetFetchResponse>(Api::OffsetFetch, frame);
    read::<DescribeAclsResponse>(Api::DescribeAcls, frame);
    read::<DescribeClientQuotasResponse>(Api::DescribeClientQuotas, frame);
    read::<DescribeUserScramCredentialsResponse>(Api::DescribeUserScramCredentials, frame);
}

/// Returns responses with nested arrays, strings and records, in all versions.
pub fn response_seeds() -> Vec<Vec<u8>> {
    fn frames(api: Api, response: &impl Message) -> Vec<Vec<u8>> {
        let versions = api.versions().filter_map(|number| api.version(number));
        versions
            .map(|version| Frame::response(api, version, 1, response).0.concat().split_off(LENGTH_BYTES))
            .collect()
    }
    let name = || "topic".to_owned();
    let data = PartitionData {
        aborted_transactions: Some(vec![Default::default()]),
        records: Some(Records(vec![Bytes::from_static(&[7; 80])])),
        ..Default::default()
    };
    let fetched = FetchableTopicResponse { topic: name(), partitions: vec![data], ..Default::default() };
    let described = MetadataResponseTopic {
        name: Some(name()),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let acls = vec![AclDescription { principal: "User:bob".to_owned(), ..Default::default() }];
    let guarded = DescribeAclsResource { resource_name: name(), acls, ..Default::default() };
    [
        frames(Api::Fetch, &FetchResponse { responses: vec![fetched], ..Default::default() }),
        frames(Api::Metadata, &MetadataResponse { topics: vec![described], ..Default::default() }),
        frames(Api::DescribeAcls, &DescribeAclsResponse { resources: vec![guarded], ..Default::default() }),
    ]
    .concat()
}
