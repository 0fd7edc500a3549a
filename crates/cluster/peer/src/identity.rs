//! Identity of a node, as presented to its peers.

use std::sync::Arc;

use highwater_consensus::{Member, NodeProcess};
use highwater_types::{ClusterId, Incarnation, NodeId, ProcessEpoch};

use crate::admission::Admission;
use crate::limits::PeerLimits;

/// Identity of a node. The two ends of a connection exchange identities before the first request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The node's id within the cluster.
    pub node: NodeId,
    /// Incarnation of the node's data directory.
    pub incarnation: Incarnation,
    /// Epoch of the node's current process.
    pub process: ProcessEpoch,
    /// The last LSN that this process found in its journal. `None` if the node is read-only.
    pub recovered_lsn: Option<u64>,
}

impl PeerIdentity {
    /// Returns the node and its process epoch, which identify the sender of a request.
    pub fn node_process(&self) -> NodeProcess {
        NodeProcess { node: self.node, epoch: self.process }
    }

    /// Returns the node and its incarnation, which identify a member of a Raft group.
    pub fn member(&self) -> Member {
        Member { node: self.node, incarnation: self.incarnation }
    }
}

/// Options for connecting to peers and accepting their connections.
#[derive(Clone)]
pub struct PeerOptions {
    /// Identity of this node.
    pub identity: PeerIdentity,
    /// Admission rules for peers.
    pub admission: Arc<dyn Admission>,
    /// Connection limits.
    pub limits: PeerLimits,
}
