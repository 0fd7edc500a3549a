//! Tracks the log entries in flight and the decisions that they contain. The response to a request is sent once
//! the entry that contains its decision is committed.
//!
//! Invariant: at most [`ENTRIES_MAX`] entries are in flight.

use std::collections::VecDeque;
use std::future::Future;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::error::CoordinatorError;
use crate::request_queue::{PendingDecision, QUEUE_MAX};

/// Maximum number of entries in flight. With two, the next entry can be proposed while a majority is still
/// writing the previous one to disk. A higher limit would only split the same decisions into smaller entries.
const ENTRIES_MAX: usize = 2;
/// Maximum time to wait until an entry is committed. After that, its outcome is reported as unknown. Clients
/// time out after 5 s, so they still receive this error.
pub(crate) const DEADLINE: Duration = Duration::from_secs(4);

/// Entries in flight. `P` is the future of a proposed entry.
pub(crate) struct InFlightEntries<P> {
    entries: VecDeque<Sent<P>>,
}

struct Sent<P> {
    entry: P,
    deadline: Instant,
    decisions: Vec<PendingDecision>,
    /// Decisions without records. They might depend on this entry, so their responses wait for it.
    reads: Vec<PendingDecision>,
}

/// Outcome of the oldest entry in flight.
pub(crate) struct EntryOutcome {
    /// `Ok` if the entry was committed, otherwise the reason why its outcome is unknown.
    pub(crate) outcome: Result<(), CoordinatorError>,
    /// Decisions in this entry, or in all entries in flight if the outcome of this entry is unknown.
    pub(crate) decisions: Vec<PendingDecision>,
    /// Decisions without records, whose responses had to wait for this entry. This node may have lost
    /// leadership even if the entry was committed. Before it sends the responses, the caller must therefore
    /// check that this node is still the leader.
    pub(crate) reads: Vec<PendingDecision>,
}

/// Returns the error for an entry that was not committed in time.
pub(crate) fn timed_out() -> CoordinatorError {
    let ms = DEADLINE.as_millis();
    CoordinatorError::OutcomeUnknown { reason: format!("it was not committed within {ms} ms") }
}

impl<P: Future<Output = Result<(), CoordinatorError>> + Unpin> InFlightEntries<P> {
    pub(crate) fn new() -> Self {
        Self { entries: VecDeque::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns true if another request can be processed without exceeding the limits on entries in flight and
    /// on their pending decisions.
    pub(crate) fn has_room(&self) -> bool {
        let waiting: usize = self.entries.iter().map(|sent| sent.decisions.len() + sent.reads.len()).sum();
        self.entries.len() < ENTRIES_MAX && waiting < QUEUE_MAX
    }

    /// Adds an entry containing these decisions. On slow disks, it gets more than [`DEADLINE`], or none would ever succeed.
    pub(crate) fn send(&mut self, entry: P, decisions: Vec<PendingDecision>, commit_time_max: Duration) {
        assert!(self.entries.len() < ENTRIES_MAX, "{} entries are in flight already", self.entries.len());
        self.entries.push_back(Sent {
            entry,
            deadline: Instant::now() + DEADLINE.max(commit_time_max),
            decisions,
            reads: Vec::new(),
        });
    }

    /// Delays the responses for decisions without records until the last entry in flight is committed. If no
    /// entry is in flight, returns the decisions to the caller.
    pub(crate) fn follow(&mut self, decisions: Vec<PendingDecision>) -> Option<Vec<PendingDecision>> {
        match self.entries.back_mut() {
            Some(last) => {
                last.reads.extend(decisions);
                None
            }
            None => Some(decisions),
        }
    }

    /// Waits for the outcome of the oldest entry, or forever if none is in flight. Cancel-safe.
    pub(crate) async fn next_outcome(&mut self) -> EntryOutcome {
        let Some(first) = self.entries.front_mut() else { return std::future::pending().await };
        let outcome = timeout_at(first.deadline, &mut first.entry).await.unwrap_or_else(|_| Err(timed_out()));
        let concluded = if outcome.is_ok() { 1 } else { self.entries.len() };
        let mut next_outcome = EntryOutcome { outcome, decisions: Vec::new(), reads: Vec::new() };
        for sent in self.entries.drain(..concluded) {
            next_outcome.decisions.extend(sent.decisions);
            next_outcome.reads.extend(sent.reads);
        }
        next_outcome
    }
}
