//! Dispatches each request to the function for its API.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use highwater_broker::Broker;
use highwater_kafka::{Frame, Message, Request, RequestHeader, Version};
use tokio::sync::Mutex;
use tokio_util::task::TaskTracker;

use super::RequestStats;
use super::fetch_session::{FetchSession, SessionBudget};
use super::group_members::GroupMembers;
use super::rejected_producers::RejectedProducers;
use super::share_members::ShareMembers;
use super::share_session::{ReportedLogs, ShareSession};
use super::{KafkaOptions, Services};
use crate::access::{Access, Rights};
use crate::caller::Caller;
use crate::queues::QueueEngine;

/// Executes requests. Shared by all connections.
pub(super) struct Handler {
    pub(super) broker: Arc<Broker>,
    pub(super) access: Access,
    pub(super) options: KafkaOptions,
    pub(super) sessions: SessionBudget,
    pub(super) stats: Arc<RequestStats>,
    pub(super) engine: QueueEngine,
    pub(super) share_members: ShareMembers,
    pub(super) reported_logs: Arc<ReportedLogs>,
    pub(super) rejected_producers: parking_lot::Mutex<RejectedProducers>,
    /// Id of the newest fetch session.
    session_ids: AtomicI32,
}

/// A request's header, caller and connection state.
pub(super) struct Call {
    pub(super) caller: Arc<Caller>,
    pub(super) rights: Rights,
    pub(super) header: RequestHeader,
    pub(super) version: Version,
    /// The connection's fetch session.
    pub(super) fetch_session: Arc<Mutex<Option<FetchSession>>>,
    /// The connection's share session.
    pub(super) share_session: Arc<Mutex<Option<ShareSession>>>,
    /// Consumer group members that use the connection.
    pub(super) group_members: Arc<Mutex<GroupMembers>>,
    /// Tracks the connection's produce requests from when their batches are queued until all outcomes are known.
    pub(super) produces: TaskTracker,
}

impl Call {
    /// Waits until the batches of all earlier requests on the connection have their outcomes.
    pub(super) async fn wait_for_earlier_produces(&self) {
        self.produces.close();
        self.produces.wait().await;
        self.produces.reopen();
    }

    /// Encodes the response.
    pub(super) fn respond(&self, response: &impl Message) -> Frame {
        Frame::response(self.header.api, self.version, self.header.correlation_id, response)
    }
}

impl Handler {
    pub(super) fn new(services: Services, options: KafkaOptions, stats: Arc<RequestStats>) -> Self {
        let Services { broker, access, engine } = services;
        Self {
            broker,
            access,
            options,
            sessions: SessionBudget::new(),
            stats,
            engine,
            share_members: ShareMembers::default(),
            reported_logs: Arc::default(),
            rejected_producers: parking_lot::Mutex::default(),
            session_ids: AtomicI32::new(0),
        }
    }

    /// Returns a positive id for a new fetch session.
    pub(super) fn new_session_id(&self) -> i32 {
        self.session_ids.fetch_add(1, Ordering::Relaxed) % i32::MAX + 1
    }

    /// Executes any request except [`Fetch`](Handler::fetch), and `Produce`, which is pipelined: see
    /// [`Handler::submit_produce`].
    pub(super) async fn handle(&self, call: &Call, request: Request) -> Frame {
        match request {
            Request::ApiVersions(request) => call.respond(&self.api_versions(call, &request)),
            Request::Metadata(request) => call.respond(&self.metadata(call, request).await),
            Request::ListOffsets(request) => call.respond(&self.list_offsets(call, request).await),
            Request::OffsetForLeaderEpoch(request) => call.respond(&self.offset_for_leader_epoch(request)),
            Request::InitProducerId(request) => call.respond(&self.init_producer_id(request).await),
            Request::FindCoordinator(request) => call.respond(&self.find_coordinator(call, request).await),
            Request::OffsetCommit(request) => call.respond(&self.offset_commit(request).await),
            Request::OffsetFetch(request) => call.respond(&self.offset_fetch(call, request).await),
            Request::OffsetDelete(request) => call.respond(&self.offset_delete(request).await),
            Request::JoinGroup(request) => call.respond(&self.join_group(call, request).await),
            Request::SyncGroup(request) => call.respond(&self.sync_group(request).await),
            Request::Heartbeat(request) => call.respond(&self.heartbeat(request).await),
            Request::LeaveGroup(request) => call.respond(&self.leave_group(call, request).await),
            Request::ListGroups(request) => call.respond(&self.list_groups(request).await),
            Request::DescribeGroups(request) => call.respond(&self.describe_groups(call, request).await),
            Request::DeleteGroups(request) => call.respond(&self.delete_groups(request).await),
            Request::ConsumerGroupHeartbeat(request) => {
                call.respond(&self.consumer_group_heartbeat(call, request).await)
            }
            Request::ConsumerGroupDescribe(request) => {
                call.respond(&self.consumer_group_describe(request).await)
            }
            Request::ShareGroupHeartbeat(request) => {
                call.respond(&self.share_group_heartbeat(call, request).await)
            }
            Request::ShareGroupDescribe(request) => call.respond(&self.share_group_describe(request).await),
            Request::ShareFetch(request) => call.respond(&self.share_fetch(call, request).await),
            Request::ShareAcknowledge(request) => call.respond(&self.share_acknowledge(call, request).await),
            Request::DescribeShareGroupOffsets(request) => {
                call.respond(&self.describe_share_group_offsets(request).await)
            }
            Request::CreateTopics(request) => call.respond(&self.create_topics(request).await),
            Request::CreatePartitions(request) => call.respond(&self.create_partitions(request).await),
            Request::DeleteTopics(request) => call.respond(&self.delete_topics(request).await),
            Request::DeleteRecords(request) => call.respond(&self.delete_records(request).await),
            Request::DescribeConfigs(request) => call.respond(&self.describe_configs(request)),
            Request::AlterConfigs(request) => call.respond(&self.alter_configs(request).await),
            Request::IncrementalAlterConfigs(request) => {
                call.respond(&self.incremental_alter_configs(request).await)
            }
            Request::ListConfigResources(request) => call.respond(&self.list_config_resources(call, &request)),
            Request::DescribeCluster(request) => call.respond(&self.describe_cluster(&request)),
            Request::DescribeTopicPartitions(request) => call.respond(&self.describe_topic_partitions(request)),
            Request::AlterReplicaLogDirs(request) => call.respond(&self.alter_replica_log_dirs(request).await),
            Request::DescribeLogDirs(request) => call.respond(&self.describe_log_dirs(request).await),
            Request::DescribeProducers(request) => call.respond(&self.describe_producers(request)),
            Request::DescribeQuorum(request) => call.respond(&self.describe_quorum(request).await),
            Request::ElectLeaders(request) => call.respond(&self.elect_leaders(request).await),
            Request::AlterPartitionReassignments(request) => {
                call.respond(&self.alter_partition_reassignments(request).await)
            }
            Request::ListPartitionReassignments(request) => {
                call.respond(&self.list_partition_reassignments(request))
            }
            Request::GetTelemetrySubscriptions(request) => {
                call.respond(&self.get_telemetry_subscriptions(&request))
            }
            Request::DescribeAcls(request) => call.respond(&self.describe_acls(request)),
            Request::CreateAcls(request) => call.respond(&self.create_acls(request).await),
            Request::DeleteAcls(request) => call.respond(&self.delete_acls(request).await),
            Request::DescribeClientQuotas(request) => call.respond(&self.describe_client_quotas(&request)),
            Request::AlterClientQuotas(request) => call.respond(&self.alter_client_quotas(request).await),
            Request::DescribeUserScramCredentials(request) => {
                call.respond(&self.describe_user_scram_credentials(request))
            }
            Request::AlterUserScramCredentials(request) => {
                call.respond(&self.alter_user_scram_credentials(request).await)
            }
            Request::Produce(_)
            | Request::Fetch(_)
            | Request::SaslHandshake(_)
            | Request::SaslAuthenticate(_) => {
                unreachable!("the connection handles them")
            }
        }
    }
}
