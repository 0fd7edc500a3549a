//! What the balancer knows about the cluster besides its metadata.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_types::{NodeId, PartitionId, TimestampMs};

/// The state of nodes and partitions at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observations {
    /// Time of the observations.
    pub now: TimestampMs,
    /// The condition of each node.
    pub nodes: BTreeMap<NodeId, NodeCondition>,
    /// The condition of each partition that has a leader.
    pub partitions: BTreeMap<PartitionId, PartitionCondition>,
}

/// Whether a node answers, and for how long this has been so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeCondition {
    /// The node answers.
    Answers {
        /// Time since it became reachable.
        since: Duration,
        /// Its disk.
        disk: DiskUse,
    },
    /// The node does not answer.
    Silent {
        /// Time since it was last reachable.
        since: Duration,
    },
}

/// How full a node's disk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUse {
    /// Size of the file system. 0 if it is unknown.
    pub total_bytes: u64,
    /// Space that is not available to the node, whoever uses it.
    pub used_bytes: u64,
    /// Whether the node rejects records.
    pub is_full: bool,
}

impl DiskUse {
    /// Returns whether at least this share of the disk is used. A disk of unknown size reaches none.
    pub fn reaches(&self, percent: u64) -> bool {
        self.total_bytes > 0
            && u128::from(self.used_bytes) * 100 >= u128::from(self.total_bytes) * u128::from(percent)
    }
}

/// A partition as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionCondition {
    /// Size of one replica.
    pub size_bytes: u64,
    /// Nodes whose replicas are not in sync.
    pub out_of_sync: Vec<NodeId>,
}
