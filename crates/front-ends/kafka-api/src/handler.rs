//! Dispatches each request to the function for its API.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};

use highwater_consumer_groups::GroupName;
use highwater_gateway::{
    Action, BrokerError, BytesPermit, ClientConnection, Gateway, Grant, Session, TopicDescription, to,
};
use highwater_kafka_wire::{ErrorCode as Kafka, Frame, Message, Request, RequestHeader, Version};
use highwater_queues::QueueEngine;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::caller::Caller;
use crate::fetch_session::{FetchSession, SessionBudget};
use crate::former_member::FormerMember;
use crate::group_members::GroupMembers;
use crate::produce_rounds::ProduceRounds;
use crate::rejected_producers::RejectedProducers;
use crate::rejection::Rejection;
use crate::share_members::ShareMembers;
use crate::share_session::ShareSession;
use crate::{KafkaOptions, RequestStats, share_group_offsets, transaction_admin, transactions};

/// Executes requests. Shared by all connections.
pub(crate) struct Handler {
    pub(crate) gateway: Gateway,
    pub(crate) options: KafkaOptions,
    pub(crate) sessions: SessionBudget,
    pub(crate) stats: Arc<RequestStats>,
    pub(crate) engine: QueueEngine,
    pub(crate) share_members: ShareMembers,
    pub(crate) rejected_producers: parking_lot::Mutex<RejectedProducers>,
    /// Id of the newest fetch session.
    session_ids: AtomicI32,
    connections: AtomicU64,
}

/// A request's header, caller and connection state.
pub(crate) struct Call {
    pub(crate) caller: Arc<Caller>,
    pub(crate) session: Session,
    pub(crate) connection: ClientConnection,
    /// The address at which the client has reached this node.
    pub(crate) local: Option<IpAddr>,
    pub(crate) header: RequestHeader,
    pub(crate) version: Version,
    /// The connection's fetch session.
    pub(crate) fetch_session: Arc<Mutex<Option<FetchSession>>>,
    /// The connection's share session.
    pub(crate) share_session: Arc<Mutex<Option<ShareSession>>>,
    /// Consumer group members that use the connection.
    pub(crate) group_members: Arc<Mutex<GroupMembers>>,
    pub(crate) former_member: Arc<FormerMember>,
    /// Tracks the connection's produce requests from when their batches are queued until all outcomes are known.
    pub(crate) produces: TaskTracker,
    pub(crate) rounds: Arc<ProduceRounds>,
    /// Cancelled when no more requests can arrive.
    pub(crate) client_left: CancellationToken,
    /// Reserved for a large request. The batches that it queues share it.
    pub(crate) memory: Option<Arc<BytesPermit>>,
}

impl Call {
    /// Asks for permission to act on the cluster. The audit log gets the name of the API.
    pub(crate) fn cluster<A: Action>(&self, action: A) -> Result<Grant<'_, A>, Rejection> {
        Ok(self.session.grant(action, self.header.api.name())?)
    }

    /// Asks for permission to act on a group, and checks its name.
    pub(crate) fn group<A: Action>(
        &self,
        action: A,
        name: &str,
    ) -> Result<(Grant<'_, A>, GroupName), Rejection> {
        let grant = self.session.grant(action, name).map_err(Rejection::of_group)?;
        let name =
            GroupName::new(name).map_err(|error| Rejection::new(Kafka::InvalidGroupId, error.to_string()))?;
        Ok((grant, name))
    }

    pub(crate) fn describe_topic(&self, name: &str) -> Result<TopicDescription, BrokerError> {
        self.session.grant(to::DescribeTopic, name)?.describe()
    }

    /// Waits until the batches of all earlier requests on the connection have their outcomes.
    pub(crate) async fn wait_for_earlier_produces(&self) {
        self.produces.close();
        self.produces.wait().await;
        self.produces.reopen();
    }

    /// Encodes the response.
    pub(crate) fn respond(&self, response: &impl Message) -> Frame {
        Frame::response(self.header.api, self.version, self.header.correlation_id, response)
    }
}

impl Handler {
    pub(crate) fn new(
        gateway: Gateway,
        engine: QueueEngine,
        options: KafkaOptions,
        stats: Arc<RequestStats>,
    ) -> Self {
        Self {
            gateway,
            options,
            sessions: SessionBudget::new(),
            stats,
            engine,
            share_members: ShareMembers::default(),
            rejected_producers: parking_lot::Mutex::default(),
            session_ids: AtomicI32::new(0),
            connections: AtomicU64::new(0),
        }
    }

    pub(crate) fn new_connection(&self) -> ClientConnection {
        ClientConnection { serial: self.connections.fetch_add(1, Ordering::Relaxed), opened_at: Instant::now() }
    }

    /// Returns a positive id for a new fetch session.
    pub(crate) fn new_session_id(&self) -> i32 {
        self.session_ids.fetch_add(1, Ordering::Relaxed) % i32::MAX + 1
    }

    /// Executes any request except [`Fetch`](Handler::fetch), `EndTxn`, and `Produce`, which is pipelined: see
    /// [`Handler::submit_produce`].
    pub(crate) async fn handle(&self, call: &Call, request: Request) -> Frame {
        match request {
            Request::ApiVersions(request) => call.respond(&self.api_versions(call, &request)),
            Request::Metadata(request) => call.respond(&self.metadata(call, request).await),
            Request::ListOffsets(request) => call.respond(&self.list_offsets(call, request).await),
            Request::OffsetForLeaderEpoch(request) => {
                call.respond(&self.offset_for_leader_epoch(call, request))
            }
            Request::InitProducerId(request) => call.respond(&self.init_producer_id(call, request).await),
            Request::FindCoordinator(request) => call.respond(&self.find_coordinator(call, request).await),
            Request::OffsetCommit(request) => call.respond(&self.offset_commit(call, request, None).await),
            Request::OffsetFetch(request) => call.respond(&self.offset_fetch(call, request).await),
            Request::OffsetDelete(request) => call.respond(&self.offset_delete(call, request).await),
            Request::JoinGroup(request) => call.respond(&self.join_group(call, request).await),
            Request::SyncGroup(request) => call.respond(&self.sync_group(call, request).await),
            Request::Heartbeat(request) => call.respond(&self.heartbeat(call, request).await),
            Request::LeaveGroup(request) => call.respond(&self.leave_group(call, request).await),
            Request::ListGroups(request) => call.respond(&self.list_groups(call, request).await),
            Request::DescribeGroups(request) => call.respond(&self.describe_groups(call, request).await),
            Request::DeleteGroups(request) => call.respond(&self.delete_groups(call, request).await),
            Request::ConsumerGroupHeartbeat(request) => {
                call.respond(&self.consumer_group_heartbeat(call, request).await)
            }
            Request::ConsumerGroupDescribe(request) => {
                call.respond(&self.consumer_group_describe(call, request).await)
            }
            Request::ShareGroupHeartbeat(request) => {
                call.respond(&self.share_group_heartbeat(call, request).await)
            }
            Request::ShareGroupDescribe(request) => {
                call.respond(&self.share_group_describe(call, request).await)
            }
            Request::ShareFetch(request) => call.respond(&self.share_fetch(call, request).await),
            Request::ShareAcknowledge(request) => call.respond(&self.share_acknowledge(call, request).await),
            Request::DescribeShareGroupOffsets(request) => {
                call.respond(&self.describe_share_group_offsets(call, request).await)
            }
            Request::AlterShareGroupOffsets(request) => {
                call.respond(&share_group_offsets::alter(call, request).await)
            }
            Request::DeleteShareGroupOffsets(request) => {
                call.respond(&share_group_offsets::delete(call, request).await)
            }
            Request::CreateTopics(request) => call.respond(&self.create_topics(call, request).await),
            Request::CreatePartitions(request) => call.respond(&self.create_partitions(call, request).await),
            Request::DeleteTopics(request) => call.respond(&self.delete_topics(call, request).await),
            Request::DeleteRecords(request) => call.respond(&self.delete_records(call, request).await),
            Request::DescribeConfigs(request) => call.respond(&self.describe_configs(call, request)),
            Request::AlterConfigs(request) => call.respond(&self.alter_configs(call, request).await),
            Request::IncrementalAlterConfigs(request) => {
                call.respond(&self.incremental_alter_configs(call, request).await)
            }
            Request::ListConfigResources(request) => call.respond(&self.list_config_resources(call, &request)),
            Request::DescribeCluster(request) => call.respond(&self.describe_cluster(call, &request)),
            Request::DescribeTopicPartitions(request) => {
                call.respond(&self.describe_topic_partitions(call, request))
            }
            Request::AlterReplicaLogDirs(request) => {
                call.respond(&self.alter_replica_log_dirs(call, request).await)
            }
            Request::DescribeLogDirs(request) => call.respond(&self.describe_log_dirs(call, request).await),
            Request::DescribeProducers(request) => call.respond(&self.describe_producers(call, request)),
            Request::DescribeQuorum(request) => call.respond(&self.describe_quorum(call, request).await),
            Request::ElectLeaders(request) => call.respond(&self.elect_leaders(call, request).await),
            Request::AlterPartitionReassignments(request) => {
                call.respond(&self.alter_partition_reassignments(call, request).await)
            }
            Request::ListPartitionReassignments(request) => {
                call.respond(&self.list_partition_reassignments(call, request))
            }
            Request::GetTelemetrySubscriptions(request) => {
                call.respond(&self.get_telemetry_subscriptions(&request))
            }
            Request::DescribeAcls(request) => call.respond(&self.describe_acls(call, request)),
            Request::CreateAcls(request) => call.respond(&self.create_acls(call, request).await),
            Request::DeleteAcls(request) => call.respond(&self.delete_acls(call, request).await),
            Request::DescribeClientQuotas(request) => {
                call.respond(&self.describe_client_quotas(call, &request))
            }
            Request::AlterClientQuotas(request) => call.respond(&self.alter_client_quotas(call, request).await),
            Request::DescribeUserScramCredentials(request) => {
                call.respond(&self.describe_user_scram_credentials(call, request))
            }
            Request::AlterUserScramCredentials(request) => {
                call.respond(&self.alter_user_scram_credentials(call, request).await)
            }
            Request::AddPartitionsToTxn(request) => {
                call.respond(&transactions::add_partitions(call, request).await)
            }
            Request::AddOffsetsToTxn(request) => call.respond(&transactions::add_offsets(call, request).await),
            Request::TxnOffsetCommit(request) => call.respond(&self.txn_offset_commit(call, request).await),
            Request::WriteTxnMarkers(request) => {
                call.respond(&transaction_admin::write_markers(call, request).await)
            }
            Request::DescribeTransactions(request) => {
                call.respond(&transaction_admin::describe(call, request).await)
            }
            Request::ListTransactions(request) => {
                call.respond(&transaction_admin::list(call, request, self.gateway.clock().now()).await)
            }
            Request::Produce(_)
            | Request::EndTxn(_)
            | Request::Fetch(_)
            | Request::SaslHandshake(_)
            | Request::SaslAuthenticate(_) => {
                unreachable!("the connection handles them")
            }
        }
    }
}
