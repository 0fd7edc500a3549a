//! The requests that nodes send to each other, and the replies.

use highwater_consensus::{PeerReply, PeerRequest, Ping, Pong};
use highwater_types::{Incarnation, RaftGroupId};

/// A request to another node.
#[derive(Debug)]
pub(crate) enum Request {
    /// A request to the receiver's replica of a Raft group.
    Replica {
        /// Incarnation of the replica that the request is addressed to.
        to: Incarnation,
        group: RaftGroupId,
        request: PeerRequest,
    },
    /// Asks for a promise of support: for a short time, the receiver neither votes against the sender nor
    /// campaigns in any group that the sender leads.
    Ping(Ping),
}

/// Reply to a [`Request`], with the matching variant.
#[derive(Debug)]
pub(crate) enum Reply {
    Replica(PeerReply),
    Pong(Pong),
}
