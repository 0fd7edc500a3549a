//! Errors returned by a consumer group's coordinator.

use highwater_consumer_groups::GroupsError;
use highwater_transactions::TransactionError;
use highwater_types::NodeId;

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CoordinatorError {
    /// This node does not coordinate the group. Either another node does, or the group has no coordinator at
    /// the moment. Nothing was changed.
    #[error("this node does not coordinate the group{}", led_by(*.leader))]
    NotLeader {
        /// Current coordinator, if known.
        leader: Option<NodeId>,
    },
    /// The request may or may not have taken effect. It is safe to retry.
    #[error("it is unknown whether the group request took effect: {reason}")]
    OutcomeUnknown {
        /// Why the outcome is unknown.
        reason: String,
    },
    /// Too many requests are queued. Nothing was changed.
    #[error("too many requests are waiting for the group's coordinator; try again shortly")]
    Overloaded,
    /// The state machine rejected the request. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] GroupsError),
    /// The coordinator of transactions rejected the request.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

fn led_by(leader: Option<NodeId>) -> String {
    leader.map(|leader| format!("; node {leader} does")).unwrap_or_default()
}
