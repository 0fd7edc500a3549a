//! Node administration: sets the mode of a node and reports the node's progress toward it.
//!
//! The modes are stored in the metadata, and [`highwater_node_runtime::upkeep`] puts them into effect. All requests are
//! idempotent.

use std::collections::BTreeSet;

use highwater_controller::{
    MetadataCommand, MetadataError, NodeMode, NodeRecord, Stuck, TopicRecord, plan_drain,
};
use highwater_node_runtime::cluster::{find_node, may_lead};
use highwater_node_runtime::error::BrokerError;
use highwater_types::{NodeId, PartitionId};

use super::{Admin, ClusterReports, NodeStatus, ReassignmentProgress, StopCheck};

/// Status of a node, including its progress toward the requested mode.
#[derive(Debug, Clone)]
pub struct NodeDescription {
    /// Status of the node.
    pub status: NodeStatus,
    /// Progress toward the requested mode.
    pub progress: NodeProgress,
    /// What would lose its majority if the node stopped now.
    pub stop_check: StopCheck,
    /// Metadata version that the progress is based on.
    pub metadata_version: u64,
}

/// Work remaining before a node's mode takes full effect.
#[derive(Debug, Clone, Default)]
pub struct NodeProgress {
    /// Number of partitions that the node still leads and must hand over.
    pub leaders_left: usize,
    /// Number of replicas that still have to move to other nodes.
    pub replicas_left: usize,
    /// Whether the node still has to transfer leadership of the metadata group.
    pub is_metadata_leader_left: bool,
    /// Whether another node still has to replace this node as a metadata voter.
    pub is_metadata_vote_left: bool,
    /// Number of partitions whose preferred leader is this node, but which it does not lead yet.
    pub leaders_awaited: usize,
    /// Reassignments in progress that move replicas to or from the node.
    pub moves: Vec<ReassignmentProgress>,
    /// Partitions that require operator intervention before the mode can take full effect.
    pub stuck: Vec<StuckPartition>,
    /// Number of partitions that are unavailable while the node is down, because it has their only replica.
    pub unavailable_meanwhile: usize,
}

impl NodeProgress {
    /// Returns true if the mode is fully in effect.
    pub fn is_done(&self) -> bool {
        let left = self.leaders_left + self.replicas_left + self.leaders_awaited;
        left == 0 && !self.is_metadata_leader_left && !self.is_metadata_vote_left
    }
}

/// A partition that cannot be moved until an operator intervenes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StuckPartition {
    /// Name of the topic.
    pub topic: String,
    /// Id of the partition.
    pub id: PartitionId,
    /// Reason why the partition is stuck, and a possible solution.
    pub reason: String,
}

impl Admin {
    /// Sets the mode of a node. Returns the metadata version that reflects the change.
    ///
    /// # Errors
    /// Returns an error if the node does not exist. After a `TIMEOUT`, the mode might still change.
    pub async fn set_node_mode(&self, node: NodeId, mode: NodeMode) -> Result<u64, BrokerError> {
        let set = MetadataCommand::SetNodeMode { node, mode, at: self.clock.now() };
        Ok(self.cluster.propose(&set).await?.version.0)
    }

    /// Returns the status of a node, including its progress toward the requested mode.
    ///
    /// # Errors
    /// Returns an error if the node does not exist.
    pub async fn describe_node(&self, node: NodeId) -> Result<NodeDescription, BrokerError> {
        find_node(&self.cluster.image(), node)?;
        let reports = self.collect_reports().await;
        let record = find_node(&reports.image, node)?.clone();
        let held = reports.image.placement_nodes().into_iter().find(|held| held.id == node);
        let status = self.node_status(&reports, &record, held.map(|held| (held.replicas, held.leaders)));
        let voters = self.cluster.metadata_group().status().all_voters();
        Ok(NodeDescription {
            status,
            stop_check: reports.check_stop(node, &voters, &self.cluster.metadata_group().pending_voters()),
            progress: self.progress(&reports, &record),
            metadata_version: reports.image.version().0,
        })
    }

    fn progress(&self, reports: &ClusterReports, node: &NodeRecord) -> NodeProgress {
        let mut progress = NodeProgress {
            moves: self.reassignments(reports, |record| record.holders().any(|holder| holder == node.id)),
            ..NodeProgress::default()
        };
        for (topic, id) in reports.partitions() {
            let Some(record) = topic.partition(id.index) else { continue };
            let leads = reports.leader(id) == Some(node.id);
            // True if the partition currently has no leader and `node` might become the leader.
            let is_electing =
                reports.leader(id).is_none() && record.is_held_by(node.id) && reports.is_leadable(record);
            match node.mode {
                NodeMode::Serving => {
                    let is_awaited = is_electing || (reports.leader(id).is_some() && !leads);
                    progress.leaders_awaited +=
                        usize::from(is_awaited && record.replicas.first() == Some(&node.id));
                }
                NodeMode::Maintenance if leads && record.replicas.len() == 1 => {
                    let reason = "the node has the only replica: nobody can lead it while the node is away";
                    progress.stuck.push(stuck(topic, id, reason.to_owned()));
                    progress.unavailable_meanwhile += 1;
                }
                NodeMode::Maintenance => progress.leaders_left += usize::from(leads || is_electing),
                NodeMode::Draining => {
                    progress.leaders_left += usize::from(leads || is_electing);
                    progress.replicas_left += usize::from(record.is_held_by(node.id));
                }
            }
        }
        if node.mode == NodeMode::Draining
            && let Ok(plan) = plan_drain(&reports.image, node.id, 0)
        {
            let stuck = plan.stuck.into_iter().filter_map(|one| {
                let topic = reports.image.topic(one.partition.topic)?;
                Some(cannot_leave(topic, &one))
            });
            progress.stuck.extend(stuck);
        }
        let metadata = self.cluster.metadata_group().status();
        let voters: BTreeSet<NodeId> = metadata.all_voters();
        if !may_lead(node.mode) && metadata.leader == Some(node.id) {
            progress.is_metadata_leader_left =
                !self.cluster.metadata_successors(&reports.image, node.id).is_empty();
        }
        if node.mode == NodeMode::Draining && voters.contains(&node.id) {
            let planned = self.cluster.planned_metadata_voters(&reports.image, &voters);
            progress.is_metadata_vote_left = planned.is_some_and(|planned| !planned.contains(&node.id));
        }
        progress
    }
}

/// Describes why a partition's replica cannot be moved off a draining node, and suggests solutions.
pub(crate) fn cannot_leave(topic: &TopicRecord, found: &Stuck) -> StuckPartition {
    let reason = match found.reason {
        MetadataError::ReplicationFactor { requested, nodes } => format!(
            "it needs {requested} nodes for its replicas, and {nodes} of the others can take one; add a node, set \
             one active, or lower the replication factor"
        ),
        _ => found.reason.to_string(),
    };
    stuck(topic, found.partition, reason)
}

fn stuck(topic: &TopicRecord, id: PartitionId, reason: String) -> StuckPartition {
    StuckPartition { topic: topic.name.as_str().to_owned(), id, reason }
}
