//! The status of a cluster, with its problems and notices.

use highwater_proto::v1;
use serde::{Deserialize, Serialize};

use crate::Backup;
use crate::findings::{Finding, notices, problems};
use crate::node::NodeView;

/// An unhealthy partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionProblem {
    pub topic: String,
    pub partition: u32,
    pub leader_node_id: Option<u64>,
    /// Nodes that hold the affected replicas.
    pub node_ids: Vec<u64>,
    pub reason: String,
    /// Whether too many of its replicas were on lost disks.
    pub is_lost: bool,
    /// Whether the replicas that are left are no majority, but it can continue from one of them.
    #[serde(default)]
    pub has_survivor: bool,
    #[serde(default)]
    pub has_one_replica: bool,
}

/// What the cluster moves by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balancing {
    pub is_enabled: bool,
    pub is_balanced: bool,
    pub activities: Vec<String>,
    pub pinned_partitions: u32,
}

/// Partitions with the same problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct PartitionSet {
    pub count: u32,
    /// The first few partitions in the set. `count` also includes the partitions that are not listed here.
    pub partitions: Vec<PartitionProblem>,
}

/// Status of a cluster, as printed by `cluster status --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub is_healthy: bool,
    pub problems: Vec<Finding>,
    pub notices: Vec<Finding>,
    pub cluster_id: String,
    /// Absent if the responding node is too old to know names.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_name: String,
    pub controller_node_id: Option<u64>,
    pub metadata_voter_ids: Vec<u64>,
    pub metadata_version: u64,
    pub feature_level: u32,
    pub answering_node_id: u64,
    pub topics: u32,
    pub partitions: u32,
    pub unavailable: PartitionSet,
    /// Partitions with fewer in-sync replicas than their replication factor.
    pub under_replicated: PartitionSet,
    /// Partitions with a replica that is out of service because of corruption.
    pub quarantined: PartitionSet,
    pub reassignments: u32,
    pub awaited_node_ids: Vec<u64>,
    /// Shown only as notices.
    #[serde(skip)]
    pub unmatchable_rules: Vec<String>,
    pub joining_node_ids: Vec<u64>,
    /// `None` if the responding node is too old to have a balancer.
    pub balancing: Option<Balancing>,
    /// Absent if the cluster has no bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
    /// Nodes, sorted by id.
    pub nodes: Vec<NodeView>,
}

impl PartitionProblem {
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

impl From<v1::GetClusterStatusResponse> for ClusterStatus {
    fn from(status: v1::GetClusterStatusResponse) -> Self {
        Self {
            is_healthy: status.is_healthy,
            problems: Vec::new(),
            notices: Vec::new(),
            cluster_id: status.cluster_id,
            cluster_name: status.cluster_name,
            controller_node_id: status.controller_node_id,
            metadata_voter_ids: status.metadata_voter_ids,
            metadata_version: status.metadata_version,
            feature_level: status.feature_level,
            answering_node_id: status.answering_node_id,
            topics: status.topics,
            partitions: status.partitions,
            unavailable: status.unavailable.into(),
            under_replicated: status.under_replicated.into(),
            quarantined: status.quarantined.into(),
            reassignments: status.reassignments,
            awaited_node_ids: status.awaited_node_ids,
            unmatchable_rules: status.unmatchable_rules,
            joining_node_ids: status.joining_node_ids,
            backup: status.backup.map(Backup::from),
            balancing: status.balancing.map(Balancing::from),
            nodes: status.nodes.into_iter().map(NodeView::from).collect(),
        }
        .with_findings()
    }
}

impl From<v1::Balancing> for Balancing {
    fn from(balancing: v1::Balancing) -> Self {
        let v1::Balancing { is_enabled, is_balanced, activities, pinned_partitions } = balancing;
        Self { is_enabled, is_balanced, activities, pinned_partitions }
    }
}

impl From<Option<v1::PartitionProblems>> for PartitionSet {
    fn from(problems: Option<v1::PartitionProblems>) -> Self {
        let problems = problems.unwrap_or_default();
        let partition = |problem: v1::PartitionProblem| PartitionProblem {
            topic: problem.topic,
            partition: problem.partition,
            leader_node_id: problem.leader_node_id,
            node_ids: problem.node_ids,
            reason: problem.reason,
            is_lost: problem.is_lost,
            has_survivor: problem.has_survivor,
            has_one_replica: problem.has_one_replica,
        };
        Self { count: problems.count, partitions: problems.partitions.into_iter().map(partition).collect() }
    }
}

impl ClusterStatus {
    /// Adds the problems and notices derived from the status. If there is any problem, the cluster counts as
    /// unhealthy, even if the nodes report it as healthy.
    pub fn with_findings(mut self) -> Self {
        self.problems = problems(&self);
        self.notices = notices(&self);
        self.is_healthy &= self.problems.is_empty();
        self
    }

    /// Summarizes all problems on a single line.
    pub fn summary(&self) -> String {
        if self.is_healthy {
            return "healthy".to_owned();
        }
        let messages: Vec<&str> = self.problems.iter().map(|problem| problem.message.as_str()).collect();
        messages.join("; ")
    }

    /// Returns what the balancer still does, or `None` if the cluster is balanced.
    pub fn why_unbalanced(&self) -> Option<String> {
        match &self.balancing {
            Some(balancing) if balancing.is_balanced => None,
            Some(balancing) if balancing.is_enabled => Some(balancing.activities.join("; ")),
            _ => Some("the balancer is off: `highwater cluster set balance.enable=true`".to_owned()),
        }
    }
}
