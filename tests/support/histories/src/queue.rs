//! History of one queue in a test run: which messages were put, which workers received them, and what the workers
//! reported.
//!
//! | violation | evidence |
//! | --- | --- |
//! | lost | at the end, the queue is empty, but no worker has tried to finish a message that was confirmed or received |
//! | returned | a worker receives a message whose end was confirmed before the worker connected |
//! | two holders | a message is delivered to a second worker, and then the cluster confirms the outcome of the first one |
//! | too early | a message is delivered before the delay that the cluster confirmed is over |
//! | new twice | two deliveries both say that they are the first |
//! | wrong length | the queue is shorter than what it must contain, or at rest, longer than what it then delivers |
//!
//! A lost response is never taken for a violation: the message may be stored or not, finished or not, returned or not. A
//! worker counts as a holder only if the cluster later confirms the worker's outcome, because a broken connection ends
//! its claim.
//!
//! The cluster may take a message from a worker that it cannot reach, and deliver it to another one. Clients cannot
//! observe this. The caller therefore passes a time `certain_since`: a worker that has asked for a message since then
//! still holds it, whatever has failed.
//!
//! All times are measured by one clock. The caller must report events in causal order.

mod violation;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_types::Offset;

use highwater_checker::RecordId;
pub use violation::QueueViolation;

/// A delay ends on the coordinator's clock, which counts milliseconds.
const CLOCK_STEP: Duration = Duration::from_millis(1);

/// A message that a worker received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivery {
    /// Offset of the message, which identifies it.
    pub offset: Offset,
    /// The record in the message's body.
    pub record: RecordId,
    /// Number of times that the message had been returned, according to the cluster.
    pub returns: u32,
    /// Whether another worker may have received the message before, according to the cluster.
    pub is_redelivered: bool,
}

/// What a worker reports about a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageOutcome {
    /// The work is done.
    Finished,
    /// The message must be delivered again.
    Returned {
        /// Time before which this must not happen. `None` if the cluster's clocks are not reliable.
        not_before: Option<Duration>,
    },
}

/// Length of a queue at the time of a request, as far as the history knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownLength {
    /// Number of confirmed messages that no worker had reported as finished.
    pub unfinished: u64,
    /// Number of messages that workers had reported as finished.
    pub reported: u64,
}

/// Statistics about a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueStats {
    /// Number of messages whose publisher got a confirmation.
    pub confirmed: u64,
    /// Number of messages that a worker reported as finished.
    pub finished: u64,
    /// Number of times that a worker received a message again.
    pub redelivered: u64,
}

#[derive(Debug, Default)]
struct Message {
    /// The record in the message's body, once a worker has received it.
    record: Option<RecordId>,
    holders: BTreeMap<String, Holder>,
    /// Whether the message may have been purged.
    may_be_purged: bool,
    /// Time of the latest delivery.
    received_at: Duration,
    /// Whether a worker received the message as one that nobody had received before.
    was_new: bool,
    /// Whether a worker reported the message as finished, even if the report was lost.
    is_reported: bool,
    /// Time at which the cluster confirmed that the message is finished.
    finished_at: Option<Duration>,
    /// Number of returns before the latest one, and the end of its delay.
    delay: Option<(u32, Duration)>,
}

#[derive(Debug)]
struct Holder {
    /// The cluster has not delivered the message before this time. `None` if it is unknown.
    asked_at: Option<Duration>,
    received_at: Duration,
    returns: u32,
    outcome: Option<MessageOutcome>,
    /// Worker that received the message although this one still held it.
    rival: Option<String>,
}

#[derive(Debug)]
struct Worker {
    connected_at: Duration,
    /// Last time at which the worker connected or got rid of a message. `None` if it can hold several messages. A later
    /// delivery then says nothing about the time at which the cluster decided it.
    asked_at: Option<Duration>,
    held: BTreeSet<Offset>,
}

#[derive(Debug, Default)]
struct Put {
    is_confirmed: bool,
    is_reported: bool,
    may_be_purged: bool,
}

impl Put {
    /// Returns whether the queue must still contain the message.
    fn is_open(&self) -> bool {
        self.is_confirmed && !self.is_reported && !self.may_be_purged
    }
}

/// Checks the guarantees for queues. See the [crate](crate) documentation for a list.
#[derive(Debug, Default)]
pub struct QueueHistory {
    puts: BTreeMap<RecordId, Put>,
    messages: BTreeMap<Offset, Message>,
    workers: BTreeMap<String, Worker>,
    stats: QueueStats,
    /// Number of messages that the queue must still contain.
    unfinished: u64,
    /// Whether a purge may still take effect.
    is_purging: bool,
    /// Whether a node's wall clock is wrong.
    is_clock_wrong: bool,
}

impl QueueHistory {
    /// Notes that the cluster confirmed a message with this record. A retried request can store several such messages.
    pub fn confirmed(&mut self, record: RecordId) {
        let is_purging = self.is_purging;
        self.update_put(record, |put| {
            put.is_confirmed = true;
            put.may_be_purged |= is_purging;
        });
        self.stats.confirmed += 1;
    }

    /// Notes that a worker is about to connect. `capacity` is the number of messages that it can hold.
    pub fn connecting(&mut self, worker: &str, capacity: u32, now: Duration) {
        let asked_at = (capacity == 1).then_some(now);
        self.workers.insert(worker.to_owned(), Worker { connected_at: now, asked_at, held: BTreeSet::new() });
    }

    /// Notes that workers have stopped. They hold no messages any more.
    pub fn ended(&mut self, has_ended: impl Fn(&str) -> bool) {
        self.workers.retain(|worker, _| !has_ended(worker));
        for message in self.messages.values_mut() {
            message.holders.retain(|worker, _| !has_ended(worker));
        }
    }

    /// Returns whether any worker is running.
    pub fn has_workers(&self) -> bool {
        !self.workers.is_empty()
    }

    /// Notes that a worker received a message.
    ///
    /// # Errors
    /// Returns an error if the message was already finished when the worker connected, if its delay is not over, or if
    /// it is wrongly reported as new.
    pub fn received(
        &mut self,
        worker: &str,
        delivery: &Delivery,
        now: Duration,
        certain_since: Duration,
    ) -> Result<(), QueueViolation> {
        let Delivery { offset, returns, is_redelivered, record } = *delivery;
        self.puts.entry(record).or_default();
        let message = self.messages.entry(offset).or_default();
        let known = self.workers.entry(worker.to_owned()).or_insert_with(|| Worker {
            connected_at: now,
            asked_at: None,
            held: BTreeSet::new(),
        });
        self.stats.redelivered += u64::from(is_redelivered);
        // A purge can wait for seconds. If the worker disconnects meanwhile, the purge takes this message too.
        message.may_be_purged |= self.is_purging && message.record.is_none();
        message.record = Some(record);
        if !known.held.is_empty() {
            // The cluster has taken the other message from the worker, which does not know this yet.
            known.asked_at = None;
        }
        known.held.insert(offset);
        for (_, holder) in message.holders.iter_mut().filter(|(name, _)| *name != worker) {
            // A delivery that was under way for a long time can be older than that of the holder.
            let is_newer = returns > holder.returns || known.asked_at >= Some(holder.received_at);
            let is_certain = holder.asked_at >= Some(certain_since) && holder.outcome.is_none();
            if is_newer && is_certain {
                holder.rival = Some(worker.to_owned());
            }
        }
        let asked_at = known.asked_at;
        let holder = Holder { asked_at, received_at: now, returns, outcome: None, rival: None };
        message.holders.insert(worker.to_owned(), holder);
        message.received_at = now;
        let is_new_again = message.was_new && !is_redelivered;
        message.was_new |= !is_redelivered;
        let delay = message.delay.take_if(|(before, _)| returns > *before);
        let worker = worker.to_owned();
        if message.finished_at.is_some_and(|finished_at| finished_at < known.connected_at) {
            return Err(QueueViolation::FinishedBefore { offset, worker });
        }
        if let Some((_, until)) = delay
            && now + CLOCK_STEP < until
        {
            return Err(QueueViolation::TooEarly { offset, worker, early: until - now });
        }
        match is_new_again {
            true => Err(QueueViolation::NewTwice { offset, worker }),
            false => Ok(()),
        }
    }

    /// Notes that a worker is about to report the outcome of a message, whose body contains `record`.
    pub fn reporting(
        &mut self,
        worker: &str,
        (offset, record): (Offset, RecordId),
        outcome: MessageOutcome,
        now: Duration,
    ) {
        if let Some(worker) = self.workers.get_mut(worker) {
            worker.held.remove(&offset);
            worker.asked_at = worker.asked_at.map(|_| now);
        }
        let outcome = match outcome {
            MessageOutcome::Returned { .. } if self.is_clock_wrong => {
                MessageOutcome::Returned { not_before: None }
            }
            outcome => outcome,
        };
        let message = self.messages.entry(offset).or_default();
        if let Some(holder) = message.holders.get_mut(worker) {
            holder.outcome = Some(outcome);
        }
        if outcome == MessageOutcome::Finished {
            self.stats.finished += u64::from(!message.is_reported);
            message.is_reported = true;
            self.update_put(record, |put| put.is_reported = true);
        }
    }

    /// Notes whether the cluster confirmed the outcome that a worker reported. If not, the outcome is unknown.
    ///
    /// # Errors
    /// Returns an error if another worker had received the message although this one certainly held it.
    pub fn reported(
        &mut self,
        worker: &str,
        offset: Offset,
        is_stored: bool,
        now: Duration,
        certain_since: Duration,
    ) -> Result<(), QueueViolation> {
        let Some(message) = self.messages.get_mut(&offset) else { return Ok(()) };
        // Without a confirmation, the cluster may have closed the connection, and with it the worker's claim.
        let Some(holder) = message.holders.remove(worker).filter(|_| is_stored) else { return Ok(()) };
        match holder.outcome {
            Some(MessageOutcome::Finished) => {
                message.finished_at = Some(message.finished_at.map_or(now, |at| at.min(now)));
            }
            // If the worker had lost the message before, its report has no effect.
            Some(MessageOutcome::Returned { not_before: Some(not_before) })
                if holder.asked_at >= Some(certain_since) =>
            {
                message.delay = Some((holder.returns, not_before));
            }
            _ => {}
        }
        match holder.rival {
            Some(rival) => Err(QueueViolation::TwoHolders { offset, holder: worker.to_owned(), rival }),
            None => Ok(()),
        }
    }

    /// Notes that the cluster is about to delete all messages that no worker holds. No message may be under way to the
    /// queue. Until [`QueueHistory::purged`] is called, every message may be deleted.
    pub fn purging(&mut self) {
        self.is_purging = true;
        self.messages.values_mut().for_each(|message| message.may_be_purged = true);
        self.puts.values_mut().for_each(|put| put.may_be_purged = true);
        self.unfinished = 0;
    }

    /// Notes that the cluster has confirmed a purge, which was requested at the time `since`. Messages that a worker
    /// certainly held all the time must still exist.
    pub fn purged(&mut self, since: Duration, certain_since: Duration) {
        self.is_purging = false;
        let is_kept = |holder: &Holder| {
            let is_certain = holder.asked_at >= Some(certain_since) && holder.outcome.is_none();
            is_certain && holder.received_at < since
        };
        let mut kept = Vec::new();
        for message in self.messages.values_mut().filter(|message| message.holders.values().any(is_kept)) {
            message.may_be_purged = false;
            kept.extend(message.record);
        }
        kept.into_iter().for_each(|record| self.update_put(record, |put| put.may_be_purged = false));
    }

    /// Notes whether the wall clock of a node is wrong. A new coordinator measures the rest of a delay by its wall clock, so
    /// delays are not checked if they begin or end while a clock is wrong.
    pub fn clock_changed(&mut self, is_wrong: bool) {
        self.is_clock_wrong = is_wrong;
        for message in self.messages.values_mut() {
            message.delay = None;
            for outcome in message.holders.values_mut().filter_map(|holder| holder.outcome.as_mut()) {
                if let MessageOutcome::Returned { not_before } = outcome {
                    *not_before = None;
                }
            }
        }
    }

    /// Returns what is known about the length of the queue. Call this before the cluster is asked for it.
    pub fn known_length(&self) -> KnownLength {
        KnownLength { unfinished: self.unfinished, reported: self.stats.finished }
    }

    /// Checks a length that the cluster reported. `known` is the result of [`QueueHistory::known_length`] before the
    /// request.
    ///
    /// # Errors
    /// Returns an error if the length does not include all unfinished messages.
    pub fn length_reported(&self, known: KnownLength, length: u64) -> Result<(), QueueViolation> {
        // Messages that were reported during the request can be included or not.
        let least = known.unfinished.saturating_sub(self.stats.finished - known.reported);
        match length < least {
            true => Err(QueueViolation::WrongLength { length, least, most: None }),
            false => Ok(()),
        }
    }

    /// Checks a queue that is empty now.
    ///
    /// # Errors
    /// Returns an error if a message has left the queue although no worker has finished it.
    pub fn check_finished(&self) -> Result<(), QueueViolation> {
        if let Some((record, _)) = self.puts.iter().find(|(_, put)| put.is_open()) {
            return Err(QueueViolation::Lost { record: *record });
        }
        let is_lost = |(_, message): &(&Offset, &Message)| !message.is_reported && !message.may_be_purged;
        match self.messages.iter().find(is_lost) {
            Some((offset, _)) => Err(QueueViolation::Vanished { offset: *offset }),
            None => Ok(()),
        }
    }

    /// Checks a queue that is empty now, and the length that the cluster reported at the time `since`. At that time, the
    /// queue's log ended at `end`, and no worker was running. All messages have been received again since then.
    ///
    /// # Errors
    /// Returns an error if a message has left the queue although no worker has finished it, or if the length was wrong.
    pub fn check_emptied(&self, length: u64, end: Offset, since: Duration) -> Result<(), QueueViolation> {
        self.check_finished()?;
        let before_end = self.messages.range(..end).map(|(_, message)| message);
        let (received, others): (Vec<_>, Vec<_>) = before_end.partition(|message| message.received_at >= since);
        // The cluster may have learned only after `since` that these messages are finished.
        let late = others.into_iter().filter(|message| message.finished_at.is_none()).count() as u64;
        let (least, most) = (received.len() as u64, received.len() as u64 + late);
        match (least..=most).contains(&length) {
            true => Ok(()),
            false => Err(QueueViolation::WrongLength { length, least, most: Some(most) }),
        }
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> QueueStats {
        self.stats
    }

    fn update_put(&mut self, record: RecordId, update: impl FnOnce(&mut Put)) {
        let put = self.puts.entry(record).or_default();
        let was_open = put.is_open();
        update(put);
        match (was_open, put.is_open()) {
            (false, true) => self.unfinished += 1,
            (true, false) => self.unfinished -= 1,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
