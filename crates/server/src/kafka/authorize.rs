//! The rights that each Kafka API requires, and the errors for clients that lack them.
//!
//! Requests bypass this module if the cluster has no logins and no rule restricts the client. All other
//! requests are filtered before the handler runs. Topics, groups and settings to which the client has no access
//! are removed from the request, and the response contains an error for each of them. The match over all requests
//! is deliberately exhaustive, so that a new API cannot bypass these checks.

mod cluster;
mod configs;
mod groups;
mod share_groups;
mod topics;

use highwater_access::{Operation, Resource};
use highwater_kafka::messages::{
    consumer_group_heartbeat, heartbeat, init_producer_id, join_group, leave_group, sync_group,
};
use highwater_kafka::{ErrorCode as Kafka, Frame, Request};
use highwater_types::TopicId;
use uuid::Uuid;

use super::describe_configs::resource_type;
use super::handler::{Call, Handler};
use crate::access::permissions::may_write_something;

/// First version of `FindCoordinator` in which a request has a list of groups.
const FIND_SEVERAL_SINCE: i16 = 4;
/// First version of `OffsetFetch` in which a request has a list of groups.
const FETCH_SEVERAL_SINCE: i16 = 8;
/// Key type of consumer groups in `FindCoordinator`.
const GROUP_KEY: i8 = 0;

impl Call {
    /// Returns whether the client is allowed to perform an operation on a topic. Logs a denial.
    fn topic(&self, operation: Operation, name: &str) -> bool {
        self.rights.check(operation, Resource::topic(name)).is_ok()
    }

    fn group(&self, operation: Operation, name: &str) -> bool {
        self.rights.check(operation, Resource::group(name)).is_ok()
    }

    fn cluster(&self, operation: Operation) -> bool {
        let is_allowed = self.rights.check(operation, Resource::CLUSTER).is_ok();
        if is_allowed && operation.is_administrative() {
            self.rights.log_change(&self.header.api.name());
        }
        is_allowed
    }

    /// Returns whether the client is allowed to perform an operation on the settings of a resource.
    fn configs(&self, operation: Operation, resource_type: i8, name: &str) -> bool {
        match resource_type {
            resource_type::TOPIC => self.topic(operation, name),
            resource_type::GROUP => self.group(operation, name),
            _ => self.cluster(operation),
        }
    }
}

/// Returns the message for a request that was denied.
#[allow(clippy::unnecessary_wraps, reason = "responses have optional messages")]
fn message() -> Option<String> {
    Some("the user has no right to this".to_owned())
}

/// Separates the items that the client is allowed to access from the others.
fn split<T>(items: Vec<T>, is_allowed: impl FnMut(&T) -> bool) -> (Vec<T>, Vec<T>) {
    items.into_iter().partition(is_allowed)
}

impl Handler {
    /// Returns the name of a topic that a request identifies by name or id. For an unknown id, returns an empty
    /// name, which matches only rules for all topics.
    fn name_of(&self, name: &str, id: Uuid) -> String {
        match id.is_nil() {
            true => name.to_owned(),
            false => self.broker.cluster().topic_name(TopicId(id)).unwrap_or_default(),
        }
    }

    /// Handles a request from a client with limited rights.
    pub(super) async fn handle_limited(&self, call: &Call, request: Request) -> Frame {
        let (topic, group) = (Kafka::TopicAuthorizationFailed.code(), Kafka::GroupAuthorizationFailed.code());
        let cluster = Kafka::ClusterAuthorizationFailed.code();
        match request {
            // Clients use these APIs to connect, so every client is allowed to call them.
            Request::ApiVersions(_) | Request::DescribeCluster(_) | Request::GetTelemetrySubscriptions(_) => {}
            // `Produce` and `Fetch` check the rights to each topic themselves.
            Request::Produce(_)
            | Request::Fetch(_)
            | Request::SaslHandshake(_)
            | Request::SaslAuthenticate(_) => unreachable!("the connection handles them"),

            Request::Metadata(request) => return self.limited_metadata(call, request).await,
            Request::DescribeTopicPartitions(request) => {
                return self.limited_describe_topic_partitions(call, request).await;
            }
            Request::ListOffsets(request) => return self.limited_list_offsets(call, request).await,
            Request::OffsetForLeaderEpoch(request) => {
                return self.limited_offset_for_leader_epoch(call, request).await;
            }
            Request::DescribeProducers(request) => return self.limited_describe_producers(call, request).await,
            Request::InitProducerId(_) if may_write_something(&call.rights).is_err() => {
                let response =
                    init_producer_id::InitProducerIdResponse { error_code: cluster, ..Default::default() };
                return call.respond(&response);
            }
            Request::InitProducerId(_) => {}

            Request::CreateTopics(request) => return self.limited_create_topics(call, request).await,
            Request::CreatePartitions(request) => return self.limited_create_partitions(call, request).await,
            Request::DeleteTopics(request) => return self.limited_delete_topics(call, request).await,
            Request::DeleteRecords(request) => return self.limited_delete_records(call, request).await,
            Request::DescribeConfigs(request) => return self.limited_describe_configs(call, request).await,
            Request::AlterConfigs(request) => return self.limited_alter_configs(call, request).await,
            Request::IncrementalAlterConfigs(request) => {
                return self.limited_incremental_alter_configs(call, request).await;
            }
            Request::FindCoordinator(request) if request.key_type == GROUP_KEY => {
                return self.limited_find_coordinator(call, request).await;
            }
            Request::FindCoordinator(_) => {}
            Request::JoinGroup(ref request) if !call.group(Operation::Read, &request.group_id) => {
                return call
                    .respond(&join_group::JoinGroupResponse { error_code: group, ..Default::default() });
            }
            Request::SyncGroup(ref request) if !call.group(Operation::Read, &request.group_id) => {
                return call
                    .respond(&sync_group::SyncGroupResponse { error_code: group, ..Default::default() });
            }
            Request::Heartbeat(ref request) if !call.group(Operation::Read, &request.group_id) => {
                return call.respond(&heartbeat::HeartbeatResponse { error_code: group, ..Default::default() });
            }
            Request::LeaveGroup(ref request) if !call.group(Operation::Read, &request.group_id) => {
                return call
                    .respond(&leave_group::LeaveGroupResponse { error_code: group, ..Default::default() });
            }
            Request::JoinGroup(_) | Request::SyncGroup(_) | Request::Heartbeat(_) | Request::LeaveGroup(_) => {}
            Request::ConsumerGroupHeartbeat(ref request) => {
                let mut names = request.subscribed_topic_names.iter().flatten();
                let denied = match call.group(Operation::Read, &request.group_id) {
                    false => Some(group),
                    true if names.any(|name| !call.topic(Operation::Describe, name)) => Some(topic),
                    true => None,
                };
                if let Some(error_code) = denied {
                    return call.respond(&consumer_group_heartbeat::ConsumerGroupHeartbeatResponse {
                        error_code,
                        error_message: message(),
                        ..Default::default()
                    });
                }
            }
            Request::ShareGroupHeartbeat(_)
            | Request::ShareGroupDescribe(_)
            | Request::ShareFetch(_)
            | Request::ShareAcknowledge(_)
            | Request::DescribeShareGroupOffsets(_) => return self.limited_share_groups(call, request).await,
            Request::OffsetCommit(request) => return self.limited_offset_commit(call, request).await,
            Request::OffsetFetch(request) => {
                return call.respond(&self.limited_offset_fetch(call, request).await);
            }
            Request::OffsetDelete(request) => return self.limited_offset_delete(call, request).await,
            Request::ListGroups(request) => return self.limited_list_groups(call, request).await,
            Request::DescribeGroups(request) => return self.limited_describe_groups(call, request).await,
            Request::ConsumerGroupDescribe(request) => {
                return self.limited_consumer_group_describe(call, request).await;
            }
            Request::DeleteGroups(request) => return self.limited_delete_groups(call, request).await,
            request @ (Request::ListConfigResources(_)
            | Request::DescribeLogDirs(_)
            | Request::DescribeQuorum(_)
            | Request::ListPartitionReassignments(_)
            | Request::AlterPartitionReassignments(_)
            | Request::ElectLeaders(_)
            | Request::AlterReplicaLogDirs(_)
            | Request::DescribeAcls(_)
            | Request::CreateAcls(_)
            | Request::DeleteAcls(_)
            | Request::DescribeClientQuotas(_)
            | Request::AlterClientQuotas(_)
            | Request::DescribeUserScramCredentials(_)
            | Request::AlterUserScramCredentials(_)) => return self.limited_cluster(call, request).await,
        }
        self.handle(call, request).await
    }
}
