//! Determines the status of the cluster: collects reports from all nodes concurrently, and compares them with
//! the metadata.
//!
//! The request is read-only and its result is never cached. It succeeds even if some nodes do not respond, and
//! the status lists those nodes as unresponsive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_consensus::Link;
use highwater_controller::{NodeRecord, TopicRecord};
use highwater_node_runtime::cluster::{
    CLIENT_LISTENER, EXTERNAL_CLIENT_LISTENER, KafkaListener, PEER_LISTENER, joining_voters,
};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::node_fault::NodeFault;
use highwater_node_runtime::node_report::{NodeReport, ReplicaRole};
use highwater_types::{ClusterId, ErrorCode, Gather as _, NodeId, PartitionId};
use tokio::time::{Instant, sleep};

use super::{Admin, Balancing, ClusterReports};

/// Timeout for fetching the report from a reachable node.
const REPORT_DEADLINE: Duration = Duration::from_secs(2);
/// Timeout for fetching the report from a node that seems unreachable.
const UNREACHABLE_DEADLINE: Duration = Duration::from_millis(500);
/// How often a report that is overdue looks whether its node still answers pings.
const PING_CHECK: Duration = Duration::from_millis(100);

/// The status needs only examples. The next ones show once these are mended.
const UNMATCHABLE_RULES_MAX: usize = 10;

/// A running node answers a ping within this time, unless the link is broken.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Status of the cluster.
#[derive(Debug, Clone)]
pub struct ClusterStatus {
    /// Cluster id.
    pub cluster_id: ClusterId,
    /// The setting `cluster.name`, or a generated name.
    pub cluster_name: String,
    /// Current feature level.
    pub feature_level: u32,
    /// Current metadata leader. Without a leader, the metadata cannot be changed.
    pub controller: Option<NodeId>,
    /// Voters of the metadata group.
    pub metadata_voters: BTreeSet<NodeId>,
    /// Metadata version that the reports were compared with.
    pub metadata_version: u64,
    /// Node that collected this status.
    pub answering_node: NodeId,
    /// Nodes, sorted by id.
    pub nodes: Vec<NodeStatus>,
    /// Number of topics.
    pub topics: usize,
    /// Number of partitions.
    pub partitions: u32,
    /// Partitions that none of the responding nodes leads.
    pub unavailable: Vec<PartitionProblem>,
    /// Partitions that have a leader but fewer in-sync replicas than their replication factor.
    pub under_replicated: Vec<PartitionProblem>,
    /// Partitions with a corrupt replica.
    pub quarantined: Vec<PartitionProblem>,
    /// Number of reassignments in progress.
    pub reassignments: usize,
    /// Initial voters that have not joined the cluster yet, sorted by id.
    pub awaited: Vec<NodeId>,
    /// Nodes that will become voters of the metadata group but are still learners, sorted by id.
    pub joining: Vec<NodeId>,
    /// What the cluster moves by itself.
    pub balancing: Balancing,
    /// Some of the stored access rules that can never match, each with the reason.
    pub unmatchable_rules: Vec<String>,
}

impl ClusterStatus {
    /// Returns true if the cluster is healthy. Clients must use this result instead of their own definition of
    /// health.
    pub fn is_healthy(&self) -> bool {
        let problems = [&self.unavailable, &self.under_replicated, &self.quarantined];
        self.controller.is_some()
            && self.awaited.is_empty()
            && self.joining.is_empty()
            && problems.iter().all(|problems| problems.is_empty())
            && self.nodes.iter().all(|node| {
                node.is_vacated
                    || node
                        .report
                        .as_ref()
                        .is_ok_and(|report| report.takes_records() && report.faults.is_empty())
            })
    }
}

/// Status of a node.
#[derive(Debug, Clone)]
pub struct NodeStatus {
    /// Metadata record of the node.
    pub record: NodeRecord,
    /// Address that clients connect to.
    pub address: String,
    /// Address that other nodes connect to.
    pub peer_address: String,
    /// Address that Kafka clients connect to. Empty if the node does not serve them.
    pub kafka_address: String,
    /// Address for clients outside the node's network. Empty if it has none.
    pub external_address: String,
    /// The same for Kafka clients.
    pub kafka_external_address: String,
    /// Role in the metadata group, or `None` while the metadata leader is unknown.
    pub metadata_role: Option<ReplicaRole>,
    /// Number of replicas assigned to the node.
    pub replicas: u32,
    /// Number of partitions whose preferred leader is this node.
    pub preferred_leaders: u32,
    /// Number of partitions that have no other replica.
    pub only_replicas: usize,
    /// Whether the node is out of service, and has neither replicas nor a vote any more.
    pub is_vacated: bool,
    /// Whether this node and the [`ClusterStatus::answering_node`] can reach each other.
    pub is_reachable: bool,
    /// Time since the [`ClusterStatus::answering_node`] last heard from this node.
    pub last_seen: Option<Duration>,
    /// Report from this node, or the reason why the report is missing.
    pub report: Result<NodeReport, BrokerError>,
}

/// A partition that is unavailable, under-replicated or corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionProblem {
    /// Name of the topic.
    pub topic: String,
    /// Id of the partition.
    pub id: PartitionId,
    /// Leader of the partition, if any.
    pub leader: Option<NodeId>,
    /// Nodes whose replicas are affected.
    pub nodes: Vec<NodeId>,
    /// Description of the problem.
    pub reason: String,
    /// Whether the partition will never elect a leader again, because too many of its replicas were on lost disks.
    pub is_lost: bool,
    /// Whether the replicas that are left are no majority, but [`Admin::recover_partition`] can continue from one.
    pub has_survivor: bool,
    /// Whether the partition has a single replica.
    pub has_one_replica: bool,
}

impl Admin {
    /// Returns the status of the cluster within a few seconds, even if some nodes do not respond.
    ///
    /// # Errors
    /// Returns an error if this node has no metadata yet.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, BrokerError> {
        let reports = self.collect_reports().await;
        let image = &reports.image;
        let Some(cluster) = image.cluster() else {
            return Err(BrokerError::new(ErrorCode::Unavailable, "the cluster has no identity yet"));
        };
        let status = self.cluster.metadata_group().status();
        let metadata_voters: BTreeSet<NodeId> = status.all_voters();
        let settled_voters = &metadata_voters - &self.cluster.metadata_group().pending_voters();
        let is_moving = |(topic, id): &(&Arc<TopicRecord>, PartitionId)| {
            topic.partition(id.index).is_some_and(|record| record.reassignment.is_some())
        };
        Ok(ClusterStatus {
            cluster_id: cluster.id,
            cluster_name: image.settings().cluster_name(cluster.id),
            feature_level: cluster.feature_level.0,
            controller: self.cluster.metadata_group().live_leader(),
            awaited: self.cluster.missing_first_voters(image),
            joining: joining_voters(image, &settled_voters),
            balancing: self.balancing(&reports),
            unmatchable_rules: image.access().unmatchable().take(UNMATCHABLE_RULES_MAX).collect(),
            metadata_voters,
            metadata_version: image.version().0,
            answering_node: self.cluster.node(),
            nodes: self.node_statuses(&reports),
            topics: image.topic_count(),
            partitions: image.partition_count(),
            unavailable: reports.unavailable(),
            under_replicated: reports.under_replicated(),
            quarantined: reports.quarantined(),
            reassignments: reports.partitions().filter(is_moving).count(),
        })
    }

    /// Collects the reports from all nodes.
    pub(crate) async fn collect_reports(&self) -> ClusterReports {
        let image = self.cluster.image();
        let asked = image.nodes().map(|node| async move { (node.id, self.report_of(node).await) });
        let nodes: BTreeMap<_, _> = join_all(asked).await.into_iter().gather();
        let (mut led, mut attention) = (BTreeMap::new(), BTreeMap::new());
        for (node, report) in nodes.iter().filter_map(|(node, report)| Some((*node, report.as_ref().ok()?))) {
            led.extend(report.led.iter().map(|(id, size)| (*id, (node, *size))));
            attention.extend(report.attention.iter().cloned());
        }
        ClusterReports { image, nodes, led, attention }
    }

    async fn report_of(&self, node: &NodeRecord) -> Result<NodeReport, BrokerError> {
        if node.id == self.cluster.node() {
            return Ok(self.node_report().await);
        }
        let Some(address) = node.addresses.get(CLIENT_LISTENER) else {
            let message = format!("node {} does not say where it can be reached", node.id);
            return Err(BrokerError::new(ErrorCode::Unavailable, message));
        };
        // A node that is paused during the call stops answering pings long before the deadline.
        let silence = async {
            let began = Instant::now();
            sleep(UNREACHABLE_DEADLINE).await;
            while began.elapsed() < REPORT_DEADLINE {
                if !self.replicas.host().is_reachable(node.id) {
                    return UNREACHABLE_DEADLINE;
                }
                sleep(PING_CHECK).await;
            }
            REPORT_DEADLINE
        };
        let mut report = tokio::select! {
            biased;
            report = self.remote.report(node.id, address) => report?,
            waited = silence => {
                let message = format!("node {} at {address} did not answer within {} ms", node.id, waited.as_millis());
                return Err(BrokerError::new(ErrorCode::Unavailable, message));
            }
        };
        // If no ping passes in any direction, only this report shows that the node is running.
        if self
            .replicas
            .host()
            .last_heard(node.id)
            .is_some_and(|silence| silence.min(report.uptime) > SILENCE_MAX)
        {
            let fault = NodeFault::link(Link { from: self.cluster.node(), to: node.id });
            report.faults.extend((!report.faults.contains(&fault)).then_some(fault));
        }
        Ok(report)
    }

    fn node_statuses(&self, reports: &ClusterReports) -> Vec<NodeStatus> {
        let held = reports.image.placement_nodes().into_iter();
        let held: BTreeMap<NodeId, (u32, u32)> =
            held.map(|node| (node.id, (node.replicas, node.leaders))).gather();
        let status = |node: &NodeRecord| self.node_status(reports, node, held.get(&node.id).copied());
        reports.image.nodes().map(status).collect()
    }

    pub(crate) fn node_status(
        &self,
        reports: &ClusterReports,
        node: &NodeRecord,
        held: Option<(u32, u32)>,
    ) -> NodeStatus {
        let own = node.id == self.cluster.node();
        let metadata = self.cluster.metadata_group().status();
        let metadata_role = metadata.leader.map(|_| {
            if metadata.is_voter(node.id) {
                ReplicaRole::Voter
            } else if metadata.learners.contains(&node.id) {
                ReplicaRole::Learner
            } else {
                ReplicaRole::Missing
            }
        });
        let host = self.replicas.host();
        let (replicas, preferred_leaders) = held.unwrap_or_default();
        let address = |listener: &str| node.addresses.get(listener).cloned().unwrap_or_default();
        let not_asked = || BrokerError::new(ErrorCode::Unavailable, "the node was not asked");
        let held = || {
            reports.image.partitions().map(|(_, _, record)| record).filter(|record| record.is_held_by(node.id))
        };
        NodeStatus {
            record: node.clone(),
            only_replicas: held().filter(|record| record.holders().all(|holder| holder == node.id)).count(),
            is_vacated: node.is_out_of_service() && !metadata.is_voter(node.id) && held().next().is_none(),
            address: address(CLIENT_LISTENER),
            peer_address: address(PEER_LISTENER),
            kafka_address: address(KafkaListener::Usual.name()),
            external_address: address(EXTERNAL_CLIENT_LISTENER),
            kafka_external_address: address(KafkaListener::External.name()),
            metadata_role,
            replicas,
            preferred_leaders,
            is_reachable: own || host.is_reachable(node.id),
            last_seen: if own { Some(Duration::ZERO) } else { host.last_heard(node.id) },
            report: reports.nodes.get(&node.id).cloned().unwrap_or_else(|| Err(not_asked())),
        }
    }
}
