//! A change to one partition's replicas, as proposed by planners and carried in commands.

use highwater_types::{NodeId, PartitionId};

/// A change to the replicas of a partition. A move that only reorders the replicas changes nothing but the
/// preferred leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMove {
    /// Partition to move.
    pub partition: PartitionId,
    /// New replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Replicas observed by the planner. The move is rejected if they have changed since.
    pub replicas_before: Vec<NodeId>,
}

/// Why the cluster moves a replica by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    /// An operator is draining its node.
    Drain,
    /// Its node has not answered for a long time.
    DeadNode,
    /// A topic has fewer replicas than the default, only because the cluster was smaller.
    Growth,
    /// The disk of its node is full or nearly full.
    FullDisk,
    /// It shares a rack with another replica of its partition.
    Racks,
    /// Its node has more replicas than others.
    ReplicaCount,
    /// Its node is the preferred leader of more partitions than others. Only the order of the replicas changes.
    LeaderCount,
}
