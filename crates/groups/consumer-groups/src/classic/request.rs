//! The requests that members send in the classic protocol.

use std::time::Duration;

use bytes::Bytes;

use super::ClassicProtocol;
use crate::ids::{Epoch, GroupName, InstanceId, MemberId};

/// A request to join a group, or to rejoin it during a rebalance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicJoin {
    /// Group to join. Created when its first member joins.
    pub group: GroupName,
    /// Member id. If the client has none yet, this is the id that it will get.
    pub member: MemberId,
    /// Whether the client has no member id yet.
    pub is_new: bool,
    /// Whether a client without a member id must first receive one and then join with it (JoinGroup version 4
    /// and later). In earlier versions, the client joins with its first request. If the response to this
    /// request is lost, an unused member remains in the group.
    pub needs_id_first: bool,
    /// Whether the client understands a response that tells the leader to keep the current assignments
    /// (JoinGroup version 9 and later). A static member can receive this response when it rejoins as the
    /// leader.
    pub can_skip_assignment: bool,
    /// Generation from an earlier [`ClassicJoinAnswer::Pending`](super::ClassicJoinAnswer) response to this
    /// request, or `None` if there was none.
    pub pending_since: Option<Epoch>,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// Client name, chosen by the client itself. Truncated to
    /// [`highwater_types::limits::MEMBER_TEXT_BYTES_MAX`] bytes.
    pub client_id: String,
    /// Host from which the client connects. Truncated to [`highwater_types::limits::MEMBER_TEXT_BYTES_MAX`]
    /// bytes.
    pub client_host: String,
    /// Session timeout. The member is removed if it sends no request for this long.
    pub session_timeout: Duration,
    /// Time limit for rejoining during a rebalance. `None` means the session timeout.
    pub rebalance_timeout: Option<Duration>,
    /// Protocol type, such as `consumer`. The same for all members.
    pub protocol_type: String,
    /// Supported protocols, in order of preference.
    pub protocols: Vec<ClassicProtocol>,
}

/// A request for the member's assignment. The leader's request also contains the assignments of all members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSync {
    /// Group name.
    pub group: GroupName,
    /// Member id.
    pub member: MemberId,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// Generation that the member has joined.
    pub generation: Epoch,
    /// Protocol type, if the client sends it.
    pub protocol_type: Option<String>,
    /// Protocol that the assignments are for, if the client sends it.
    pub protocol: Option<String>,
    /// Assignments of all members, if the leader sends this request.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// A heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicHeartbeat {
    /// Group name.
    pub group: GroupName,
    /// Member id.
    pub member: MemberId,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// Generation that the member has joined.
    pub generation: Epoch,
}

/// A member to remove from a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeavingMember {
    /// The member with this id. If an instance id is given, it must belong to the same member.
    Member(MemberId, Option<InstanceId>),
    /// The static member with this instance id. Used by administrators, who do not know the member id.
    Instance(InstanceId),
}

/// A request to remove members from a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicLeave {
    /// Group name.
    pub group: GroupName,
    /// Members to remove.
    pub members: Vec<LeavingMember>,
}
