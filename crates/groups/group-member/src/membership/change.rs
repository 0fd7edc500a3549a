//! Types exchanged between a [`Membership`](super::Membership) and its caller, which sends the requests and
//! processes the partitions.

use crate::{Epoch, PartitionSet, Revision, Uptime};

/// Identifier of a request. The caller passes this identifier back with the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Sent {
    /// Value of [`Membership::life`](super::Membership::life) when the request was sent.
    pub life: u32,
    /// Sequence number among all requests from this member.
    pub number: u32,
    /// Send time, from which the member's timeouts are measured.
    pub at: Uptime,
}

/// A request to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberRequest {
    /// Identifier to pass back with the response.
    pub sent: Sent,
    /// Content of the request.
    pub ask: Ask,
}

/// Content of a member's request.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Ask {
    /// Join the group.
    Join,
    /// Report that the member is alive. For the fields, see `HeartbeatRequest` in the API.
    Heartbeat {
        /// Epoch in the last response received.
        epoch: Epoch,
        /// Revision in the last response received.
        seen: Revision,
        /// Partitions owned by the member. Sent only if the coordinator might believe that the member owns more
        /// partitions than these.
        owned: Option<PartitionSet>,
    },
}

/// The changes to a member's assignment. The three sets are disjoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use]
pub struct Change {
    /// Partitions to start processing.
    pub assigned: PartitionSet,
    /// Partitions to stop processing and then report as [released](super::Membership::released).
    pub revoked: PartitionSet,
    /// Partitions that might already belong to other members. Stop processing them immediately. Do not commit
    /// their offsets or report them as released.
    pub lost: PartitionSet,
}

impl Change {
    /// Returns whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        self.assigned.is_empty() && self.revoked.is_empty() && self.lost.is_empty()
    }
}

/// Next step for a member after a rejected request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// Do nothing: a newer request has been sent in the meantime.
    Outdated,
    /// Retry with the group's current coordinator. The member's timeouts keep running.
    Again,
    /// Rejoin: the member is no longer in the group.
    JoinAs {
        /// Whether the member needs a new id.
        is_new_id: bool,
        /// Partitions that the member has just lost. Stop processing them immediately.
        lost: PartitionSet,
    },
    /// Wait: another process is using the instance id. The member can join once this process has left or its
    /// session has expired.
    PlaceTaken,
    /// Do not retry: the request can never succeed.
    Fatal,
}
