//! Admission control for connections between nodes.

use highwater_types::{ClusterId, Incarnation, NodeId};

use crate::error::RefusalCode;
use crate::identity::PeerIdentity;

/// Decides which nodes are admitted as peers. Both ends of a connection check this during the handshake. The
/// accepting end checks it again every second while the connection is open.
pub trait Admission: Send + Sync + 'static {
    /// Checks whether `peer`, a node of this cluster, is allowed to connect.
    ///
    /// # Errors
    /// Returns the reason if `peer` is not allowed to connect. The accepting end sends this reason to the peer.
    fn check(&self, peer: &PeerIdentity) -> Result<(), NotAdmitted>;

    /// Checks whether `peer`, a node with a different cluster id, was left behind by this cluster. This happens
    /// when the cluster loses its majority and continues under a new id. A node that was left behind still has
    /// the old id.
    ///
    /// # Errors
    /// Returns [`NotAdmitted::LeftBehind`] if the peer was left behind. The accepting end sends this reason to
    /// the peer.
    fn check_stranger(&self, _peer: &PeerIdentity) -> Result<(), NotAdmitted> {
        Ok(())
    }

    /// Called when a peer rejects a connection from this node.
    fn refused(&self, _code: RefusalCode, _reason: &str) {}
}

/// Reason why a node is not admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotAdmitted {
    /// The incarnation of the node's data does not match the cluster metadata.
    #[error(
        "the data of node {node} has incarnation {found}, but the cluster knows incarnation {known}: another \
         directory replaced this one, and it cannot come back"
    )]
    StaleIncarnation {
        /// The rejected node.
        node: NodeId,
        /// Incarnation recorded in the cluster metadata.
        known: Incarnation,
        /// Incarnation of the node's data.
        found: Incarnation,
    },
    /// The node has less than it had made durable.
    #[error(
        "node {node} runs on an old copy of its data directory, or its disk has lost synced writes: its \
         journal lacks at least {commits} commits"
    )]
    OldCopy {
        /// The rejected node.
        node: NodeId,
        /// Number of commit batches that are known to be missing.
        commits: u64,
    },
    /// The node was removed from the cluster.
    #[error(
        "node {node} was removed from the cluster, and its data directory cannot come back; start it with an \
         empty directory to join again"
    )]
    Removed {
        /// The removed node.
        node: NodeId,
    },
    /// The node has a valid certificate, but has not joined the cluster since the certificate was issued.
    #[error("node {node} is not in the cluster, or its certificate is from before its removal")]
    NoMember {
        /// The rejected node.
        node: NodeId,
    },
    /// The cluster lost its majority and continued under a new id, without the node.
    #[error(
        "cluster {was} lost its majority and continued as {cluster} without node {node}, whose data is \
         outdated. Keep a copy if you may need the data. Then empty its data directory and start the node \
         again to join"
    )]
    LeftBehind {
        /// The node that was left behind.
        node: NodeId,
        /// The cluster's previous id, which the node still has.
        was: ClusterId,
        /// New id of the cluster.
        cluster: ClusterId,
    },
}

impl NotAdmitted {
    pub(crate) fn code(self) -> RefusalCode {
        match self {
            Self::StaleIncarnation { .. } => RefusalCode::StaleIncarnation,
            Self::OldCopy { .. } => RefusalCode::OldCopy,
            Self::Removed { .. } => RefusalCode::Removed,
            Self::NoMember { .. } => RefusalCode::NoMember,
            Self::LeftBehind { .. } => RefusalCode::LeftBehind,
        }
    }
}

/// Admits every node of the cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct AdmitAll;

impl Admission for AdmitAll {
    fn check(&self, _peer: &PeerIdentity) -> Result<(), NotAdmitted> {
        Ok(())
    }
}
