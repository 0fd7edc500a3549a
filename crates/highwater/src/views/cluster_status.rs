//! Output of `cluster status`: problems and notices with advice on what to do, followed by the nodes.

use highwater_cli::output::{Screen, Tone, counted};
use highwater_client::v1;
use serde::Serialize;

use super::PartitionName;
use super::health::{Finding, FindingKind, notices, problems};
use super::node::{NodeView, node_table};
use super::{ids, named_nodes};

/// An unhealthy partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct PartitionProblem {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) leader_node_id: Option<u64>,
    /// Nodes that hold the affected replicas.
    pub(crate) node_ids: Vec<u64>,
    pub(crate) reason: String,
    /// Whether too many of its replicas were on lost disks.
    pub(crate) is_lost: bool,
}

/// What the cluster moves by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Balancing {
    pub(crate) is_enabled: bool,
    pub(crate) is_balanced: bool,
    pub(crate) activities: Vec<String>,
    pub(crate) pinned_partitions: u32,
}

/// Partitions with the same problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Default)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct PartitionSet {
    pub(crate) count: u32,
    /// The first few partitions in the set. `count` also includes the partitions that are not listed here.
    pub(crate) partitions: Vec<PartitionProblem>,
}

/// Status of a cluster, as printed by `cluster status --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ClusterStatus {
    pub(crate) is_healthy: bool,
    pub(crate) problems: Vec<Finding>,
    pub(crate) notices: Vec<Finding>,
    pub(crate) cluster_id: String,
    pub(crate) controller_node_id: Option<u64>,
    pub(crate) metadata_voter_ids: Vec<u64>,
    pub(crate) metadata_version: u64,
    pub(crate) feature_level: u32,
    pub(crate) answering_node_id: u64,
    pub(crate) topics: u32,
    pub(crate) partitions: u32,
    pub(crate) unavailable: PartitionSet,
    /// Partitions with fewer in-sync replicas than their replication factor.
    pub(crate) under_replicated: PartitionSet,
    /// Partitions with a replica that is out of service because of corruption.
    pub(crate) quarantined: PartitionSet,
    pub(crate) reassignments: u32,
    pub(crate) awaited_node_ids: Vec<u64>,
    pub(crate) joining_node_ids: Vec<u64>,
    /// `None` if the responding node is too old to have a balancer.
    pub(crate) balancing: Option<Balancing>,
    /// Nodes, sorted by id.
    pub(crate) nodes: Vec<NodeView>,
}

impl PartitionProblem {
    pub(crate) fn name(&self) -> String {
        PartitionName { topic: self.topic.clone(), partition: self.partition }.to_string()
    }
}

impl From<v1::GetClusterStatusResponse> for ClusterStatus {
    fn from(status: v1::GetClusterStatusResponse) -> Self {
        Self {
            is_healthy: status.is_healthy,
            problems: Vec::new(),
            notices: Vec::new(),
            cluster_id: status.cluster_id,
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
            joining_node_ids: status.joining_node_ids,
            balancing: status.balancing.map(
                |v1::Balancing { is_enabled, is_balanced, activities, pinned_partitions }| Balancing {
                    is_enabled,
                    is_balanced,
                    activities,
                    pinned_partitions,
                },
            ),
            nodes: status.nodes.into_iter().map(NodeView::from).collect(),
        }
        .with_findings()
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
        };
        Self { count: problems.count, partitions: problems.partitions.into_iter().map(partition).collect() }
    }
}

impl ClusterStatus {
    /// Adds the problems and notices derived from the status. If there is any problem, the cluster counts as
    /// unhealthy, even if the nodes report it as healthy.
    pub(crate) fn with_findings(mut self) -> Self {
        self.problems = problems(&self);
        self.notices = notices(&self);
        // Nodes running older versions do not detect all of these problems, and may report the cluster as
        // healthy.
        self.is_healthy &= self.problems.is_empty();
        self
    }

    /// Returns up to two problems. One is about initial voters that have not joined the cluster yet, the other
    /// about nodes that are not yet voters in its metadata group.
    pub(super) fn awaited_voters(&self) -> impl Iterator<Item = Finding> {
        let finding = |nodes: &[u64], [one, more]: [&str; 2], next: &str| {
            (!nodes.is_empty()).then(|| Finding {
                kind: FindingKind::NodesAwaited,
                node_id: None,
                message: format!("{} {}", named_nodes(nodes), if nodes.len() == 1 { one } else { more }),
                next: next.to_owned(),
            })
        };
        let missing = finding(
            &self.awaited_node_ids,
            ["has not joined the cluster yet", "have not joined the cluster yet"],
            "they join by themselves when they are started; remove nodes that never will from cluster.first_voters",
        );
        let joining = finding(
            &self.joining_node_ids,
            ["is not a metadata voter yet", "are not metadata voters yet"],
            "they become voters automatically within seconds; until then, the loss of a voter can stop the \
             cluster",
        );
        missing.into_iter().chain(joining)
    }

    /// Summarizes all problems on a single line.
    pub(crate) fn summary(&self) -> String {
        if self.is_healthy {
            return "healthy".to_owned();
        }
        let messages: Vec<&str> = self.problems.iter().map(|problem| problem.message.as_str()).collect();
        messages.join("; ")
    }

    /// Returns what the balancer still does, or `None` if the cluster is balanced.
    pub(crate) fn why_unbalanced(&self) -> Option<String> {
        match &self.balancing {
            Some(balancing) if balancing.is_balanced => None,
            Some(balancing) if balancing.is_enabled => Some(balancing.activities.join("; ")),
            _ => Some("the balancer is off: `highwater cluster set balance.enable=true`".to_owned()),
        }
    }

    pub(crate) fn render(&self, screen: &Screen) -> String {
        let (word, tone) = if self.is_healthy { ("healthy", Tone::Good) } else { ("unhealthy", Tone::Bad) };
        let count = match self.problems.len() {
            0 => String::new(),
            count => format!(": {}", counted(count as u64, "problem")),
        };
        let mut text = format!("{}{count}\n\n", screen.paint(word, Some(tone)));
        for (findings, tone) in [(&self.problems, Tone::Bad), (&self.notices, Tone::Notice)] {
            for finding in findings {
                let message = screen.wrap(&finding.message, 2);
                text.push_str(&screen.paint(message.trim_end_matches('\n'), Some(tone)));
                text.push('\n');
                text.push_str(&screen.wrap(&finding.next, 6));
            }
            if !findings.is_empty() {
                text.push('\n');
            }
        }
        text.push_str(&self.facts(screen));
        text.push('\n');
        text.push_str(&node_table(&self.nodes).render_on(screen));
        text
    }

    fn facts(&self, screen: &Screen) -> String {
        let leader = match self.controller_node_id {
            Some(node) => format!("led by node {node}"),
            None => "without a leader".to_owned(),
        };
        let version = format!("version {}, feature level {}", self.metadata_version, self.feature_level);
        let voters = match self.metadata_voter_ids.as_slice() {
            [] => String::new(),
            voters => format!(", voters {}", ids(voters)),
        };
        let all_well = self.unavailable.count + self.under_replicated.count + self.quarantined.count == 0;
        let partitions = match self.partitions {
            0 => "none yet: `highwater topic create NAME`".to_owned(),
            1 if all_well => "1, with a leader and all of its replicas".to_owned(),
            count if all_well => format!("{count}, each with a leader and all of its replicas"),
            count => count.to_string(),
        };
        let fact = |name, text: String| screen.fact(name, 12, &text);
        [
            fact("cluster", self.cluster_id.clone()),
            fact("metadata", format!("{leader}{voters}; {version}")),
            fact("partitions", partitions),
            // A single node has nothing to balance.
            self.balancing
                .iter()
                .filter(|_| self.nodes.len() > 1)
                .map(|balancing| balancing.facts(screen))
                .collect(),
        ]
        .concat()
    }
}

impl Balancing {
    fn facts(&self, screen: &Screen) -> String {
        let state = match self {
            Self { is_balanced: true, .. } => "on, with nothing to move",
            Self { is_enabled: true, .. } => "on",
            _ => "off: `highwater cluster set balance.enable=true` turns it on",
        };
        let pinned = match self.pinned_partitions {
            count @ 1.. if self.is_enabled => {
                format!("; leaves alone {} that an operator placed", counted(count.into(), "partition"))
            }
            _ => String::new(),
        };
        let activities = self.activities.iter().map(|activity| screen.fact("", 12, activity));
        std::iter::once(screen.fact("balancer", 12, &format!("{state}{pinned}"))).chain(activities).collect()
    }
}
