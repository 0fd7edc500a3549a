//! The queue as its publishers and workers have seen it, checked against the guarantees for queues.

use std::time::Duration;

use highwater_checker::RecordId;
use highwater_histories::{Delivery, KnownLength, MessageOutcome, QueueHistory, QueueViolation};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::QueueTotals;
use super::events::{Outcome, QueueEvent};
use crate::group::SESSION_TIMEOUT;

/// Time that a new coordinator gives the workers to report which messages they hold.
const CLAIM_PERIOD: Duration = Duration::from_secs(2);
/// Accounts for the coordinator's timers, which are not exact.
const TOLERANCE: Duration = Duration::from_millis(100);
/// Time after which the queue must have confirmed another message and another outcome, if there is no fault.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// State of the queue, derived from the events of its publishers and workers.
pub struct QueueState {
    pub(super) history: Mutex<QueueHistory>,
    /// History of the dead-letter queue. Its publishers are the workers that reject messages.
    pub(super) dead_letters: Mutex<QueueHistory>,
    progress: Mutex<Progress>,
}

/// Times of the latest progress.
struct Progress {
    confirmed_at: Instant,
    settled_at: Instant,
}

impl QueueState {
    /// Creates the state of a new queue.
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            history: Mutex::default(),
            dead_letters: Mutex::default(),
            progress: Mutex::new(Progress { confirmed_at: now, settled_at: now }),
        }
    }

    /// Registers a message whose publisher got a confirmation.
    pub(super) fn confirmed(&self, record: RecordId) {
        self.history.lock().confirmed(record);
        self.progress.lock().confirmed_at = Instant::now();
    }

    /// Returns what is known about the length before the cluster is asked for it.
    pub(super) fn known_length(&self) -> KnownLength {
        self.history.lock().known_length()
    }

    /// Registers the end of workers.
    pub(crate) fn ended(&self, has_ended: impl Fn(&str) -> bool) {
        self.history.lock().ended(has_ended);
    }

    /// Registers and checks an event, which happened at the time `at`. The events must be in causal order.
    pub(crate) fn check(&self, worker: &str, at: Duration, event: QueueEvent) -> Result<(), QueueViolation> {
        // Whatever has failed, the coordinator keeps a message for a worker that has asked for it since then. Older claims
        // are not checked, because a node can be cut off or paused for longer.
        let certain_since = at.saturating_sub(SESSION_TIMEOUT.min(CLAIM_PERIOD) - TOLERANCE);
        let mut history = self.history.lock();
        match event {
            QueueEvent::Connecting { capacity } => history.connecting(worker, capacity, at),
            QueueEvent::Received { message, returns, is_redelivered } => {
                let (offset, record) = (message.offset(), message.record());
                let delivery = Delivery { offset, record, returns, is_redelivered };
                return history.received(worker, &delivery, at, certain_since);
            }
            QueueEvent::Reporting(message, outcome) => {
                let outcome = match outcome {
                    Outcome::Finished | Outcome::Rejected => MessageOutcome::Finished,
                    Outcome::Returned(delay) => MessageOutcome::Returned { not_before: Some(at + delay) },
                };
                history.reporting(worker, (message.offset(), message.record()), outcome, at);
            }
            QueueEvent::Reported { message, outcome, is_stored } => {
                if is_stored {
                    self.progress.lock().settled_at = Instant::now();
                    if outcome == Outcome::Rejected {
                        self.dead_letters.lock().confirmed(message.record());
                    }
                }
                return history.reported(worker, message.offset(), is_stored, at, certain_since);
            }
            QueueEvent::LengthReported { length, unfinished, reported } => {
                return history.length_reported(KnownLength { unfinished, reported }, length);
            }
            QueueEvent::ClockChanged { is_wrong } => history.clock_changed(is_wrong),
        }
        Ok(())
    }

    /// If publishers or workers have made no progress for too long, returns a description.
    pub fn overdue(&self) -> Option<String> {
        let progress = self.progress.lock();
        let silence = [
            ("has confirmed no message", progress.confirmed_at.elapsed()),
            ("has stored no outcome of a message", progress.settled_at.elapsed()),
        ];
        let (what, silence) = silence.into_iter().find(|(_, silence)| *silence >= SILENCE_MAX)?;
        Some(format!("for {:.1} s, the queue {what}", silence.as_secs_f64()))
    }

    pub(super) fn totals(&self) -> QueueTotals {
        let messages = self.history.lock().stats();
        QueueTotals { messages, rejected: self.dead_letters.lock().stats().confirmed }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::Offset;

    use super::super::events::Message;
    use super::*;

    #[test]
    fn two_workers_hold_a_message_only_if_the_first_has_asked_for_it_recently() {
        for (rival_at, is_violation) in [(1_000, true), (3_000, false)] {
            let queue = QueueState::new();
            let check = |worker, at, event| queue.check(worker, Duration::from_millis(at), event);
            let message = Message::new(Offset(7), RecordId { producer: 1, number: 2 });
            let received = |is_redelivered| QueueEvent::Received { message, returns: 0, is_redelivered };
            check("a", 0, QueueEvent::Connecting { capacity: 1 }).unwrap();
            check("a", 10, received(false)).unwrap();
            check("b", rival_at - 10, QueueEvent::Connecting { capacity: 1 }).unwrap();
            check("b", rival_at, received(true)).unwrap();
            let outcome = Outcome::Finished;
            check("a", rival_at + 10, QueueEvent::Reporting(message, outcome)).unwrap();
            let reported = QueueEvent::Reported { message, outcome, is_stored: true };
            assert_eq!(check("a", rival_at + 20, reported).is_err(), is_violation, "after {rival_at} ms");
        }
    }
}
