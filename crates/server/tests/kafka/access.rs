//! Tests how every Kafka API, in every version, responds to a user without any permissions. The error codes
//! must match those of Apache Kafka.
//!
//! `access_control.rs` tests clients that have not logged in: the node closes their connections, as Kafka does.

use std::collections::BTreeSet;

use highwater_kafka_wire::messages::{
    add_offsets_to_txn, add_partitions_to_txn, alter_client_quotas, alter_configs,
    alter_partition_reassignments, alter_replica_log_dirs, alter_share_group_offsets,
    alter_user_scram_credentials, consumer_group_describe, consumer_group_heartbeat, create_acls,
    create_partitions, create_topics, delete_acls, delete_groups, delete_records, delete_share_group_offsets,
    delete_topics, describe_acls, describe_client_quotas, describe_configs, describe_groups, describe_log_dirs,
    describe_producers, describe_quorum, describe_share_group_offsets, describe_topic_partitions,
    describe_transactions, describe_user_scram_credentials, elect_leaders, end_txn, fetch, find_coordinator,
    heartbeat, incremental_alter_configs, init_producer_id, join_group, leave_group, list_config_resources,
    list_groups, list_offsets, list_partition_reassignments, metadata, offset_commit, offset_delete,
    offset_fetch, offset_for_leader_epoch, produce, share_acknowledge, share_fetch, share_group_describe,
    share_group_heartbeat, sync_group, txn_offset_commit, write_txn_markers,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use uuid::Uuid;

use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

const CLERK: Client = Client::User("clerk");
const TOPIC: &str = "orders";
const GROUP: &str = "billing";
/// Types of resources that have settings.
const CONFIGS: [(i8, Kafka); 3] = [
    (2, Kafka::TopicAuthorizationFailed),
    (4, Kafka::ClusterAuthorizationFailed),
    (32, Kafka::GroupAuthorizationFailed),
];

/// Returns the error codes that Kafka sends to a user without any permissions. The list is empty if the response
/// contains no error.
fn codes_of_kafka(api: Api, version: i16) -> Vec<Kafka> {
    match api {
        // Clients need these APIs to log in and to find the nodes. `ListGroups` returns only the groups that the user
        // may see.
        Api::ApiVersions
        | Api::SaslHandshake
        | Api::SaslAuthenticate
        | Api::DescribeCluster
        | Api::GetTelemetrySubscriptions
        | Api::ListTransactions
        | Api::ListGroups => vec![],
        Api::AddPartitionsToTxn
        | Api::AddOffsetsToTxn
        | Api::EndTxn
        | Api::TxnOffsetCommit
        | Api::DescribeTransactions => vec![Kafka::TransactionalIdAuthorizationFailed],
        // Older versions have no field for the error code. The node returns an empty list instead.
        Api::DescribeLogDirs if version < 3 => vec![],
        Api::Produce
        | Api::Fetch
        | Api::ListOffsets
        | Api::Metadata
        | Api::OffsetForLeaderEpoch
        | Api::DescribeProducers
        | Api::DescribeTopicPartitions
        | Api::CreateTopics
        | Api::CreatePartitions
        | Api::DeleteTopics
        | Api::DeleteRecords => vec![Kafka::TopicAuthorizationFailed],
        Api::OffsetCommit
        | Api::OffsetFetch
        | Api::OffsetDelete
        | Api::FindCoordinator
        | Api::JoinGroup
        | Api::SyncGroup
        | Api::Heartbeat
        | Api::LeaveGroup
        | Api::DescribeGroups
        | Api::DeleteGroups
        | Api::ConsumerGroupHeartbeat
        | Api::ConsumerGroupDescribe
        | Api::ShareGroupHeartbeat
        | Api::ShareGroupDescribe
        | Api::ShareFetch
        | Api::ShareAcknowledge
        | Api::AlterShareGroupOffsets
        | Api::DeleteShareGroupOffsets
        | Api::DescribeShareGroupOffsets => vec![Kafka::GroupAuthorizationFailed],
        Api::DescribeConfigs | Api::AlterConfigs | Api::IncrementalAlterConfigs => {
            CONFIGS.map(|(_, code)| code).into()
        }
        Api::InitProducerId
        | Api::WriteTxnMarkers
        | Api::DescribeAcls
        | Api::CreateAcls
        | Api::DeleteAcls
        | Api::AlterReplicaLogDirs
        | Api::DescribeLogDirs
        | Api::ElectLeaders
        | Api::AlterPartitionReassignments
        | Api::ListPartitionReassignments
        | Api::DescribeClientQuotas
        | Api::AlterClientQuotas
        | Api::DescribeUserScramCredentials
        | Api::AlterUserScramCredentials
        | Api::DescribeQuorum
        | Api::ListConfigResources => vec![Kafka::ClusterAuthorizationFailed],
    }
}

/// Sends requests for one API and version.
struct Asking<'a> {
    client: &'a mut KafkaClient,
    api: Api,
    version: i16,
    topic_id: Uuid,
}

/// Sends a request with these fields. Returns the error codes that the last argument extracts from the response.
macro_rules! ask {
    ($asking:expr, $module:ident::$request:ident { $($field:ident: $value:expr),* $(,)? }, $response:ident, |$answer:ident| $codes:expr) => {{
        #[allow(clippy::needless_update, reason = "some requests have no other fields")]
        let request = $module::$request { $($field: $value,)* ..Default::default() };
        let $answer: $module::$response = $asking.client.call_version($asking.api, $asking.version, &request).await;
        $codes
    }};
}

fn topic() -> String {
    TOPIC.to_owned()
}

fn group() -> String {
    GROUP.to_owned()
}

impl Asking<'_> {
    /// Sends a request about a topic. Returns the error codes, or `None` if the API is not about topics.
    async fn about_topic(&mut self) -> Option<Vec<i16>> {
        let topic_id = self.topic_id;
        Some(match self.api {
            Api::Produce => {
                let partition_data = vec![produce::PartitionProduceData::default()];
                let data = produce::TopicProduceData { name: topic(), topic_id, partition_data };
                ask!(
                    self,
                    produce::ProduceRequest { acks: -1, topic_data: vec![data] },
                    ProduceResponse,
                    |it| {
                        let partitions = it.responses.iter().flat_map(|topic| &topic.partition_responses);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            Api::Fetch => {
                let partitions = vec![fetch::FetchPartition::default()];
                let asked = fetch::FetchTopic { topic: topic(), topic_id, partitions };
                ask!(self, fetch::FetchRequest { topics: vec![asked] }, FetchResponse, |it| {
                    let partitions = it.responses.iter().flat_map(|topic| &topic.partitions);
                    partitions.map(|partition| partition.error_code).collect()
                })
            }
            Api::ListOffsets => {
                let partitions = vec![list_offsets::ListOffsetsPartition::default()];
                let asked = list_offsets::ListOffsetsTopic { name: topic(), partitions };
                ask!(
                    self,
                    list_offsets::ListOffsetsRequest { topics: vec![asked] },
                    ListOffsetsResponse,
                    |it| {
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            Api::Metadata => {
                let asked = metadata::MetadataRequestTopic { name: Some(topic()), ..Default::default() };
                ask!(self, metadata::MetadataRequest { topics: Some(vec![asked]) }, MetadataResponse, |it| {
                    it.topics.iter().map(|topic| topic.error_code).collect()
                })
            }
            Api::OffsetForLeaderEpoch => {
                let partitions = vec![offset_for_leader_epoch::OffsetForLeaderPartition::default()];
                let asked = offset_for_leader_epoch::OffsetForLeaderTopic { topic: topic(), partitions };
                ask!(
                    self,
                    offset_for_leader_epoch::OffsetForLeaderEpochRequest { topics: vec![asked] },
                    OffsetForLeaderEpochResponse,
                    |it| {
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            Api::DescribeProducers => {
                let asked = describe_producers::TopicRequest { name: topic(), partition_indexes: vec![0] };
                ask!(
                    self,
                    describe_producers::DescribeProducersRequest { topics: vec![asked] },
                    DescribeProducersResponse,
                    |it| {
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            Api::DescribeTopicPartitions => {
                let asked = describe_topic_partitions::TopicRequest { name: topic() };
                ask!(
                    self,
                    describe_topic_partitions::DescribeTopicPartitionsRequest { topics: vec![asked] },
                    DescribeTopicPartitionsResponse,
                    |it| it.topics.iter().map(|topic| topic.error_code).collect()
                )
            }
            _ => return self.ask_for_topic_change().await,
        })
    }

    async fn ask_for_topic_change(&mut self) -> Option<Vec<i16>> {
        Some(match self.api {
            Api::CreateTopics => {
                let name = "new".to_owned();
                let asked = create_topics::CreatableTopic { name, num_partitions: 1, ..Default::default() };
                ask!(
                    self,
                    create_topics::CreateTopicsRequest { topics: vec![asked] },
                    CreateTopicsResponse,
                    |it| it.topics.iter().map(|topic| topic.error_code).collect()
                )
            }
            Api::CreatePartitions => {
                let asked =
                    create_partitions::CreatePartitionsTopic { name: topic(), count: 9, ..Default::default() };
                ask!(
                    self,
                    create_partitions::CreatePartitionsRequest { topics: vec![asked] },
                    CreatePartitionsResponse,
                    |it| it.results.iter().map(|result| result.error_code).collect()
                )
            }
            Api::DeleteTopics => {
                let asked = delete_topics::DeleteTopicState { name: Some(topic()), ..Default::default() };
                ask!(
                    self,
                    delete_topics::DeleteTopicsRequest { topics: vec![asked], topic_names: vec![topic()] },
                    DeleteTopicsResponse,
                    |it| it.responses.iter().map(|result| result.error_code).collect()
                )
            }
            Api::DeleteRecords => {
                let partitions = vec![delete_records::DeleteRecordsPartition::default()];
                let asked = delete_records::DeleteRecordsTopic { name: topic(), partitions };
                ask!(
                    self,
                    delete_records::DeleteRecordsRequest { topics: vec![asked] },
                    DeleteRecordsResponse,
                    |it| {
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            _ => return None,
        })
    }

    /// Sends a request about a consumer group. Returns the error codes, or `None` if the API is not about groups.
    async fn about_group(&mut self) -> Option<Vec<i16>> {
        let group_id = group();
        Some(match self.api {
            Api::FindCoordinator => ask!(
                self,
                find_coordinator::FindCoordinatorRequest { key: group(), coordinator_keys: vec![group()] },
                FindCoordinatorResponse,
                |it| match self.version {
                    ..4 => vec![it.error_code],
                    _ => it.coordinators.iter().map(|found| found.error_code).collect(),
                }
            ),
            Api::JoinGroup => {
                ask!(self, join_group::JoinGroupRequest { group_id: group() }, JoinGroupResponse, |it| vec![
                    it.error_code
                ])
            }
            Api::SyncGroup => {
                ask!(self, sync_group::SyncGroupRequest { group_id: group() }, SyncGroupResponse, |it| vec![
                    it.error_code
                ])
            }
            Api::Heartbeat => {
                ask!(self, heartbeat::HeartbeatRequest { group_id: group() }, HeartbeatResponse, |it| vec![
                    it.error_code
                ])
            }
            Api::LeaveGroup => {
                ask!(self, leave_group::LeaveGroupRequest { group_id: group() }, LeaveGroupResponse, |it| vec![
                    it.error_code
                ])
            }
            Api::ConsumerGroupHeartbeat => ask!(
                self,
                consumer_group_heartbeat::ConsumerGroupHeartbeatRequest { group_id: group() },
                ConsumerGroupHeartbeatResponse,
                |it| vec![it.error_code]
            ),
            Api::DescribeGroups => ask!(
                self,
                describe_groups::DescribeGroupsRequest { groups: vec![group_id] },
                DescribeGroupsResponse,
                |it| it.groups.iter().map(|group| group.error_code).collect()
            ),
            Api::ConsumerGroupDescribe => ask!(
                self,
                consumer_group_describe::ConsumerGroupDescribeRequest { group_ids: vec![group_id] },
                ConsumerGroupDescribeResponse,
                |it| it.groups.iter().map(|group| group.error_code).collect()
            ),
            Api::DeleteGroups => ask!(
                self,
                delete_groups::DeleteGroupsRequest { groups_names: vec![group_id] },
                DeleteGroupsResponse,
                |it| it.results.iter().map(|result| result.error_code).collect()
            ),
            Api::ListGroups => {
                ask!(self, list_groups::ListGroupsRequest {}, ListGroupsResponse, |it| vec![it.error_code])
            }
            _ => return self.about_share_group().await,
        })
    }

    /// Sends a request about a share group. Returns the error codes, or `None` if the API is not about share groups.
    async fn about_share_group(&mut self) -> Option<Vec<i16>> {
        Some(match self.api {
            Api::ShareGroupHeartbeat => ask!(
                self,
                share_group_heartbeat::ShareGroupHeartbeatRequest { group_id: group() },
                ShareGroupHeartbeatResponse,
                |it| vec![it.error_code]
            ),
            Api::ShareGroupDescribe => ask!(
                self,
                share_group_describe::ShareGroupDescribeRequest { group_ids: vec![group()] },
                ShareGroupDescribeResponse,
                |it| it.groups.iter().map(|group| group.error_code).collect()
            ),
            Api::ShareFetch => ask!(
                self,
                share_fetch::ShareFetchRequest { group_id: Some(group()), member_id: Some("m".to_owned()) },
                ShareFetchResponse,
                |it| vec![it.error_code]
            ),
            Api::ShareAcknowledge => ask!(
                self,
                share_acknowledge::ShareAcknowledgeRequest {
                    group_id: Some(group()),
                    member_id: Some("m".to_owned()),
                },
                ShareAcknowledgeResponse,
                |it| vec![it.error_code]
            ),
            Api::DescribeShareGroupOffsets => {
                let asked = describe_share_group_offsets::RequestGroup { group_id: group(), topics: None };
                ask!(
                    self,
                    describe_share_group_offsets::DescribeShareGroupOffsetsRequest { groups: vec![asked] },
                    DescribeShareGroupOffsetsResponse,
                    |it| it.groups.iter().map(|group| group.error_code).collect()
                )
            }
            Api::AlterShareGroupOffsets => ask!(
                self,
                alter_share_group_offsets::AlterShareGroupOffsetsRequest { group_id: group() },
                AlterShareGroupOffsetsResponse,
                |it| vec![it.error_code]
            ),
            Api::DeleteShareGroupOffsets => ask!(
                self,
                delete_share_group_offsets::DeleteShareGroupOffsetsRequest { group_id: group() },
                DeleteShareGroupOffsetsResponse,
                |it| vec![it.error_code]
            ),
            _ => return self.about_offsets().await,
        })
    }

    async fn about_offsets(&mut self) -> Option<Vec<i16>> {
        let topic_id = self.topic_id;
        Some(match self.api {
            Api::OffsetCommit => {
                let partitions = vec![offset_commit::OffsetCommitRequestPartition::default()];
                let asked = offset_commit::OffsetCommitRequestTopic { name: topic(), topic_id, partitions };
                ask!(
                    self,
                    offset_commit::OffsetCommitRequest { group_id: group(), topics: vec![asked] },
                    OffsetCommitResponse,
                    |it| {
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            Api::OffsetFetch => {
                let partition_indexes = vec![0];
                let asked = offset_fetch::OffsetFetchRequestTopic { name: topic(), partition_indexes };
                let of_group =
                    offset_fetch::OffsetFetchRequestGroup { group_id: group(), ..Default::default() };
                ask!(
                    self,
                    offset_fetch::OffsetFetchRequest {
                        group_id: group(),
                        topics: Some(vec![asked]),
                        groups: vec![of_group],
                    },
                    OffsetFetchResponse,
                    |it| {
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        match self.version {
                            1 => partitions.map(|partition| partition.error_code).collect(),
                            ..8 => vec![it.error_code],
                            _ => it.groups.iter().map(|group| group.error_code).collect(),
                        }
                    }
                )
            }
            Api::OffsetDelete => {
                let partitions = vec![offset_delete::OffsetDeleteRequestPartition::default()];
                let asked = offset_delete::OffsetDeleteRequestTopic { name: topic(), partitions };
                ask!(
                    self,
                    offset_delete::OffsetDeleteRequest { group_id: group(), topics: vec![asked] },
                    OffsetDeleteResponse,
                    |it| vec![it.error_code]
                )
            }
            _ => return None,
        })
    }

    /// Sends a request about settings. Returns the error codes, or `None` if the API is not about settings.
    async fn about_configs(&mut self) -> Option<Vec<i16>> {
        let resource_name = String::new;
        Some(match self.api {
            Api::DescribeConfigs => {
                let resources = CONFIGS.map(|(resource_type, _)| describe_configs::DescribeConfigsResource {
                    resource_type,
                    resource_name: resource_name(),
                    configuration_keys: None,
                });
                ask!(
                    self,
                    describe_configs::DescribeConfigsRequest { resources: resources.into() },
                    DescribeConfigsResponse,
                    |it| it.results.iter().map(|result| result.error_code).collect()
                )
            }
            Api::AlterConfigs => {
                let resources = CONFIGS.map(|(resource_type, _)| alter_configs::AlterConfigsResource {
                    resource_type,
                    resource_name: resource_name(),
                    configs: Vec::new(),
                });
                ask!(
                    self,
                    alter_configs::AlterConfigsRequest { resources: resources.into() },
                    AlterConfigsResponse,
                    |it| it.responses.iter().map(|result| result.error_code).collect()
                )
            }
            Api::IncrementalAlterConfigs => {
                let resources =
                    CONFIGS.map(|(resource_type, _)| incremental_alter_configs::AlterConfigsResource {
                        resource_type,
                        resource_name: resource_name(),
                        configs: Vec::new(),
                    });
                ask!(
                    self,
                    incremental_alter_configs::IncrementalAlterConfigsRequest { resources: resources.into() },
                    IncrementalAlterConfigsResponse,
                    |it| it.responses.iter().map(|result| result.error_code).collect()
                )
            }
            Api::ListConfigResources => ask!(
                self,
                list_config_resources::ListConfigResourcesRequest {},
                ListConfigResourcesResponse,
                |it| vec![it.error_code]
            ),
            _ => return None,
        })
    }

    /// Sends a request about users. Returns the error codes, or `None` if the API is not about users.
    async fn about_users(&mut self) -> Option<Vec<i16>> {
        Some(match self.api {
            Api::DescribeAcls => {
                ask!(self, describe_acls::DescribeAclsRequest {}, DescribeAclsResponse, |it| vec![
                    it.error_code
                ])
            }
            Api::CreateAcls => ask!(
                self,
                create_acls::CreateAclsRequest { creations: vec![create_acls::AclCreation::default()] },
                CreateAclsResponse,
                |it| it.results.iter().map(|result| result.error_code).collect()
            ),
            Api::DeleteAcls => ask!(
                self,
                delete_acls::DeleteAclsRequest { filters: vec![delete_acls::DeleteAclsFilter::default()] },
                DeleteAclsResponse,
                |it| it.filter_results.iter().map(|result| result.error_code).collect()
            ),
            Api::DescribeClientQuotas => ask!(
                self,
                describe_client_quotas::DescribeClientQuotasRequest {},
                DescribeClientQuotasResponse,
                |it| vec![it.error_code]
            ),
            Api::AlterClientQuotas => {
                ask!(
                    self,
                    alter_client_quotas::AlterClientQuotasRequest {
                        entries: vec![alter_client_quotas::AlterEntryData::default()]
                    },
                    AlterClientQuotasResponse,
                    |it| it.entries.iter().map(|entry| entry.error_code).collect()
                )
            }
            Api::DescribeUserScramCredentials => ask!(
                self,
                describe_user_scram_credentials::DescribeUserScramCredentialsRequest {},
                DescribeUserScramCredentialsResponse,
                |it| vec![it.error_code]
            ),
            Api::AlterUserScramCredentials => {
                let name = "admin".to_owned();
                let deletion = alter_user_scram_credentials::ScramCredentialDeletion { name, mechanism: 1 };
                ask!(
                    self,
                    alter_user_scram_credentials::AlterUserScramCredentialsRequest {
                        deletions: vec![deletion],
                    },
                    AlterUserScramCredentialsResponse,
                    |it| it.results.iter().map(|result| result.error_code).collect()
                )
            }
            Api::InitProducerId => {
                ask!(self, init_producer_id::InitProducerIdRequest {}, InitProducerIdResponse, |it| vec![
                    it.error_code
                ])
            }
            _ => return self.about_transaction().await,
        })
    }

    async fn about_transaction(&mut self) -> Option<Vec<i16>> {
        let id = "checkout".to_owned();
        Some(vec![match self.api {
            Api::AddPartitionsToTxn => {
                let asked =
                    add_partitions_to_txn::AddPartitionsToTxnTopic { name: topic(), partitions: vec![0] };
                ask!(
                    self,
                    add_partitions_to_txn::AddPartitionsToTxnRequest {
                        transactional_id: id,
                        topics: vec![asked]
                    },
                    AddPartitionsToTxnResponse,
                    |it| it.results_by_topic[0].results_by_partition[0].partition_error_code
                )
            }
            Api::AddOffsetsToTxn => ask!(
                self,
                add_offsets_to_txn::AddOffsetsToTxnRequest { transactional_id: id, group_id: group() },
                AddOffsetsToTxnResponse,
                |it| it.error_code
            ),
            Api::EndTxn => {
                ask!(self, end_txn::EndTxnRequest { transactional_id: id }, EndTxnResponse, |it| it.error_code)
            }
            Api::TxnOffsetCommit => {
                let asked = txn_offset_commit::TxnOffsetCommitRequestTopic {
                    name: topic(),
                    topic_id: self.topic_id,
                    partitions: vec![Default::default()],
                };
                ask!(
                    self,
                    txn_offset_commit::TxnOffsetCommitRequest {
                        transactional_id: id,
                        group_id: group(),
                        topics: vec![asked]
                    },
                    TxnOffsetCommitResponse,
                    |it| it.topics[0].partitions[0].error_code
                )
            }
            Api::DescribeTransactions => ask!(
                self,
                describe_transactions::DescribeTransactionsRequest { transactional_ids: vec![id] },
                DescribeTransactionsResponse,
                |it| it.transaction_states[0].error_code
            ),
            Api::WriteTxnMarkers => {
                let topics = vec![write_txn_markers::WritableTxnMarkerTopic {
                    name: topic(),
                    partition_indexes: vec![0],
                }];
                let marker = write_txn_markers::WritableTxnMarker { topics, ..Default::default() };
                ask!(
                    self,
                    write_txn_markers::WriteTxnMarkersRequest { markers: vec![marker] },
                    WriteTxnMarkersResponse,
                    |it| it.markers[0].topics[0].partitions[0].error_code
                )
            }
            _ => return None,
        }])
    }

    /// Sends a request about replicas. Returns the error codes, or `None` if the API is not about replicas.
    async fn about_replicas(&mut self) -> Option<Vec<i16>> {
        Some(match self.api {
            Api::AlterReplicaLogDirs => {
                let topics = vec![alter_replica_log_dirs::AlterReplicaLogDirTopic {
                    name: topic(),
                    partitions: vec![0],
                }];
                let path = "/".to_owned();
                ask!(
                    self,
                    alter_replica_log_dirs::AlterReplicaLogDirsRequest {
                        dirs: vec![alter_replica_log_dirs::AlterReplicaLogDir { path, topics }]
                    },
                    AlterReplicaLogDirsResponse,
                    |it| {
                        let partitions = it.results.iter().flat_map(|topic| &topic.partitions);
                        partitions.map(|partition| partition.error_code).collect()
                    }
                )
            }
            Api::DescribeLogDirs => {
                ask!(self, describe_log_dirs::DescribeLogDirsRequest {}, DescribeLogDirsResponse, |it| {
                    assert!(it.results.is_empty(), "{:?}", it.results);
                    vec![it.error_code]
                })
            }
            Api::ElectLeaders => {
                let asked = elect_leaders::TopicPartitions { topic: topic(), partitions: vec![0] };
                ask!(
                    self,
                    elect_leaders::ElectLeadersRequest { topic_partitions: Some(vec![asked]) },
                    ElectLeadersResponse,
                    |it| {
                        let results = it.replica_election_results.iter();
                        let partitions = results.flat_map(|topic| &topic.partition_result);
                        let of_all = (self.version > 0).then_some(it.error_code);
                        partitions.map(|partition| partition.error_code).chain(of_all).collect()
                    }
                )
            }
            Api::AlterPartitionReassignments => ask!(
                self,
                alter_partition_reassignments::AlterPartitionReassignmentsRequest {},
                AlterPartitionReassignmentsResponse,
                |it| vec![it.error_code]
            ),
            Api::ListPartitionReassignments => ask!(
                self,
                list_partition_reassignments::ListPartitionReassignmentsRequest {},
                ListPartitionReassignmentsResponse,
                |it| vec![it.error_code]
            ),
            Api::DescribeQuorum => {
                ask!(self, describe_quorum::DescribeQuorumRequest {}, DescribeQuorumResponse, |it| vec![
                    it.error_code
                ])
            }
            _ => return None,
        })
    }

    /// Sends a request. Returns the error codes, or `None` if this test has no request for the API.
    async fn ask(&mut self) -> Option<Vec<i16>> {
        if let Some(codes) = self.about_topic().await {
            return Some(codes);
        }
        if let Some(codes) = self.about_group().await {
            return Some(codes);
        }
        if let Some(codes) = self.about_configs().await {
            return Some(codes);
        }
        match self.about_users().await {
            Some(codes) => Some(codes),
            None => self.about_replicas().await,
        }
    }
}

#[tokio::test]
async fn each_kafka_api_refuses_a_user_without_rights_with_the_code_of_kafka() {
    let node = SecureNode::start(&["clerk"]).await;
    let request = v1::CreateTopicRequest { name: topic(), partitions: 1, ..Default::default() };
    let created = AdminServiceClient::new(node.channel(ADMIN).await).create_topic(request).await;
    let topic_id = created.expect("created").into_inner().topic_id.parse().expect("an id");
    let mut client = KafkaClient::connect_as(&node, CLERK).await;
    for &api in Api::ALL {
        for version in api.versions() {
            let expected: BTreeSet<i16> = codes_of_kafka(api, version).into_iter().map(Kafka::code).collect();
            let codes = Asking { client: &mut client, api, version, topic_id }.ask().await;
            let codes = match codes {
                Some(codes) => codes.into_iter().filter(|code| *code != 0 || !expected.is_empty()).collect(),
                // This API requires no rights, so there is nothing to test.
                None if expected.is_empty() => BTreeSet::new(),
                None => panic!("this test has no request for {api:?}"),
            };
            assert_eq!(codes, expected, "{api:?}, version {version}");
        }
    }
}
