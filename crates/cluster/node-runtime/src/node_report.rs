//! Status reports of nodes and their replicas. Nodes also send these plain data types to each other.

use std::time::Duration;

use highwater_types::{NodeId, Offset, PartitionId, disk_report};

use crate::node_fault::NodeFault;

/// Status report of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeReport {
    /// Software version.
    pub version: String,
    /// Time since the node started.
    pub uptime: Duration,
    /// Metadata version applied by the node.
    pub metadata_version: u64,
    /// Size of the file system that contains the data directory, in bytes. 0 if unknown.
    pub disk_total_bytes: u64,
    /// Free space on the file system that contains the data directory, in bytes. It also tells whether
    /// the disk is full: see [`disk_report`].
    pub disk_free_bytes: u64,
    /// Total size of all segments, in bytes.
    pub data_bytes: u64,
    /// Size of the damaged data that the node has given up and still keeps.
    pub set_aside_bytes: u64,
    /// Number of running replicas.
    pub replicas: u32,
    /// Reason why the node is read-only, if it is.
    pub read_only: Option<String>,
    /// State of the node's certificate and connections. `None` for a node without certificates.
    pub tls: Option<TlsReport>,
    /// Some of the users as whom certificates with different subjects have logged in.
    pub shared_users: Vec<SharedUser>,
    /// What only half works on the node.
    pub faults: Vec<NodeFault>,
    /// Partitions led by the node, with their size in bytes.
    pub led: Vec<(PartitionId, u64)>,
    /// Partitions led by the node that are being moved or have out-of-sync replicas, with the state of each
    /// replica.
    pub attention: Vec<(PartitionId, Vec<ReplicaState>)>,
    /// Corrupt replicas on the node, with a description of the corruption.
    pub quarantined: Vec<(PartitionId, String)>,
    /// Replicas whose last start attempt failed with a temporary error, each with that error.
    pub failed: Vec<(PartitionId, String)>,
    /// Replicas that have no log although their partition has had a leader: new ones, and those of a replaced disk.
    pub empty: Vec<PartitionId>,
    /// `None` unless somebody has announced that the node will be stopped.
    pub stop_phase: Option<StopPhase>,
    /// Newest feature level of the node's program, whatever level the node holds. 0 if it is too old to say.
    pub feature_level_newest: u32,
}

/// How far a node is in preparing its stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopPhase {
    /// It waits until the cluster can do without it.
    Waiting,
    /// It can stop at any moment, so no other node relies on it.
    Leaving,
}

/// A user that several subjects are mapped to, because they have the same common name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedUser {
    /// Name of the user.
    pub user: String,
    /// Some of the subjects.
    pub subjects: Vec<String>,
}

/// State of a node's certificate and connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsReport {
    /// Time until the certificate expires.
    pub certificate_valid_for: Duration,
    /// Number of clients and nodes that are connected without TLS.
    pub plain_connections: u32,
}

impl NodeReport {
    /// Returns true if the node accepts records. It rejects them while it is read-only or its disk is full. A
    /// disk of unknown size never counts as full.
    pub fn takes_records(&self) -> bool {
        self.read_only.is_none() && !disk_report::is_full(self.disk_total_bytes, self.disk_free_bytes)
    }
}

/// Role of a replica in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaRole {
    /// Has a vote and counts toward the quorum.
    Voter,
    /// Receives entries but does not vote.
    Learner,
    /// Assigned in the metadata, but not a member of the Raft group yet.
    Missing,
}

/// State of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaState {
    /// Node that hosts the replica.
    pub node: NodeId,
    /// Role in the Raft group, or `None` if the reporting node does not lead the partition.
    pub role: Option<ReplicaRole>,
    /// Whether the replica leads the partition.
    pub is_leader: bool,
    /// Whether the replica is in sync.
    pub is_in_sync: bool,
    /// Whether the replica's node is reachable.
    pub is_reachable: bool,
    /// Number of Raft log entries that the replica lacks, or `None` if it is not following the leader.
    pub lag_entries: Option<u64>,
    /// Estimated size of the missing entries, in bytes.
    pub lag_bytes: Option<u64>,
    /// High watermark of the replica. Known only for the replica on the reporting node.
    pub high_watermark: Option<Offset>,
    /// Time since the replica's node was last heard from.
    pub last_seen: Option<Duration>,
    /// Description of the corruption, including its repair status. Known only for the replica on the
    /// reporting node.
    pub quarantine: Option<String>,
    /// Offset ranges that are unreadable due to corruption. Starts are inclusive, ends exclusive.
    pub quarantined_ranges: Vec<(Offset, Offset)>,
    /// Whether a reassignment is removing this replica.
    pub is_leaving: bool,
}

impl ReplicaState {
    /// Describes why the replica is not in sync.
    pub fn problem(&self) -> String {
        let node = self.node;
        match self.role {
            _ if !self.is_reachable => format!("node {node} cannot be reached"),
            None => format!("nobody knows how far node {node} is"),
            Some(ReplicaRole::Missing) => format!("node {node} has not joined yet"),
            Some(ReplicaRole::Learner | ReplicaRole::Voter) => match self.lag_entries {
                None => format!("the replica on node {node} does not follow"),
                Some(entries) => {
                    let bytes = self.lag_bytes.unwrap_or_default();
                    format!("node {node} is {entries} entries (about {bytes} bytes) behind")
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::limits;

    use super::*;

    #[test]
    fn a_read_only_node_or_a_full_disk_takes_no_records() {
        let fine = NodeReport {
            disk_total_bytes: 10 << 30,
            disk_free_bytes: limits::DISK_RESERVE_BYTES + 1,
            ..NodeReport::default()
        };
        assert!(fine.takes_records());
        let full = NodeReport { disk_free_bytes: limits::DISK_RESERVE_BYTES, ..fine.clone() };
        assert!(!full.takes_records());
        let read_only = NodeReport { read_only: Some("its journal is damaged".to_owned()), ..fine };
        assert!(!read_only.takes_records());
        assert!(NodeReport::default().takes_records(), "an unmeasured disk does not count as full");
    }
}
