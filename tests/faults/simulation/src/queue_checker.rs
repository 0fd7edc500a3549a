//! Checks a queue during a run. All workers share the checker, which also writes their actions to the trace.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{History, RecordId, Violation};
use highwater_client::QueueMessage;
use highwater_histories::{Delivery, KnownLength, MessageOutcome, QueueHistory, QueueStats, QueueViolation};
use highwater_types::Offset;
use parking_lot::Mutex;

use crate::partition::TopicPartition;
use crate::trace::Trace;

/// Time that a new coordinator gives the consumers to report which messages they hold.
const CLAIM_PERIOD: Duration = Duration::from_secs(2);
/// Time after the end of a fault in which nodes and clients replace their broken connections.
const RECONNECT_TIME: Duration = Duration::from_secs(8);
/// Resolution of the simulated time.
const TICK: Duration = Duration::from_millis(2);

/// Checks the queue's history and writes its events to the trace.
pub(crate) struct QueueChecker {
    /// Name of the queue.
    pub(crate) name: &'static str,
    trace: Arc<Trace>,
    /// Minimum time for which a worker holds a message, even if its node is cut off.
    holds_at_least: Duration,
    /// Whether the wall clocks of the nodes are right. Otherwise, delays can end too early.
    has_right_clocks: bool,
    queue: Mutex<QueueHistory>,
    /// End of the last disturbance. Until then, a worker can lose a message without knowing it.
    disturbed_until: Mutex<Duration>,
}

impl QueueChecker {
    pub(crate) fn new(
        name: &'static str,
        session_timeout: Duration,
        has_right_clocks: bool,
        trace: Arc<Trace>,
    ) -> Self {
        Self {
            name,
            trace,
            holds_at_least: session_timeout.min(CLAIM_PERIOD) - TICK,
            has_right_clocks,
            queue: Mutex::default(),
            disturbed_until: Mutex::default(),
        }
    }

    /// Registers a fault that affects connections or the speed of nodes until the given time.
    pub(crate) fn disturbed(&self, until: Duration) {
        let mut disturbed_until = self.disturbed_until.lock();
        *disturbed_until = (until + RECONNECT_TIME).max(*disturbed_until);
    }

    /// Returns the time since which every worker still holds the messages that it has asked for.
    fn certain_since(&self, now: Duration) -> Duration {
        now.saturating_sub(self.holds_at_least).min(*self.disturbed_until.lock())
    }

    /// Registers a message whose publisher got a confirmation.
    pub(crate) fn confirmed(&self, record: RecordId) {
        self.trace.note(format_args!("{record} is in queue {}", self.name));
        self.queue.lock().confirmed(record);
    }

    /// Registers a worker that is about to connect.
    pub(crate) fn connecting(&self, worker: &str, capacity: u32) {
        self.queue.lock().connecting(worker, capacity, now());
    }

    /// Registers that a worker has disconnected.
    pub(crate) fn ended(&self, worker: &str) {
        self.queue.lock().ended(|other| other == worker);
    }

    /// Registers the crash of a machine and of all workers on it.
    pub(crate) fn crashed(&self, machine: &str) {
        self.queue.lock().ended(|worker| worker.split('.').next() == Some(machine));
    }

    /// Returns whether a worker is running.
    pub(crate) fn has_workers(&self) -> bool {
        self.queue.lock().has_workers()
    }

    /// Registers a message that a worker received. Returns the record in its body.
    pub(crate) fn received(
        &self,
        history: &Mutex<History<TopicPartition>>,
        worker: &str,
        message: &QueueMessage,
    ) -> Option<RecordId> {
        let (offset, returns, is_redelivered) =
            (message.record.offset, message.returns, message.is_redelivered);
        let Some(record) = RecordId::parse(message.body()) else {
            let what = format!("message {offset} has a body that nobody sent: {:?}", message.text());
            history.lock().add(Violation::Corrupted, what);
            return None;
        };
        let again = if is_redelivered { " again" } else { "" };
        self.trace.note(format_args!("{worker} gets message {offset}{again}, {returns} returns: {record}"));
        let delivery = Delivery { offset, record, returns, is_redelivered };
        let (now, mut queue) = (now(), self.queue.lock());
        self.report(history, queue.received(worker, &delivery, now, self.certain_since(now)));
        Some(record)
    }

    /// Registers the outcome that a worker is about to report. `returned_for` is the delay of a returned message, and
    /// `None` for a finished one.
    pub(crate) fn reporting(&self, worker: &str, message: (Offset, RecordId), returned_for: Option<Duration>) {
        let not_before = |delay: Duration| self.has_right_clocks.then(|| now() + delay);
        let returned = |delay| MessageOutcome::Returned { not_before: not_before(delay) };
        let outcome = returned_for.map_or(MessageOutcome::Finished, returned);
        self.queue.lock().reporting(worker, message, outcome, now());
    }

    /// Registers whether the cluster confirmed the outcome of a message.
    pub(crate) fn reported(
        &self,
        history: &Mutex<History<TopicPartition>>,
        worker: &str,
        offset: Offset,
        is_stored: bool,
    ) {
        let what = if is_stored { "is stored" } else { "is unknown" };
        self.trace.note(format_args!("{worker}: the outcome of message {offset} {what}"));
        let (now, mut queue) = (now(), self.queue.lock());
        self.report(history, queue.reported(worker, offset, is_stored, now, self.certain_since(now)));
    }

    /// Registers that a client is about to purge the queue. Returns the time of the request, or `None` if a fault could
    /// delay the purge until the client no longer waits for it. The client must then not purge the queue.
    pub(crate) fn purging(&self) -> Option<Duration> {
        let now = now();
        if now < *self.disturbed_until.lock() {
            return None;
        }
        self.trace.note(format_args!("queue {} is purged", self.name));
        self.queue.lock().purging();
        Some(now)
    }

    /// Registers that the cluster has confirmed a purge, which was requested at the time `since`.
    pub(crate) fn purged(&self, since: Duration) {
        let now = now();
        // A fault that has just begun could have delayed an earlier attempt, which may still take effect.
        if now >= *self.disturbed_until.lock() {
            self.queue.lock().purged(since, self.certain_since(now));
        }
    }

    /// Returns what is known about the length before the cluster is asked for it.
    pub(crate) fn known_length(&self) -> KnownLength {
        self.queue.lock().known_length()
    }

    /// Checks a length that the cluster reported.
    pub(crate) fn length_reported(
        &self,
        history: &Mutex<History<TopicPartition>>,
        known: KnownLength,
        length: u64,
    ) {
        self.trace.note(format_args!("queue {} has {length} messages", self.name));
        self.report(history, self.queue.lock().length_reported(known, length));
    }

    /// Checks the empty queue at the end of a run. See [`QueueHistory::check_emptied`].
    pub(crate) fn check_emptied(
        &self,
        history: &Mutex<History<TopicPartition>>,
        length: u64,
        end: Offset,
        since: Duration,
    ) {
        self.report(history, self.queue.lock().check_emptied(length, end, since));
    }

    pub(crate) fn stats(&self) -> QueueStats {
        self.queue.lock().stats()
    }

    fn report(&self, history: &Mutex<History<TopicPartition>>, outcome: Result<(), QueueViolation>) {
        if let Err(violation) = outcome {
            history.lock().add(violation.kind(), format!("queue {}: {violation}", self.name));
        }
    }
}

/// Returns the simulated time since the start of the run.
pub(crate) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}
