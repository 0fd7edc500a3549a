//! Interface between a shard and its Raft group. Implemented by [`RaftGroup`], and in tests by a fake that
//! can delay and reject proposals and lose leadership on command.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{ConsensusError, Proposal, ProposalHandle, RaftGroup, RaftGroupStatus};
use highwater_types::Term;
use tokio::sync::watch;

use crate::error::CoordinatorError;

/// This node's replica of a shard.
pub trait Replica: Send + Sync + 'static {
    /// A proposed entry. Resolves once the entry is durable on a majority and applied on this node, or fails
    /// with [`CoordinatorError::NotLeader`] or [`CoordinatorError::OutcomeUnknown`]. Dropping the future does
    /// not affect the entry.
    ///
    /// If an entry does not enter the log, neither do the later entries that were proposed before this failure
    /// was reported.
    type Proposed: Future<Output = Result<(), CoordinatorError>> + Send + Unpin;

    /// Proposes an entry, ordered after all earlier proposals. The entry enters the log in `term` or not at
    /// all. Its position in the log is fixed once this function returns. If the call is cancelled earlier, the
    /// entry may or may not enter the log.
    fn propose(&self, term: Term, entry: Bytes) -> impl Future<Output = Self::Proposed> + Send;

    /// Returns how long a commit may take on the replicas' disks and links.
    fn commit_time_max(&self) -> Duration;

    /// Returns the current status of the Raft group.
    fn status(&self) -> RaftGroupStatus;

    /// Returns a receiver for status changes. Losing or regaining the quorum does not count as a change.
    fn watch(&self) -> watch::Receiver<RaftGroupStatus>;

    /// Waits until this node has a quorum or is no longer the leader. Returns early if the Raft group is
    /// quarantined or stops. Cancel-safe.
    fn until_settled(&self) -> impl Future<Output = ()> + Send;
}

/// An entry proposed to a [`RaftGroup`].
pub struct ProposedEntry(ProposalHandle);

impl Future for ProposedEntry {
    type Output = Result<(), CoordinatorError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|outcome| outcome.map(drop).map_err(|error| failed(&error)))
    }
}

impl Replica for RaftGroup {
    type Proposed = ProposedEntry;

    async fn propose(&self, term: Term, entry: Bytes) -> ProposedEntry {
        let proposed = self.propose_many(Some(term), vec![Proposal::InOrder(entry)]).await.pop();
        ProposedEntry(proposed.expect("every proposal has a handle"))
    }

    fn commit_time_max(&self) -> Duration {
        RaftGroup::commit_time_max(self)
    }

    fn status(&self) -> RaftGroupStatus {
        RaftGroup::status(self)
    }

    fn watch(&self) -> watch::Receiver<RaftGroupStatus> {
        RaftGroup::watch(self)
    }

    async fn until_settled(&self) {
        RaftGroup::until_settled(self).await;
    }
}

fn failed(error: &ConsensusError) -> CoordinatorError {
    match error {
        ConsensusError::NotLeader { leader } => CoordinatorError::NotLeader { leader: *leader },
        ConsensusError::NoLeader { .. }
        | ConsensusError::PredecessorRejected
        | ConsensusError::Unknown { .. } => CoordinatorError::NotLeader { leader: None },
        error => CoordinatorError::OutcomeUnknown { reason: error.to_string() },
    }
}
