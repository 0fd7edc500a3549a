//! Responses to members that use the classic protocol.

use bytes::Bytes;

use crate::ids::{Epoch, InstanceId, MemberId};

/// Response to a join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClassicJoinAnswer {
    /// The coordinator has reserved a member id for the client, but the client has not joined yet. It must send
    /// the request again with this id (`MEMBER_ID_REQUIRED`).
    IdIssued,
    /// Other members still have to join. The coordinator wakes the member when the join phase ends. The member
    /// must then repeat the request with this generation as
    /// [`ClassicJoin::pending_since`](super::ClassicJoin::pending_since). It can also repeat the request
    /// earlier to keep its session alive.
    Pending(Epoch),
    /// The member is in the group.
    Joined(JoinedGeneration),
}

/// The generation that a member has joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedGeneration {
    /// Generation number.
    pub generation: Epoch,
    /// Protocol type of the group.
    pub protocol_type: String,
    /// Protocol that the leader uses.
    pub protocol: String,
    /// Member that computes the assignments, or `None` if the coordinator computes them.
    pub leader: Option<MemberId>,
    /// Whether the leader must keep the current assignments.
    pub skip_assignment: bool,
    /// All members. Empty unless this member is the leader.
    pub members: Vec<JoinedMember>,
}

/// A member, as described to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    /// Member id.
    pub member: MemberId,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// The member's metadata for the group's protocol.
    pub metadata: Bytes,
}

/// Response to a request for an assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncAnswer {
    /// The leader has not sent the assignments yet. The coordinator wakes the member when they are available,
    /// and the member must then repeat the request. It can also repeat the request earlier to keep its session
    /// alive.
    Pending,
    /// The assignment is known.
    Synced(SyncedGeneration),
}

/// A member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncedGeneration {
    /// Protocol type of the group.
    pub protocol_type: String,
    /// Protocol that the assignment is for.
    pub protocol: String,
    /// Assignment computed by the leader. Empty if the leader has assigned nothing to this member.
    pub assignment: Bytes,
}
