//! Pending calls and their outcomes.

use std::sync::Arc;

use highwater_consensus::TransportError;
use highwater_types::NodeId;
use tokio::sync::oneshot;

use super::link::Link;
use crate::frame::Correlation;
use crate::request::Reply;

/// Outcome of a call.
pub(super) enum CallOutcome {
    Answered(Reply),
    /// The peer rejected the request without applying any part of it. Contains the reason.
    Refused(String),
    /// The request was not sent. Contains the reason.
    NotSent(String),
    /// The connection broke or the reply could not be decoded. Contains the reason.
    Broke(String),
}

impl CallOutcome {
    /// Returns the outcome of a call whose connection task was dropped because the runtime is shutting down.
    /// Such a call never gets a reply.
    pub(super) fn gone() -> Self {
        Self::Broke("the connection is gone".to_owned())
    }

    pub(super) fn into_result(self, node: NodeId) -> Result<Reply, TransportError> {
        match self {
            Self::Answered(reply) => Ok(reply),
            Self::Refused(reason) => Err(TransportError::Refused { node, reason }),
            Self::NotSent(reason) => Err(TransportError::Unreachable { node, reason }),
            Self::Broke(reason) => Err(TransportError::Broken { node, reason }),
        }
    }
}

/// A call waiting for its reply. If the call is dropped, its queued frames are skipped.
pub(super) struct PendingCall<'a> {
    pub(super) link: &'a Link,
    pub(super) correlation: Correlation,
    pub(super) outcome: oneshot::Receiver<CallOutcome>,
    /// When this value is dropped, the call's queued frames are skipped.
    pub(super) interest: Arc<()>,
    /// Whether the peer still expects chunks of the request.
    pub(super) is_unfinished: bool,
}

impl PendingCall<'_> {
    pub(super) async fn outcome(&mut self) -> CallOutcome {
        (&mut self.outcome).await.unwrap_or_else(|_| CallOutcome::gone())
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.link.forget(self.correlation, self.is_unfinished);
    }
}
