//! Target replicas of a partition. The actual members of its Raft group are known only to the partition
//! leader.
//!
//! ```text
//! reassign: replicas = target, before = replicas after the last completed change,
//!           leaving = all other nodes assigned since then
//!           (the leader adds learners, then changes the membership)
//! cancel:   replicas = before, leaving = all other nodes assigned since then
//! done:     before and leaving are cleared, and the nodes that left may delete their data
//! ```
//!
//! Invariant: `replicas` and `leaving` are disjoint. Every node in `before` is in one of them.
//!
//! Every node that may hold data or be a member of the group is in `replicas` or `leaving`. Only the leader's report
//! that the change is complete removes it from both.

use std::sync::Arc;

use highwater_types::{Incarnation, NodeId, TimestampMs};

use crate::cluster::MetadataVersion;
use crate::partition_move::MoveReason;

/// Initialization phase of a partition's Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PartitionPhase {
    /// No replica has data yet, so the group may be initialized.
    Creating,
    /// The group has elected a leader at least once.
    Ready,
}

/// A change to a partition's replicas that the partition's Raft group has not completed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// Replicas after the last completed change. Restored if the reassignment is cancelled.
    pub before: Arc<[NodeId]>,
    /// Nodes that are no longer assigned to the partition, but might still hold its data or be members of its
    /// Raft group. Ordered by id.
    pub leaving: Arc<[NodeId]>,
    /// Metadata version in which the current replicas were set. When the leader reports that the reassignment
    /// is complete, the report includes this version. Otherwise, a late report about an earlier reassignment to
    /// the same replicas would complete the current one. A node would then delete its data while it is still a
    /// member.
    pub since: MetadataVersion,
    /// Time at which the current replicas were requested, by the proposer's clock.
    pub started_at: TimestampMs,
    /// Why the cluster has started this change. `None` if an operator has.
    pub reason: Option<MoveReason>,
}

/// Metadata record of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRecord {
    /// Target replicas, preferred leader first. Never empty, no duplicates.
    pub replicas: Arc<[NodeId]>,
    /// Initialization phase of the Raft group.
    pub phase: PartitionPhase,
    /// Initial members of the Raft group. Each node has the incarnation that it had when the partition was created, even
    /// if it has since registered with a new one. All replicas must start with the same members. Otherwise, they would
    /// form different groups.
    ///
    /// `None` once a move of the partition is complete. Until then, no node removes its log, so a member without a log has
    /// never voted and may still initialize its replica (R16).
    pub initial: Option<Arc<[(NodeId, Incarnation)]>>,
    /// Replica change in progress, if any.
    pub reassignment: Option<Arc<Reassignment>>,
    /// Whether an operator has chosen the replicas or the preferred leader. The balancer then leaves the partition alone.
    pub is_pinned: bool,
}

impl PartitionRecord {
    /// Returns the nodes that the partition is no longer assigned to, but that may still hold its data or be
    /// members of its Raft group.
    pub fn leaving(&self) -> &[NodeId] {
        self.reassignment.as_ref().map_or(&[], |moving| &moving.leaving)
    }

    /// Returns whether the partition is neither being created nor being moved.
    pub fn is_at_rest(&self) -> bool {
        self.phase == PartitionPhase::Ready && self.reassignment.is_none()
    }

    /// Returns the nodes that might hold data for the partition: first the replicas, then the leaving nodes.
    pub fn holders(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().chain(self.leaving()).copied()
    }

    /// Returns whether more than one node might hold data for the partition.
    pub fn is_replicated(&self) -> bool {
        self.holders().count() > 1
    }

    /// Returns true if the node might hold data for the partition. Otherwise, the node may delete the
    /// partition's data, but only after confirming that its metadata image is up to date. After a restart, a
    /// node first sees older images, which might not contain its latest assignments.
    pub fn is_held_by(&self, node: NodeId) -> bool {
        self.holders().any(|holder| holder == node)
    }

    /// Call this after changing the replicas.
    pub(crate) fn assert_invariants(&self) {
        let Some(moving) = &self.reassignment else { return };
        assert!(
            !moving.leaving.iter().any(|node| self.replicas.contains(node)),
            "a replica is leaving: {self:?}"
        );
        assert!(
            moving.before.iter().all(|node| self.is_held_by(*node)),
            "a former replica is forgotten: {self:?}"
        );
    }
}
