//! Error types for proposals, groups and peer requests.

use highwater_storage::{LogError, ReserveError, StoreError};
use highwater_types::{Incarnation, NodeId, RaftGroupId};

/// An error from a proposal or a group operation. Nothing was written unless noted otherwise.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ConsensusError {
    /// This node is not the group's leader.
    #[error("this node does not lead the Raft group{}", leader.map(|leader| format!("; node {leader} does")).unwrap_or_default())]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// This node lost its leadership after appending the entry. The next leader either commits or truncates
    /// the entry.
    #[error(
        "this node lost the leadership before the entry was committed; the entry may or may not take effect"
    )]
    Discarded,
    /// An earlier batch or ordered command was not appended, so this one was rejected too.
    #[error("it was not appended, because an earlier proposal was refused")]
    PredecessorRejected,
    /// The group's data is corrupt. Reads of intact data still work, but writes are rejected.
    #[error("the group is quarantined: {reason}")]
    Quarantined {
        /// Description of the corruption.
        reason: String,
    },
    /// The group is not running on this node.
    #[error("group {group} does not run on this node")]
    Unknown {
        /// The group's id.
        group: RaftGroupId,
    },
    /// The group was stopped. In-flight proposals may or may not take effect.
    #[error("the group was stopped")]
    Stopped,
    /// The group's storage or Raft core failed. In-flight proposals may or may not take effect.
    #[error("the group failed: {reason}")]
    Failed {
        /// The underlying error.
        reason: String,
    },
    /// No leader was elected before the deadline.
    #[error("group {group} has no leader after {waited_ms} ms")]
    NoLeader {
        /// The group's id.
        group: RaftGroupId,
        /// Time waited, in milliseconds.
        waited_ms: u128,
    },
    /// An operation on the group's log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An operation on the store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl ConsensusError {
    /// Returns whether a full disk caused the error. If so, a retry may succeed later.
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Log(error) => error.is_no_space(),
            Self::Store(error) => error.is_no_space(),
            _ => false,
        }
    }

    /// Returns whether corrupt data caused the error. If so, retries fail until the data is repaired.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Quarantined { .. } | Self::Store(StoreError::Quarantined(_)) => true,
            Self::Log(error) => error.is_damage(),
            _ => false,
        }
    }
}

/// The reason a peer's request was rejected. No part of the request was applied.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RefusedRequest {
    /// The replica is not running or has failed.
    #[error(transparent)]
    RaftGroup(#[from] ConsensusError),
    /// Not enough disk space for the entries (R3). A retry may succeed later.
    #[error(transparent)]
    NoRoom(#[from] ReserveError),
    /// The request is for a different incarnation of the replica, for example the one from before its disk was
    /// wiped.
    #[error("the request is for incarnation {wanted} of this replica, which now has incarnation {here}")]
    OtherIncarnation {
        /// The incarnation that the request was addressed to.
        wanted: Incarnation,
        /// The replica's current incarnation.
        here: Incarnation,
    },
    /// The replica may have lost acknowledged entries. It must not act as a member until it has a vote floor or
    /// a leader has added it again (R20).
    #[error(
        "the replica may have lost entries in a power loss; it takes part again after a leader has added it as a new member"
    )]
    InDoubt,
    /// The leader must send the snapshot again.
    #[error("the replica does not have the compacted records before the snapshot yet: {reason}")]
    HistoryMissing {
        /// The progress of the copy, or what hinders it.
        reason: String,
    },
    /// The request is internally inconsistent or contradicts the log. Either the sender is faulty or the
    /// bytes are corrupt.
    #[error("the request is malformed: {reason}")]
    Malformed {
        /// Description of the problem.
        reason: String,
    },
}
