//! Defines the trait that connects a replica to its peers. With different implementations, the same consensus
//! code runs over sockets, within one process, or over a simulated network.

use std::time::Duration;

use async_trait::async_trait;
use highwater_types::{NodeId, RaftGroupId};

use crate::liveness::{Ping, Pong};
use crate::message::{Member, PeerReply, PeerRequest};

/// Carries requests between the replicas of a group. A transport may lose, delay, duplicate or reorder
/// requests, but must never modify them.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Sends `request` to the replica of `group` on `to` and returns the response. Always returns by the
    /// deadline.
    ///
    /// The receiver rejects the request if its own incarnation differs from the one in `to`. Cancel-safe: if
    /// the call is dropped, the receiver may or may not handle the request.
    ///
    /// # Errors
    /// Returns a [`TransportError`] if there is no response or the request is refused.
    /// [`TransportError::Unreachable`] and [`TransportError::Refused`] mean that the request had no effect.
    /// After any other error, the receiver may or may not have handled it.
    async fn call(
        &self,
        to: Member,
        group: RaftGroupId,
        request: PeerRequest,
        deadline: Duration,
    ) -> Result<PeerReply, TransportError>;

    /// Pings a node and asks for its promise of support. Pings must not queue behind other traffic. Always
    /// returns by the deadline. Cancel-safe.
    ///
    /// # Errors
    /// Returns a [`TransportError`] if there is no response.
    async fn ping(&self, to: NodeId, ping: Ping, deadline: Duration) -> Result<Pong, TransportError>;
}

/// The reason a request failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TransportError {
    /// There is no connection, so the request was not sent. An immediate retry will not help.
    #[error("node {node} is not reachable: {reason}")]
    Unreachable {
        /// The peer's id.
        node: NodeId,
        /// The underlying error.
        reason: String,
    },
    /// No response was received in time.
    #[error("node {node} did not answer within {waited_ms} ms")]
    Timeout {
        /// The peer's id.
        node: NodeId,
        /// Time waited, in milliseconds.
        waited_ms: u128,
    },
    /// The connection broke after the request was sent.
    #[error("the connection to node {node} broke: {reason}")]
    Broken {
        /// The peer's id.
        node: NodeId,
        /// The underlying error.
        reason: String,
    },
    /// The peer rejected the request and applied no part of it, for example because the group is not running on
    /// the peer or its disk is full.
    #[error("node {node} refused the request: {reason}")]
    Refused {
        /// The peer's id.
        node: NodeId,
        /// Reason given by the peer.
        reason: String,
    },
}

/// Transport for a node without peers.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPeers;

#[async_trait]
impl Transport for NoPeers {
    async fn call(
        &self,
        to: Member,
        _group: RaftGroupId,
        _request: PeerRequest,
        _deadline: Duration,
    ) -> Result<PeerReply, TransportError> {
        Err(no_peers(to.node))
    }

    async fn ping(&self, to: NodeId, _ping: Ping, _deadline: Duration) -> Result<Pong, TransportError> {
        Err(no_peers(to))
    }
}

fn no_peers(node: NodeId) -> TransportError {
    TransportError::Unreachable { node, reason: "this node runs without peers".to_owned() }
}
