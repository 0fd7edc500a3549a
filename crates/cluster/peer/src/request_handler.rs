//! Trait for handling requests from peers, implemented by [`RaftHost`].

use async_trait::async_trait;
use highwater_consensus::{PeerReply, PeerRequest, Ping, Pong, RaftHost, RefusedRequest};
use highwater_types::{Incarnation, RaftGroupId};

use crate::identity::PeerIdentity;

/// Handles requests from peers.
#[async_trait]
pub trait RequestHandler: Send + Sync + 'static {
    /// Handles a request that the peer `from` sent to this node's replica of `group`. `to` is the incarnation
    /// of the replica that the request is addressed to.
    ///
    /// Must be cancel-safe: the future is dropped when the sender's deadline passes or the connection closes.
    ///
    /// # Errors
    /// Returns an error if the request was rejected. No part of a rejected request is applied.
    async fn receive(
        &self,
        from: &PeerIdentity,
        to: Incarnation,
        group: RaftGroupId,
        request: PeerRequest,
    ) -> Result<PeerReply, RefusedRequest>;

    /// Responds to a ping without blocking.
    ///
    /// # Errors
    /// Returns an error if the ping was rejected, for example because a newer process of the same node has
    /// replaced the sender.
    fn receive_ping(&self, from: &PeerIdentity, ping: Ping) -> Result<Pong, RefusedRequest>;
}

#[async_trait]
impl RequestHandler for RaftHost {
    async fn receive(
        &self,
        from: &PeerIdentity,
        to: Incarnation,
        group: RaftGroupId,
        request: PeerRequest,
    ) -> Result<PeerReply, RefusedRequest> {
        Self::receive(self, from.node_process(), to, group, request).await
    }

    fn receive_ping(&self, from: &PeerIdentity, ping: Ping) -> Result<Pong, RefusedRequest> {
        Self::receive_ping(self, from.node, ping)
    }
}
