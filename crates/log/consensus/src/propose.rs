//! Proposes log entries and reports their outcomes.
//!
//! Invariant: an outcome fits its proposal in kind and in term. The core pairs the two only by their index.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use highwater_records::Batch;
use highwater_storage::{LogId, Reservation};
use highwater_types::{Offset, Term};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::impls::OneshotResponder;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::OneshotReceiverOf;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::error::ConsensusError;
use crate::leader_lease::lease;
use crate::openraft_adapter::convert::{self, fatal_error, write_error};
use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::{Command, Response, Types};
use crate::proposal_order::{ProposalOrder, Ticket};
use crate::raft_group::RaftGroup;

/// Maximum time a parked leader waits for its followers before it rejects a proposal.
const UNPARK_DEADLINE: Duration = Duration::from_secs(1);

/// An entry to append to a group's log. `R` is the type of disk space reservations, which tests replace.
pub enum Proposal<R = Reservation> {
    /// A record batch and its disk space reservation.
    Batch {
        /// The verified batch. The log sets its base offset and leader epoch.
        batch: Batch,
        /// Disk space for the batch. Released once the batch has been applied or can no longer be applied.
        reservation: R,
    },
    /// An unordered command for the group's applier.
    Control(Bytes),
    /// A command that must keep its order relative to batches. Like a batch, it is appended only if all batches
    /// and ordered commands proposed before it were appended.
    InOrder(Bytes),
}

impl Proposal {
    fn batch_bytes(&self) -> Option<usize> {
        match self {
            Self::Batch { batch, .. } => Some(batch.size_in_bytes()),
            Self::Control(_) | Self::InOrder(_) => None,
        }
    }
}

/// Result of a proposal that was committed and applied.
#[derive(Debug, Clone)]
pub struct Proposed {
    /// Id of the log entry.
    pub id: LogId,
    /// Offset of the first record. `None` for a command.
    pub base_offset: Option<Offset>,
    /// The applier's response.
    pub response: Bytes,
}

impl RaftGroup {
    /// Proposes one entry and waits until it is committed, applied, and as durable as the group's options
    /// require.
    ///
    /// Not cancel-safe: if the call is dropped, the proposal may still take effect.
    ///
    /// # Errors
    /// Returns an error if the proposal failed or its outcome is unknown (see [`ConsensusError`]).
    pub async fn propose(&self, proposal: Proposal) -> Result<Proposed, ConsensusError> {
        match self.propose_many(None, vec![proposal]).await.pop() {
            Some(handle) => handle.await,
            None => Err(ConsensusError::Stopped),
        }
    }

    /// Proposes entries in the given order. All of them are queued on return. Each handle completes when its
    /// entry has been applied or has failed.
    ///
    /// If `term` is set, each entry is appended in that term or not at all. Set it if the entries were
    /// validated against the state of that term.
    ///
    /// If a batch or an ordered command fails, all later batches and ordered commands fail too, until the
    /// caller has received the error from the first failed handle.
    pub async fn propose_many(&self, term: Option<Term>, proposals: Vec<Proposal>) -> Vec<ProposalHandle> {
        let ready = match &self.shared.raft {
            None => {
                let reason = self.status().quarantined.unwrap_or_default();
                Err(ConsensusError::Quarantined { reason })
            }
            Some(raft) => {
                self.unpark(raft, proposals.iter().map(Proposal::batch_bytes).sum()).await.map(|()| raft)
            }
        };
        let mut handles = Vec::with_capacity(proposals.len());
        for proposal in proposals {
            // A proposal that is rejected here uses up its ticket too. The log therefore rejects all later
            // ordered proposals until the proposer has observed the failure.
            let (command, reservation, place) = self.command(proposal);
            let state = match &ready {
                Err(error) => HandleState::Failed(Some(error.clone())),
                Ok(raft) => {
                    let (responder, receiver) = OneshotResponder::new_pair();
                    let mut write = raft.write(command).responder(responder);
                    if let Some(term) = term {
                        write = write.with_leader(term.0);
                    }
                    match write.await {
                        Ok(()) => HandleState::Waiting(receiver),
                        Err(fatal) => HandleState::Failed(Some(fatal_error(&fatal))),
                    }
                }
            };
            handles.push(ProposalHandle { state, reservation, place, term });
        }
        handles
    }

    /// Returns the round trip to the nearest other voter, which every commit takes at least. Zero if none is known.
    pub fn round_trip(&self) -> Duration {
        let voters = Arc::clone(&self.shared.status.borrow().voters);
        voters
            .iter()
            .flatten()
            .filter_map(|voter| self.shared.liveness.round_trip(*voter))
            .min()
            .unwrap_or_default()
    }

    /// Converts a proposal to a command for the core. Batches and ordered commands take the next ticket in the
    /// proposal order.
    fn command(&self, proposal: Proposal) -> (Command, Option<Reservation>, Option<Place>) {
        let next_place = || {
            let order = Arc::clone(&self.shared.proposal_order);
            let ticket = order.next_ticket();
            (order, ticket)
        };
        match proposal {
            Proposal::Batch { batch, mut reservation } => {
                // The segment grows by exactly the size of the batch. Release the rest of the reservation now.
                // It would otherwise never be released.
                reservation.trim(batch.size_in_bytes());
                let place = next_place();
                (Command::Proposed(batch, place.1), Some(reservation), Some(place))
            }
            Proposal::InOrder(bytes) => {
                let place = next_place();
                (Command::InOrder(bytes, place.1), None, Some(place))
            }
            Proposal::Control(bytes) => (Command::Control(bytes), None, None),
        }
    }

    /// Ensures that a majority acknowledged this leader less than half a lease ago. The core accepts proposals
    /// only while the leader has a lease, and the leader of a parked group has none (R13). `batch_bytes` is the size
    /// of the write that follows, if it consists of batches.
    ///
    /// # Errors
    /// Returns an error if no majority responds within a second, or if the core has shut down.
    pub(crate) async fn unpark(
        &self,
        raft: &Raft<Types, StateMachine>,
        batch_bytes: Option<usize>,
    ) -> Result<(), ConsensusError> {
        {
            let status = self.shared.status.borrow();
            // The core itself rejects proposals to a non-leader, and a sole voter needs no acknowledgements.
            if !status.is_leader || status.has_majority(|voter| voter == self.shared.node) {
                return Ok(());
            }
        }
        if *self.shared.is_transferring.borrow() {
            Box::pin(self.until_transfer_ends()).await;
        }
        self.shared.driver.note_write(self.id(), &self.shared.activity, batch_bytes);
        let lease = lease(self.id());
        if self.has_lease(lease / 2) { Ok(()) } else { Box::pin(self.renew_lease(raft, lease)).await }
    }

    async fn renew_lease(
        &self,
        raft: &Raft<Types, StateMachine>,
        lease: Duration,
    ) -> Result<(), ConsensusError> {
        let _renewal = self.shared.activity.note_lease_renewal();
        let mut metrics = raft.data_metrics();
        let acknowledged = async {
            loop {
                // Heartbeats may get lost, so keep sending them.
                raft.trigger().heartbeat().await.map_err(|fatal| fatal_error(&fatal))?;
                let send_again = Instant::now() + lease / 8;
                while timeout_at(send_again, metrics.changed()).await.is_ok_and(|changed| changed.is_ok()) {
                    if self.has_lease(lease / 2) || !self.shared.status.borrow().is_leader {
                        return Ok(());
                    }
                }
                if !self.shared.status.borrow().is_leader {
                    return Ok(());
                }
                // If the core has shut down, `changed` fails immediately. Sleep to avoid a busy loop.
                sleep_until(send_again).await;
            }
        };
        timeout(UNPARK_DEADLINE, acknowledged).await.unwrap_or(Err(ConsensusError::NotLeader { leader: None }))
    }
}

/// An in-flight proposal. Dropping the handle does not cancel the proposal.
pub struct ProposalHandle {
    state: HandleState,
    reservation: Option<Reservation>,
    /// `None` for an unordered command.
    place: Option<Place>,
    /// The only term in which the entry may be appended.
    term: Option<Term>,
}

/// A proposal's ticket and the order that it belongs to.
type Place = (Arc<ProposalOrder>, Ticket);

enum HandleState {
    Waiting(OneshotReceiverOf<Types, ClientWriteResult<Types>>),
    Failed(Option<ConsensusError>),
}

impl Future for ProposalHandle {
    type Output = Result<Proposed, ConsensusError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = match &mut self.state {
            HandleState::Failed(error) => Err(error.take().unwrap_or(ConsensusError::Stopped)),
            HandleState::Waiting(receiver) => outcome(std::task::ready!(Pin::new(receiver).poll(context)).ok()),
        };
        let (reservation, place) = (self.reservation.take(), self.place.take());
        match &result {
            Ok(Proposed { id, base_offset, .. }) => {
                assert!(self.term.is_none_or(|term| term == id.term), "{id} was proposed for {:?}", self.term);
                assert!(base_offset.is_none() || reservation.is_some(), "command {id} gets {base_offset:?}");
                if let Some(reservation) = reservation {
                    reservation.consumed();
                }
            }
            Err(error) => {
                let is_blank = matches!(error, ConsensusError::PredecessorRejected);
                assert!(!is_blank || place.is_some(), "an unordered command was replaced by a blank entry");
                if let Some((proposal_order, ticket)) = place {
                    proposal_order.failed(ticket);
                }
            }
        }
        Poll::Ready(result)
    }
}

/// Converts the core's response. `None` means that the core has shut down.
fn outcome(result: Option<ClientWriteResult<Types>>) -> Result<Proposed, ConsensusError> {
    match result {
        Some(Ok(response)) => match response.data {
            Response::Applied { base_offset, response: answer } => {
                Ok(Proposed { id: convert::log_id(&response.log_id), base_offset, response: answer })
            }
            Response::PredecessorRejected => Err(ConsensusError::PredecessorRejected),
        },
        Some(Err(error)) => Err(write_error(&error)),
        None => Err(ConsensusError::Stopped),
    }
}
