//! A partition move in progress.

use highwater_cli::output::{Cell, Table, Tone, bytes};
use highwater_client::v1;
use serde::Serialize;

use super::PartitionName;
use super::ids;
use super::replica::{ReplicaView, total_lag};

/// A partition move, as listed by `reassign status --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ReassignmentView {
    pub(crate) topic: String,
    pub(crate) topic_id: String,
    pub(crate) partition: u32,
    /// Nodes with a replica after the move, starting with the preferred leader.
    pub(crate) replica_node_ids: Vec<u64>,
    /// Nodes with a replica before the move. `reassign cancel` moves the replicas back to them.
    pub(crate) previous_node_ids: Vec<u64>,
    pub(crate) leaving_node_ids: Vec<u64>,
    /// Start time, in milliseconds since 1970.
    pub(crate) started_at_ms: i64,
    pub(crate) leader_node_id: Option<u64>,
    pub(crate) size_bytes: u64,
    pub(crate) waits_for: String,
    pub(crate) replicas: Vec<ReplicaView>,
}

impl From<v1::Reassignment> for ReassignmentView {
    fn from(moved: v1::Reassignment) -> Self {
        Self {
            topic: moved.topic,
            topic_id: moved.topic_id,
            partition: moved.partition,
            replica_node_ids: moved.replica_node_ids,
            previous_node_ids: moved.previous_node_ids,
            leaving_node_ids: moved.leaving_node_ids,
            started_at_ms: moved.started_at_ms,
            leader_node_id: moved.leader_node_id,
            size_bytes: moved.size_bytes,
            waits_for: moved.waits_for,
            replicas: moved.replicas.into_iter().map(ReplicaView::from).collect(),
        }
    }
}

impl ReassignmentView {
    pub(crate) fn name(&self) -> String {
        PartitionName { topic: self.topic.clone(), partition: self.partition }.to_string()
    }

    /// Returns the total lag of the partition's replicas, or an empty string if it is zero or unknown.
    pub(crate) fn behind(&self) -> String {
        total_lag(&self.replicas)
    }
}

pub(crate) fn reassignment_table(moves: &[ReassignmentView]) -> Table {
    let headings = ["PARTITION", "FROM", "TO", "LEADER", "SIZE", "BEHIND", "WAITS FOR"];
    let mut table = Table::new(&headings).optional(&["SIZE", "LEADER", "BEHIND"]);
    for moved in moves {
        let leader = match moved.leader_node_id {
            Some(node) => node.to_string().into(),
            None => Cell::toned("none", Some(Tone::Bad)),
        };
        table.row(vec![
            moved.name().into(),
            ids(&moved.previous_node_ids).into(),
            ids(&moved.replica_node_ids).into(),
            leader,
            bytes(moved.size_bytes).into(),
            moved.behind().into(),
            moved.waits_for.clone().into(),
        ]);
    }
    table
}
