//! Compares the encoding of every message in every version with that of an independent implementation.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use highwater_kafka_wire::messages::*;
use highwater_kafka_wire::{Api, Frame, Message, Reader, Version};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, Message as TheirMessage};

/// Number of random inputs per message and version.
const INPUTS: u32 = 500;
const INPUT_BYTES: usize = 300;
/// Minimum number of distinct messages that the random inputs must yield for each API, across all versions.
const MESSAGES_MIN: usize = 5;
/// Size of the length prefix and correlation id at the start of a response.
const FRAME_HEAD_BYTES: usize = 8;

/// Generates inputs for the decoders. Most bytes encode an empty string or array, so that many of the lengths and
/// counts are valid.
struct Inputs(u64);

impl Inputs {
    fn random(&mut self, below: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % below
    }

    fn next(&mut self, version: Version) -> Bytes {
        let empty = u8::from(version.is_flexible);
        let one_in = 1 << (2 + self.random(5));
        let byte = |_| if self.random(one_in) == 0 { self.random(4) as u8 } else { empty };
        (0..INPUT_BYTES).map(byte).collect()
    }
}

/// Encodes messages with this crate and checks that the other implementation decodes them and encodes them to
/// the same bytes.
fn compare<Ours, Theirs>(api: Api)
where
    Ours: Message + PartialEq + Debug,
    Theirs: Encodable + Decodable + TheirMessage + Debug,
{
    let common = common_versions::<Theirs>(api);
    assert!(!common.is_empty(), "{api:?} has no version in common");
    let mut messages = 0;
    for number in common {
        let version = api.version(number).expect("supported");
        let mut inputs = Inputs(u64::from(number as u16) + 1);
        let mut seen = std::collections::HashSet::new();
        for _ in 0..INPUTS {
            let Ok(message) = Ours::read(&mut Reader::new(inputs.next(version)), version) else { continue };
            let encoded = encode(&message, version);
            if !seen.insert(encoded.clone()) {
                continue;
            }
            let decoded = Ours::read(&mut Reader::new(encoded.clone()), version);
            assert_eq!(decoded.as_ref(), Ok(&message), "{api:?} version {number}");
            let mut rest = encoded.clone();
            let read = Theirs::decode(&mut rest, number);
            let read = read.unwrap_or_else(|error| panic!("{api:?} version {number}: {error}: {message:?}"));
            assert!(rest.is_empty(), "{api:?} version {number}: {} bytes are left of {message:?}", rest.len());
            let mut written = BytesMut::new();
            read.encode(&mut written, number).expect("what was decoded can be encoded");
            assert_eq!(written, encoded, "{api:?} version {number}: {message:?} {read:?}");
        }
        assert!(!seen.is_empty(), "{api:?} version {number}: no input was valid");
        messages += seen.len();
    }
    assert!(messages >= MESSAGES_MIN, "{api:?}: only {messages} different messages");
}

fn common_versions<Theirs: TheirMessage>(api: Api) -> RangeInclusive<i16> {
    let (ours, theirs) = (api.versions(), Theirs::VERSIONS);
    *ours.start().max(&theirs.min)..=*ours.end().min(&theirs.max)
}

/// Encodes a message without a response header.
fn encode(message: &impl Message, version: Version) -> Bytes {
    // Encode the message as an `ApiVersions` response, because only that API's response header is the same in
    // all versions.
    let Frame(chunks) = Frame::response(Api::ApiVersions, version, 0, message);
    let mut frame = Bytes::from(chunks.concat());
    frame.split_off(FRAME_HEAD_BYTES)
}

macro_rules! compare_all {
    ($($api:ident: $module:ident, $request:ident, $response:ident;)*) => {
        const COMPARED: &[Api] = &[$(Api::$api,)*];

        $(
            #[test]
            fn $module() {
                compare::<$module::$request, theirs::$request>(Api::$api);
                compare::<$module::$response, theirs::$response>(Api::$api);
            }
        )*
    };
}

compare_all! {
    Produce: produce, ProduceRequest, ProduceResponse;
    Fetch: fetch, FetchRequest, FetchResponse;
    ListOffsets: list_offsets, ListOffsetsRequest, ListOffsetsResponse;
    Metadata: metadata, MetadataRequest, MetadataResponse;
    OffsetCommit: offset_commit, OffsetCommitRequest, OffsetCommitResponse;
    OffsetFetch: offset_fetch, OffsetFetchRequest, OffsetFetchResponse;
    FindCoordinator: find_coordinator, FindCoordinatorRequest, FindCoordinatorResponse;
    JoinGroup: join_group, JoinGroupRequest, JoinGroupResponse;
    Heartbeat: heartbeat, HeartbeatRequest, HeartbeatResponse;
    LeaveGroup: leave_group, LeaveGroupRequest, LeaveGroupResponse;
    SyncGroup: sync_group, SyncGroupRequest, SyncGroupResponse;
    DescribeGroups: describe_groups, DescribeGroupsRequest, DescribeGroupsResponse;
    ListGroups: list_groups, ListGroupsRequest, ListGroupsResponse;
    SaslHandshake: sasl_handshake, SaslHandshakeRequest, SaslHandshakeResponse;
    ApiVersions: api_versions, ApiVersionsRequest, ApiVersionsResponse;
    CreateTopics: create_topics, CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopics: delete_topics, DeleteTopicsRequest, DeleteTopicsResponse;
    DeleteRecords: delete_records, DeleteRecordsRequest, DeleteRecordsResponse;
    InitProducerId: init_producer_id, InitProducerIdRequest, InitProducerIdResponse;
    OffsetForLeaderEpoch: offset_for_leader_epoch, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    AddPartitionsToTxn: add_partitions_to_txn, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    AddOffsetsToTxn: add_offsets_to_txn, AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    EndTxn: end_txn, EndTxnRequest, EndTxnResponse;
    WriteTxnMarkers: write_txn_markers, WriteTxnMarkersRequest, WriteTxnMarkersResponse;
    TxnOffsetCommit: txn_offset_commit, TxnOffsetCommitRequest, TxnOffsetCommitResponse;
    DescribeAcls: describe_acls, DescribeAclsRequest, DescribeAclsResponse;
    CreateAcls: create_acls, CreateAclsRequest, CreateAclsResponse;
    DeleteAcls: delete_acls, DeleteAclsRequest, DeleteAclsResponse;
    DescribeConfigs: describe_configs, DescribeConfigsRequest, DescribeConfigsResponse;
    AlterConfigs: alter_configs, AlterConfigsRequest, AlterConfigsResponse;
    AlterReplicaLogDirs: alter_replica_log_dirs, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse;
    DescribeLogDirs: describe_log_dirs, DescribeLogDirsRequest, DescribeLogDirsResponse;
    SaslAuthenticate: sasl_authenticate, SaslAuthenticateRequest, SaslAuthenticateResponse;
    CreatePartitions: create_partitions, CreatePartitionsRequest, CreatePartitionsResponse;
    DeleteGroups: delete_groups, DeleteGroupsRequest, DeleteGroupsResponse;
    ElectLeaders: elect_leaders, ElectLeadersRequest, ElectLeadersResponse;
    IncrementalAlterConfigs: incremental_alter_configs, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    AlterPartitionReassignments: alter_partition_reassignments, AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
    ListPartitionReassignments: list_partition_reassignments, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
    OffsetDelete: offset_delete, OffsetDeleteRequest, OffsetDeleteResponse;
    DescribeClientQuotas: describe_client_quotas, DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    AlterClientQuotas: alter_client_quotas, AlterClientQuotasRequest, AlterClientQuotasResponse;
    DescribeUserScramCredentials: describe_user_scram_credentials, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
    AlterUserScramCredentials: alter_user_scram_credentials, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
    DescribeQuorum: describe_quorum, DescribeQuorumRequest, DescribeQuorumResponse;
    DescribeCluster: describe_cluster, DescribeClusterRequest, DescribeClusterResponse;
    DescribeProducers: describe_producers, DescribeProducersRequest, DescribeProducersResponse;
    DescribeTransactions: describe_transactions, DescribeTransactionsRequest, DescribeTransactionsResponse;
    ListTransactions: list_transactions, ListTransactionsRequest, ListTransactionsResponse;
    ConsumerGroupHeartbeat: consumer_group_heartbeat, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribe: consumer_group_describe, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    GetTelemetrySubscriptions: get_telemetry_subscriptions, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse;
    ListConfigResources: list_config_resources, ListConfigResourcesRequest, ListConfigResourcesResponse;
    DescribeTopicPartitions: describe_topic_partitions, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    ShareGroupHeartbeat: share_group_heartbeat, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    ShareGroupDescribe: share_group_describe, ShareGroupDescribeRequest, ShareGroupDescribeResponse;
    ShareFetch: share_fetch, ShareFetchRequest, ShareFetchResponse;
    ShareAcknowledge: share_acknowledge, ShareAcknowledgeRequest, ShareAcknowledgeResponse;
    DescribeShareGroupOffsets: describe_share_group_offsets, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
    AlterShareGroupOffsets: alter_share_group_offsets, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
    DeleteShareGroupOffsets: delete_share_group_offsets, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
}

#[test]
fn every_api_is_compared() {
    assert_eq!(COMPARED, Api::ALL);
}
