//! Tracks a partition's unacknowledged batches and decides what to send next. Performs no I/O and does not
//! read the clock.
//!
//! Invariants:
//! - Batches are sent in order: those in flight precede the waiting ones.
//! - Batches from different producer epochs are never in flight at the same time.
//! - With idempotence, the oldest unacknowledged batch is always among the last [`PRODUCER_WINDOW_BATCHES`]
//!   batches that were sent. A partition remembers that many batches of each producer, so if an acknowledgement
//!   is lost, it recognizes the resent batch as a duplicate.
//! - A batch that is too large for the topic is split, and its parts are sent in order. A batch with only one
//!   record is never split.
//! - A batch is renumbered only if it has definitely not been appended under its old sequence number.

mod retry_or_fail;

use std::collections::VecDeque;

use highwater_types::limits::PRODUCER_WINDOW_BATCHES;
use highwater_types::{Backoff, Offset, ProducerId, Sequence};
use tokio::time::Instant;

use crate::error::ClientError;
use crate::producer::batch::{Batch, BatchNumber};
use crate::producer::identity::Identity;

/// Matches a response to its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CorrelationId(pub(crate) u64);

/// Sequence number of a batch and the producer epoch to which it belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Place {
    identity: Identity,
    sequence: Sequence,
    /// Position of the batch among all of the partition's batches, regardless of their producer epochs.
    ordinal: u64,
}

#[derive(Debug)]
struct Queued {
    batch: Batch,
    /// Sequence number and producer epoch, assigned when the batch is first sent.
    place: Option<Place>,
    in_flight: Option<CorrelationId>,
    /// Whether the batch might already have been appended, because an attempt to send it got no conclusive
    /// response.
    unknown: bool,
}

impl Queued {
    fn new(batch: Batch) -> Self {
        Self { batch, place: None, in_flight: None, unknown: false }
    }
}

/// A batch to send, with its producer identity.
#[derive(Debug)]
pub(crate) struct ToSend<'a> {
    pub(crate) batch: &'a mut Batch,
    pub(crate) identity: Identity,
    pub(crate) sequence: Sequence,
}

/// A finished batch and its outcome.
pub(crate) type Finished = (Batch, Result<Offset, ClientError>);

/// Unacknowledged batches of one partition.
pub(crate) struct PartitionQueue {
    batches: VecDeque<Queued>,
    /// `None` while the partition needs a producer id from the cluster.
    identity: Option<Identity>,
    /// Producer id whose epochs this partition has exhausted.
    spent: Option<ProducerId>,
    /// Only the coordinator changes the epoch of a transaction, so a batch that would need a new one fails.
    is_transactional: bool,
    next_sequence: Sequence,
    next_ordinal: u64,
    /// Whether sending is suspended until all batches in flight have received a response.
    draining: bool,
    /// Ordinal of the first batch that moves to a new epoch once draining is complete. This batch and all
    /// later ones have not been appended under their old sequence numbers, and never will be.
    renumber_from: Option<u64>,
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// Backoff for errors that last only until the partition has a leader.
    leader_backoff: Backoff,
    last_error: Option<ClientError>,
    /// Size in bytes above which a batch is split, and the time at which the topic last rejected a batch as too
    /// large. Batches created after that time are not split, because they already respect the topic's current
    /// limit. `None` if the topic has not rejected any batch.
    part_bytes_max: Option<(usize, Instant)>,
}

impl PartitionQueue {
    pub(crate) fn new(identity: Option<Identity>, backoff: Backoff, leader_backoff: Backoff) -> Self {
        Self {
            batches: VecDeque::new(),
            identity,
            spent: None,
            is_transactional: false,
            next_sequence: Sequence(0),
            next_ordinal: 0,
            draining: false,
            renumber_from: None,
            retry_at: None,
            backoff,
            leader_backoff,
            last_error: None,
            part_bytes_max: None,
        }
    }

    pub(crate) fn push(&mut self, batch: Batch) {
        let parts = match self.part_bytes_max {
            Some((bytes_max, then)) if batch.created <= then && batch.records.size_in_bytes() > bytes_max => {
                batch.split(bytes_max)
            }
            _ => vec![batch],
        };
        self.batches.extend(parts.into_iter().map(Queued::new));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns how many batches should be added to this queue: as many as could be sent immediately.
    pub(crate) fn room(&self) -> usize {
        let is_held_up = self.draining || self.retry_at.is_some();
        match is_held_up {
            // An empty queue always accepts a batch, to give the sender a reason to connect.
            true => usize::from(self.batches.is_empty()),
            false => self.window().saturating_sub(self.batches.len()),
        }
    }

    pub(crate) fn has_in_flight(&self) -> bool {
        self.batches.iter().any(|queued| queued.in_flight.is_some())
    }

    /// Skips the remaining retry delay. Called when the cause of the last rejection seems to be resolved.
    pub(crate) fn retry_now(&mut self) {
        self.retry_at = None;
    }

    pub(crate) fn needs_identity(&self) -> bool {
        self.identity.is_none() && !self.batches.is_empty()
    }

    /// Returns true unless this partition has used up all epochs of the identity's producer id.
    pub(crate) fn takes_identity(&self, identity: Identity) -> bool {
        self.spent != Some(identity.id)
    }

    /// Sets the identity. Its producer id must be new to this partition.
    pub(crate) fn set_identity(&mut self, identity: Identity) {
        self.identity = Some(identity);
        self.next_sequence = Sequence(0);
    }

    /// Numbers the next batches for this transaction.
    pub(crate) fn join_transaction(&mut self, identity: Identity) {
        self.is_transactional = true;
        if self.identity != Some(identity) {
            self.set_identity(identity);
        }
    }

    /// Returns the time after `now` by which this queue must be checked again, even if no event occurs. A retry that is
    /// overdue waits for its connection, and must not hide the deadlines of this queue or of others.
    pub(crate) fn next_wake(&self, now: Instant) -> Option<Instant> {
        let deadline = self.batches.front().map(|front| front.batch.deadline);
        self.retry_at.into_iter().chain(deadline).filter(|wake| *wake > now).min()
    }

    /// Returns the next batch if it can be sent now, and marks it as in flight under `correlation`.
    pub(crate) fn next_to_send(&mut self, now: Instant, correlation: CorrelationId) -> Option<ToSend<'_>> {
        self.finish_draining();
        if self.draining || self.retry_at.is_some_and(|retry_at| now < retry_at) {
            return None;
        }
        self.retry_at = None;
        let index = self.batches.iter().position(|queued| queued.in_flight.is_none())?;
        let place = match self.batches[index].place {
            Some(place) => place,
            None => self.next_place()?,
        };
        let front = self.batches.front().and_then(|front| front.place).unwrap_or(place);
        let ahead = usize::try_from(place.ordinal - front.ordinal).unwrap_or(usize::MAX);
        if front.identity != place.identity || ahead >= self.window() {
            return None;
        }
        let queued = &mut self.batches[index];
        if queued.place.is_none() {
            self.next_sequence = place.sequence.plus(queued.batch.record_count());
            self.next_ordinal = place.ordinal + 1;
        }
        queued.place = Some(place);
        queued.in_flight = Some(correlation);
        Some(ToSend { batch: &mut queued.batch, identity: place.identity, sequence: place.sequence })
    }

    /// Handles an acknowledgement. Returns the batch and its base offset.
    pub(crate) fn on_ack(&mut self, correlation: CorrelationId, base_offset: Offset) -> Option<Finished> {
        let index = self.position(correlation)?;
        self.backoff.reset();
        self.leader_backoff.reset();
        self.last_error = None;
        let queued = self.batches.remove(index)?;
        Some((queued.batch, Ok(base_offset)))
    }

    /// Stores the error that currently prevents sending. Expiring batches report it as their last error.
    pub(crate) fn note_error(&mut self, error: &ClientError) {
        self.last_error = Some(error.clone());
    }

    /// Removes all batches and fails them with a permanent error.
    pub(crate) fn fail_all(&mut self, error: &ClientError) -> Vec<Finished> {
        let fail = |queued: Queued| {
            let error = match error {
                // An earlier attempt may have succeeded.
                ClientError::Api(detail) if queued.unknown || queued.in_flight.is_some() => {
                    ClientError::OutcomeUnknown(detail.clone())
                }
                error => error.clone(),
            };
            (queued.batch, Err(error))
        };
        self.batches.drain(..).map(fail).collect()
    }

    /// Returns the number of the oldest batch.
    pub(crate) fn oldest(&self) -> Option<BatchNumber> {
        self.batches.front().map(|front| front.batch.number)
    }

    fn finish_draining(&mut self) {
        if !self.draining || self.has_in_flight() {
            return;
        }
        self.draining = false;
        if let Some(from) = self.renumber_from.take().filter(|_| !self.is_transactional) {
            for queued in &mut self.batches {
                if queued.place.is_some_and(|place| place.ordinal >= from) {
                    queued.place = None;
                    queued.unknown = false;
                }
            }
            self.next_sequence = Sequence(0);
            self.spent = self.identity.map(|identity| identity.id);
            self.identity = self.identity.and_then(Identity::next_epoch);
        }
    }

    fn renumber(&mut self, from: u64) {
        self.renumber_from = Some(self.renumber_from.map_or(from, |earlier| earlier.min(from)));
    }

    /// Returns the sequence number and producer epoch for the next unnumbered batch, or `None` if there is no
    /// identity yet.
    fn next_place(&self) -> Option<Place> {
        let identity = self.identity?;
        let sequence = if identity.id.is_some() { self.next_sequence } else { Sequence::NONE };
        Some(Place { identity, sequence, ordinal: self.next_ordinal })
    }

    fn position(&self, correlation: CorrelationId) -> Option<usize> {
        self.batches.iter().position(|queued| queued.in_flight == Some(correlation))
    }

    /// Returns the maximum number of batches in flight. Without sequence numbers, retries preserve the order
    /// only if there is a single batch in flight.
    fn window(&self) -> usize {
        if self.identity == Some(Identity::NONE) { 1 } else { PRODUCER_WINDOW_BATCHES }
    }
}

#[cfg(test)]
#[path = "partition_queue_tests.rs"]
mod tests;
