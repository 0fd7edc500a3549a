//! The leader's copy of the state, with what is not replicated: deadlines, connections, and the output that waits to be
//! taken. The submodules make the decisions.
//!
//! Invariants:
//! - Each id is either in `idle` or in `unfinished`.
//! - An id is in `deadlines` exactly while its transaction is `Ongoing`.
//! - A phase changes only as `Phase::may_become` allows.

mod completion;
mod end;
mod enlist;
mod fencing;
mod offsets;
mod pause;
#[cfg(test)]
mod tests;
mod timeouts;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use highwater_types::{PartitionId, PartitionIndex, TimestampMs, mutant};

use crate::state::Change;
use crate::{
    Call, Listing, Markers, Phase, Request, Status, Transaction, TransactionError, TransactionFilter,
    TransactionsState, wire,
};

/// Decides the transactions of one shard, during one leadership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Coordinator {
    state: TransactionsState,
    /// The ids without an unfinished transaction, by the time of their last change.
    idle: BTreeSet<(TimestampMs, String)>,
    unfinished: BTreeMap<String, Unfinished>,
    /// The open transactions, by the uptime at which they are aborted.
    deadlines: BTreeSet<(Duration, String)>,
    /// The uptime of the next search for expired ids.
    expire_at: Duration,
    /// The encoded changes that `state` has, and the log lacks.
    unlogged: Vec<u8>,
    /// The uptime from which `unlogged` must not wait any longer.
    log_at: Option<Duration>,
    unsent: Vec<Markers>,
    pause: Option<pause::Pause>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Unfinished {
    /// When the transaction began, or this coordinator took it over.
    since: Duration,
    deadline: Duration,
    /// The serial of the last connection on which the producer has added participants.
    connection: Option<u64>,
}

/// The time of a decision.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Monotonic time, from any origin.
    pub uptime: Duration,
    /// The time by which things expire.
    pub wall: TimestampMs,
    /// The time that is stored for later coordinators. It is after `wall` while the nodes' clocks disagree, so that
    /// nothing expires early.
    pub latest: TimestampMs,
}

/// The connection of a Kafka client, on which requests keep their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Connection {
    /// Tells this connection from the others of this process.
    pub serial: u64,
    /// The [uptime](Now::uptime) at which it was opened. It may be too early, but never too late (T3).
    pub opened_at: Duration,
}

/// All that a coordinator knows of a call besides its request.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    now: Now,
    shard: PartitionIndex,
    pub(crate) id: &'a str,
    connection: Option<Connection>,
}

/// What the coordinator's node has to do. The markers, and all answers since the last output, must wait until the entry
/// with these records and all earlier ones are durable.
#[derive(Debug)]
pub struct Output {
    /// The encoded records for the next entry, which may be none.
    pub records: Vec<u8>,
    /// The outcomes to send to participants.
    pub markers: Vec<Markers>,
}

impl Coordinator {
    /// Continues with the committed state. The owed markers and those of all ending transactions are sent again.
    pub fn take_over(state: TransactionsState, now: Now) -> Self {
        let ids: Vec<String> = state.ids.keys().cloned().collect();
        let mut coordinator =
            Self { state, expire_at: now.uptime + timeouts::EXPIRY_INTERVAL, ..Self::default() };
        for id in &ids {
            coordinator.track(now, id);
        }
        coordinator.assert_all_tracked();
        coordinator.unsent.extend(coordinator.state.owed.all().cloned());
        if mutant!(MarkersNotResent) {
            coordinator.unsent.clear();
        }
        coordinator
    }

    /// Decides a call. `connection` is set if a Kafka client has sent it to this node.
    ///
    /// # Errors
    /// A refused call changes nothing, except that an [`Init`](crate::Init) aborts the transaction that it then waits
    /// for.
    pub fn decide<R: Request>(
        &mut self,
        now: Now,
        call: &Call<R>,
        connection: Option<Connection>,
    ) -> Result<R::Answer, TransactionError> {
        call.request.decide(self, Context { now, shard: call.shard, id: &call.id, connection })
    }

    /// Returns the size of the records that have not been taken.
    pub fn unlogged_bytes(&self) -> usize {
        self.unlogged.len()
    }

    /// Returns the records that are due, and the new markers.
    pub fn take_output(&mut self, now: Now) -> Output {
        let is_due = self.log_at.take_if(|at| *at <= now.uptime).is_some();
        let records = if is_due { mem::take(&mut self.unlogged) } else { Vec::new() };
        Output { records, markers: mem::take(&mut self.unsent) }
    }

    pub(crate) fn describe(&self, id: &str) -> Result<Transaction, TransactionError> {
        self.state.describe(id).ok_or(TransactionError::UnknownId)
    }

    pub(crate) fn list(&self, filter: TransactionFilter) -> Listing {
        let summary = |id: &String| Transaction {
            id: id.clone(),
            status: self.state.ids[id].status,
            participants: Vec::new(),
        };
        match filter {
            TransactionFilter::All => {
                Listing { transactions: self.state.ids.keys().map(summary).collect(), owed: Vec::new() }
            }
            TransactionFilter::Unfinished => Listing {
                transactions: self.unfinished.keys().map(summary).collect(),
                owed: self.state.owed.all().cloned().collect(),
            },
            TransactionFilter::AbortedSince(time) => {
                let aborted = self.state.ids.iter().filter(|(_, id)| id.status.may_have_aborted_since(time));
                Listing { transactions: aborted.map(|(id, _)| summary(id)).collect(), owed: Vec::new() }
            }
        }
    }

    fn status(&self, id: &str) -> Result<Status, TransactionError> {
        self.state.ids.get(id).map(|known| known.status).ok_or(TransactionError::UnknownId)
    }

    fn log(&mut self, change: Change) {
        wire::append_change(&mut self.unlogged, &change);
        self.state.apply(change);
        self.log_at = Some(Duration::ZERO);
    }

    /// Replaces an id's status, and adds participants to its transaction.
    fn update(&mut self, now: Now, id: &str, status: Status, added: Vec<PartitionId>) {
        if let Ok(before) = self.status(id) {
            let is_allowed = before.phase.may_become(status.phase) || mutant!(MarkersNotAwaited);
            assert!(is_allowed, "{id:?} went from {:?} to {:?}", before.phase, status.phase);
            self.idle.remove(&(before.updated_at, id.to_owned()));
        }
        let status = Status { updated_at: now.latest, ..status };
        self.log(Change::Updated(Transaction { id: id.to_owned(), status, participants: added }));
        self.track(now, id);
        self.assert_all_tracked();
    }

    /// Brings the state that is not replicated in line with an id's status.
    fn track(&mut self, now: Now, id: &str) {
        let status = self.state.ids[id].status;
        match status.phase {
            Phase::Ongoing => {
                let deadline = self.track_unfinished(now, id, &status);
                self.deadlines.insert((deadline, id.to_owned()));
            }
            Phase::Prepare(outcome) => {
                let deadline = self.track_unfinished(now, id, &status);
                self.deadlines.remove(&(deadline, id.to_owned()));
                self.send_markers(id, outcome);
            }
            Phase::Empty | Phase::Complete(_) => {
                if let Some((id, finished)) = self.unfinished.remove_entry(id) {
                    assert!(!self.deadlines.contains(&(finished.deadline, id)), "{status:?} has a deadline");
                }
                self.idle.insert((status.updated_at, id.to_owned()));
            }
        }
    }

    /// Returns the transaction's deadline, which is fixed when this coordinator first sees it.
    fn track_unfinished(&mut self, now: Now, id: &str, status: &Status) -> Duration {
        let new = Unfinished { since: now.uptime, deadline: timeouts::deadline(now, status), connection: None };
        self.unfinished.entry(id.to_owned()).or_insert(new).deadline
    }

    fn assert_all_tracked(&self) {
        assert_eq!(
            self.idle.len() + self.unfinished.len(),
            self.state.ids.len(),
            "each id is idle or unfinished"
        );
        assert!(self.deadlines.len() <= self.unfinished.len(), "only an open transaction has a deadline");
    }
}
