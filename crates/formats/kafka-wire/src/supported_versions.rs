//! The supported APIs and their versions.

use std::ops::RangeInclusive;

use crate::message::{Message as _, Version};
use crate::messages::*;
use crate::reader::{DecodeError, Reader};

macro_rules! apis {
    ($($name:ident = $key:literal, $versions:expr, $($flexible:ident)? $($since:literal)?, $module:ident::$request:ident;)*) => {
        /// An API in the Kafka protocol.
        #[allow(missing_docs, reason = "the module of each message says what its API does")]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Api {
            $($name,)*
        }

        impl Api {
            /// All supported APIs, ordered by key.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the API with this key.
            pub fn from_key(key: i16) -> Option<Self> {
                match key {
                    $($key => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns the number that identifies the API in a request.
            pub fn key(self) -> i16 {
                match self {
                    $(Self::$name => $key,)*
                }
            }

            /// Returns the API's name in Kafka's documentation.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Returns the supported versions.
            pub fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Self::$name => $versions,)*
                }
            }

            /// Returns the first flexible version, or `i16::MAX` if there is none.
            fn flexible_since(self) -> i16 {
                match self {
                    $(Self::$name => [$($since,)? i16::MAX][0],)*
                }
            }
        }

        /// A decoded request.
        #[allow(missing_docs, reason = "each variant contains the request of the API with the same name")]
        #[derive(Debug, Clone, PartialEq)]
        pub enum Request {
            $($name($module::$request),)*
        }

        impl Request {
            /// Decodes the body of a request. Like Kafka, ignores any bytes after the last field. librdkafka
            /// sends such bytes when it requests the metadata of all topics.
            ///
            /// # Errors
            /// Returns an error if the bytes are not a valid request.
            pub fn read(api: Api, version: Version, mut reader: Reader) -> Result<Self, DecodeError> {
                match api {
                    $(Api::$name => $module::$request::read(&mut reader, version).map(Self::$name),)*
                }
            }
        }
    };
}

apis! {
    Produce = 0, 3..=13, flexible 9, produce::ProduceRequest;
    Fetch = 1, 4..=18, flexible 12, fetch::FetchRequest;
    ListOffsets = 2, 1..=11, flexible 6, list_offsets::ListOffsetsRequest;
    Metadata = 3, 0..=13, flexible 9, metadata::MetadataRequest;
    OffsetCommit = 8, 2..=10, flexible 8, offset_commit::OffsetCommitRequest;
    OffsetFetch = 9, 1..=10, flexible 6, offset_fetch::OffsetFetchRequest;
    FindCoordinator = 10, 0..=6, flexible 3, find_coordinator::FindCoordinatorRequest;
    JoinGroup = 11, 0..=9, flexible 6, join_group::JoinGroupRequest;
    Heartbeat = 12, 0..=4, flexible 4, heartbeat::HeartbeatRequest;
    LeaveGroup = 13, 0..=5, flexible 4, leave_group::LeaveGroupRequest;
    SyncGroup = 14, 0..=5, flexible 4, sync_group::SyncGroupRequest;
    DescribeGroups = 15, 0..=6, flexible 5, describe_groups::DescribeGroupsRequest;
    ListGroups = 16, 0..=5, flexible 3, list_groups::ListGroupsRequest;
    SaslHandshake = 17, 0..=1, , sasl_handshake::SaslHandshakeRequest;
    ApiVersions = 18, 0..=5, flexible 3, api_versions::ApiVersionsRequest;
    CreateTopics = 19, 2..=7, flexible 5, create_topics::CreateTopicsRequest;
    DeleteTopics = 20, 1..=6, flexible 4, delete_topics::DeleteTopicsRequest;
    DeleteRecords = 21, 0..=2, flexible 2, delete_records::DeleteRecordsRequest;
    InitProducerId = 22, 0..=5, flexible 2, init_producer_id::InitProducerIdRequest;
    OffsetForLeaderEpoch = 23, 2..=4, flexible 4, offset_for_leader_epoch::OffsetForLeaderEpochRequest;
    AddPartitionsToTxn = 24, 0..=3, flexible 3, add_partitions_to_txn::AddPartitionsToTxnRequest;
    AddOffsetsToTxn = 25, 0..=4, flexible 3, add_offsets_to_txn::AddOffsetsToTxnRequest;
    EndTxn = 26, 0..=5, flexible 3, end_txn::EndTxnRequest;
    WriteTxnMarkers = 27, 1..=2, flexible 1, write_txn_markers::WriteTxnMarkersRequest;
    TxnOffsetCommit = 28, 0..=6, flexible 3, txn_offset_commit::TxnOffsetCommitRequest;
    DescribeAcls = 29, 1..=3, flexible 2, describe_acls::DescribeAclsRequest;
    CreateAcls = 30, 1..=3, flexible 2, create_acls::CreateAclsRequest;
    DeleteAcls = 31, 1..=3, flexible 2, delete_acls::DeleteAclsRequest;
    DescribeConfigs = 32, 1..=4, flexible 4, describe_configs::DescribeConfigsRequest;
    AlterConfigs = 33, 0..=2, flexible 2, alter_configs::AlterConfigsRequest;
    AlterReplicaLogDirs = 34, 1..=2, flexible 2, alter_replica_log_dirs::AlterReplicaLogDirsRequest;
    DescribeLogDirs = 35, 1..=5, flexible 2, describe_log_dirs::DescribeLogDirsRequest;
    SaslAuthenticate = 36, 0..=2, flexible 2, sasl_authenticate::SaslAuthenticateRequest;
    CreatePartitions = 37, 0..=3, flexible 2, create_partitions::CreatePartitionsRequest;
    DeleteGroups = 42, 0..=3, flexible 2, delete_groups::DeleteGroupsRequest;
    ElectLeaders = 43, 0..=2, flexible 2, elect_leaders::ElectLeadersRequest;
    IncrementalAlterConfigs = 44, 0..=1, flexible 1, incremental_alter_configs::IncrementalAlterConfigsRequest;
    AlterPartitionReassignments = 45, 0..=1, flexible 0, alter_partition_reassignments::AlterPartitionReassignmentsRequest;
    ListPartitionReassignments = 46, 0..=0, flexible 0, list_partition_reassignments::ListPartitionReassignmentsRequest;
    OffsetDelete = 47, 0..=0, , offset_delete::OffsetDeleteRequest;
    DescribeClientQuotas = 48, 0..=1, flexible 1, describe_client_quotas::DescribeClientQuotasRequest;
    AlterClientQuotas = 49, 0..=1, flexible 1, alter_client_quotas::AlterClientQuotasRequest;
    DescribeUserScramCredentials = 50, 0..=0, flexible 0, describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
    AlterUserScramCredentials = 51, 0..=0, flexible 0, alter_user_scram_credentials::AlterUserScramCredentialsRequest;
    DescribeQuorum = 55, 0..=2, flexible 0, describe_quorum::DescribeQuorumRequest;
    DescribeCluster = 60, 0..=2, flexible 0, describe_cluster::DescribeClusterRequest;
    DescribeProducers = 61, 0..=0, flexible 0, describe_producers::DescribeProducersRequest;
    DescribeTransactions = 65, 0..=0, flexible 0, describe_transactions::DescribeTransactionsRequest;
    ListTransactions = 66, 0..=2, flexible 0, list_transactions::ListTransactionsRequest;
    ConsumerGroupHeartbeat = 68, 0..=1, flexible 0, consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
    ConsumerGroupDescribe = 69, 0..=1, flexible 0, consumer_group_describe::ConsumerGroupDescribeRequest;
    GetTelemetrySubscriptions = 71, 0..=0, flexible 0, get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
    ListConfigResources = 74, 0..=1, flexible 0, list_config_resources::ListConfigResourcesRequest;
    DescribeTopicPartitions = 75, 0..=0, flexible 0, describe_topic_partitions::DescribeTopicPartitionsRequest;
    ShareGroupHeartbeat = 76, 1..=1, flexible 0, share_group_heartbeat::ShareGroupHeartbeatRequest;
    ShareGroupDescribe = 77, 1..=1, flexible 0, share_group_describe::ShareGroupDescribeRequest;
    ShareFetch = 78, 1..=2, flexible 0, share_fetch::ShareFetchRequest;
    ShareAcknowledge = 79, 1..=2, flexible 0, share_acknowledge::ShareAcknowledgeRequest;
    DescribeShareGroupOffsets = 90, 0..=1, flexible 0, describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
    AlterShareGroupOffsets = 91, 0..=0, flexible 0, alter_share_group_offsets::AlterShareGroupOffsetsRequest;
    DeleteShareGroupOffsets = 92, 0..=0, flexible 0, delete_share_group_offsets::DeleteShareGroupOffsetsRequest;
}

impl Api {
    /// Returns how messages of this API are encoded in a version, or `None` if the version is not supported.
    pub fn version(self, number: i16) -> Option<Version> {
        let is_flexible = self.is_flexible(number);
        self.versions().contains(&number).then_some(Version { number, is_flexible })
    }

    pub(crate) fn is_flexible(self, number: i16) -> bool {
        number >= self.flexible_since()
    }
}
