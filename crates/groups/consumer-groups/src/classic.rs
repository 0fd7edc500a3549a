//! Kafka's classic group protocol (JoinGroup, SyncGroup, Heartbeat, LeaveGroup). One member, the leader,
//! assigns the partitions or other resources, and the coordinator forwards the assignments to the members.
//!
//! ```text
//!            a member joins, leaves or times out          all members have rejoined
//!  Stable ───────────────────────────────────────▶ Joining ─────────────────────────▶ Syncing ─▶ Stable
//!                                                     ▲   next generation is logged      │ the leader's
//!                                                     └──────────────────────────────────┘ assignments are
//!                                                          a member joins or leaves        logged
//! ```
//!
//! The group epoch serves as the generation number. Only the latest generation is replicated, not the join
//! phase. A new coordinator therefore restarts the join phase, and the members join again.

mod answer;
mod consumer_protocol;
mod request;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::ids::MemberId;

pub use answer::{ClassicJoinAnswer, JoinedGeneration, JoinedMember, SyncAnswer, SyncedGeneration};
pub use consumer_protocol::{
    assigned_partitions, encode_assignment, encode_subscription, has_user_data, owned_partitions,
    subscribed_topics,
};
pub use request::{ClassicHeartbeat, ClassicJoin, ClassicLeave, ClassicSync, LeavingMember};

/// Protocol type of consumers. Other clients, such as Kafka Connect, have their own types.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// A protocol that a member supports, such as an assignment strategy.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ClassicProtocol {
    /// Protocol name.
    pub name: String,
    /// Data for the leader, such as the member's subscription. Its format depends on the protocol.
    pub metadata: Bytes,
}

impl ClassicProtocol {
    /// Returns the size that counts toward [`highwater_types::limits::CLASSIC_GROUP_BYTES_MAX`].
    pub(crate) fn bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        self.name.len() + self.metadata.len() + OVERHEAD
    }
}

/// Member properties that exist only in the classic protocol. Clones share the same protocol list.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ClassicMember {
    /// Session timeout, chosen by the member. The member is removed if it sends no request for this long.
    pub session_timeout: Duration,
    /// Supported protocols, in order of preference.
    pub protocols: Arc<[ClassicProtocol]>,
}

impl ClassicMember {
    /// Returns the member's metadata for a protocol. The result is empty if the member does not support the
    /// protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|supported| supported.name == protocol);
        found.map(|supported| supported.metadata.clone()).unwrap_or_default()
    }

    /// Returns the size of the member's protocols.
    pub(crate) fn bytes(&self) -> usize {
        self.protocols.iter().map(ClassicProtocol::bytes).sum()
    }
}

/// Properties of a classic group that can change with each generation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Generation {
    /// Protocol type of all members, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// Protocol that the leader uses. All members support it.
    pub protocol: String,
    /// Member that computes the assignments.
    pub leader: MemberId,
    /// Number of members at the start of the generation. Once a member has left, the group needs a new
    /// generation.
    pub size: u32,
}
