//! A reassignment plan. It is shown to the operator and stored as a JSON file for `reassign apply`.
//!
//! Purely informational fields can be omitted from the file. Unknown fields are rejected, to catch misspelled
//! names.

use std::collections::BTreeMap;

use highwater_cli::output::{Screen, Table, Tone, bytes, counted};
use highwater_client::v1;
use serde::{Deserialize, Serialize};

use super::PartitionName;
use super::ids;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MoveView {
    pub(crate) topic: String,
    /// Id of the topic. If empty, the topic is identified by its name.
    #[serde(default)]
    pub(crate) topic_id: String,
    pub(crate) partition: u32,
    /// Nodes with a replica after the move, starting with the preferred leader.
    pub(crate) replica_node_ids: Vec<u64>,
    /// Nodes that had a replica when the plan was made. The cluster rejects the plan if the partition's
    /// replicas have changed since.
    pub(crate) previous_node_ids: Vec<u64>,
    #[serde(default)]
    pub(crate) size_bytes: u64,
}

/// A partition that cannot be moved at the moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StuckView {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    /// Human-readable cause and remedy.
    pub(crate) reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    /// Planned moves, sorted by topic and partition.
    pub(crate) moves: Vec<MoveView>,
    /// New replication factors by topic id. Other topics keep theirs.
    #[serde(default)]
    pub(crate) replication_factors: BTreeMap<String, u32>,
    /// Requested moves that are not possible at the moment.
    #[serde(default)]
    pub(crate) stuck: Vec<StuckView>,
    /// Number of replicas to copy to other nodes.
    #[serde(default)]
    pub(crate) replicas_moved: u32,
    #[serde(default)]
    pub(crate) leaders_moved: u32,
    /// Approximate number of bytes to copy.
    #[serde(default)]
    pub(crate) bytes_moved: u64,
    /// Metadata version that the plan is based on.
    #[serde(default)]
    pub(crate) metadata_version: u64,
    /// Number of further moves that are needed to reach the goal. They require another plan.
    #[serde(default)]
    pub(crate) more: u32,
}

impl From<v1::StuckPartition> for StuckView {
    fn from(stuck: v1::StuckPartition) -> Self {
        Self { topic: stuck.topic, partition: stuck.partition, reason: stuck.reason }
    }
}

impl StuckView {
    pub(crate) fn name(&self) -> String {
        PartitionName { topic: self.topic.clone(), partition: self.partition }.to_string()
    }
}

impl From<v1::PlanReassignmentResponse> for Plan {
    fn from(planned: v1::PlanReassignmentResponse) -> Self {
        let plan = planned.plan.unwrap_or_default();
        let moved = |moved: v1::PartitionMove| MoveView {
            topic: moved.topic,
            topic_id: moved.topic_id,
            partition: moved.partition,
            replica_node_ids: moved.replica_node_ids,
            previous_node_ids: moved.previous_node_ids,
            size_bytes: moved.size_bytes,
        };
        Self {
            moves: plan.moves.into_iter().map(moved).collect(),
            replication_factors: plan.replication_factors.into_iter().collect(),
            stuck: planned.stuck.into_iter().map(StuckView::from).collect(),
            replicas_moved: planned.replicas_moved,
            leaders_moved: planned.leaders_moved,
            bytes_moved: planned.bytes_moved,
            metadata_version: planned.metadata_version,
            more: planned.more,
        }
    }
}

impl From<&Plan> for v1::ReassignmentPlan {
    fn from(plan: &Plan) -> Self {
        let moved = |moved: &MoveView| v1::PartitionMove {
            topic: moved.topic.clone(),
            topic_id: moved.topic_id.clone(),
            partition: moved.partition,
            replica_node_ids: moved.replica_node_ids.clone(),
            previous_node_ids: moved.previous_node_ids.clone(),
            size_bytes: moved.size_bytes,
        };
        Self {
            moves: plan.moves.iter().map(moved).collect(),
            replication_factors: plan.replication_factors.clone().into_iter().collect(),
        }
    }
}

impl MoveView {
    pub(crate) fn name(&self) -> String {
        PartitionName { topic: self.topic.clone(), partition: self.partition }.to_string()
    }

    /// Describes which replicas are added and removed, and the preferred leader if it changes.
    fn effect(&self) -> String {
        let missing = |from: &[u64], to: &[u64]| -> Vec<u64> {
            to.iter().filter(|node| !from.contains(node)).copied().collect()
        };
        let comes = missing(&self.previous_node_ids, &self.replica_node_ids);
        let goes = missing(&self.replica_node_ids, &self.previous_node_ids);
        let mut effects = Vec::new();
        if !comes.is_empty() {
            effects.push(format!("copy to {}", ids(&comes)));
        }
        if !goes.is_empty() {
            effects.push(format!("leave {}", ids(&goes)));
        }
        let leader = self.replica_node_ids.first();
        if let Some(leader) = leader.filter(|_| leader != self.previous_node_ids.first()) {
            effects.push(format!("{leader} leads"));
        }
        effects.join(", ")
    }
}

impl Plan {
    pub(crate) fn moves_partition(&self, topic: &str, partition: u32) -> bool {
        self.moves.iter().any(|moved| moved.partition == partition && moved.topic == topic)
    }

    /// Returns a note that another plan is needed, or `None` if this plan reaches the goal.
    pub(crate) fn remaining_moves(&self) -> Option<String> {
        let count = counted(self.more.into(), "more move");
        (self.more > 0).then(|| format!("another plan is needed after this one, for {count}"))
    }

    pub(crate) fn render(&self, screen: &Screen) -> String {
        let mut text = String::new();
        if !self.moves.is_empty() {
            let mut table = Table::new(&["PARTITION", "REPLICAS", "PLANNED", "SIZE", "EFFECT"])
                .optional(&["SIZE", "EFFECT"]);
            for moved in &self.moves {
                let size = if moved.size_bytes > 0 { bytes(moved.size_bytes) } else { String::new() };
                table.row(vec![
                    moved.name(),
                    ids(&moved.previous_node_ids),
                    ids(&moved.replica_node_ids),
                    size,
                    moved.effect(),
                ]);
            }
            text.push_str(&table.render_on(screen));
            let (replicas, leaders) = (self.replicas_moved, self.leaders_moved);
            text.push_str(&format!(
                "\n{}: {} to copy (about {}), {}\n",
                counted(self.moves.len() as u64, "partition"),
                counted(replicas.into(), "replica"),
                bytes(self.bytes_moved),
                counted(leaders.into(), "leader change"),
            ));
        }
        if let Some(rest) = self.remaining_moves() {
            text.push_str(&screen.paint(&rest, Some(Tone::Notice)));
            text.push('\n');
        }
        for (topic, factor) in &self.replication_factors {
            let name =
                self.moves.iter().find(|moved| moved.topic_id == *topic).map_or(topic, |moved| &moved.topic);
            text.push_str(&format!("topic {name} gets replication factor {factor}\n"));
        }
        for stuck in &self.stuck {
            let line = screen.wrap(&format!("{} stays: {}", stuck.name(), stuck.reason), 0);
            text.push_str(&screen.paint(line.trim_end(), Some(Tone::Notice)));
            text.push('\n');
        }
        text
    }
}
