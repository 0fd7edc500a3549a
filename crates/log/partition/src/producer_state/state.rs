//! [`ProducerState`]: the most recent committed batches from each producer.
//!
//! The timestamps of records never decide whether a producer is idle. They are the producers' own, and jump by
//! years during a backfill.
//!
//! Invariant: `by_age` contains every producer exactly once, with the offset of its newest batch. Offsets only
//! increase, so the first element is the producer that has been idle the longest.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_records::BatchHeader;
use highwater_types::limits::PRODUCERS_PER_PARTITION_MAX;
use highwater_types::{Gather as _, Offset, ProducerId, TimestampMs};

use super::entry::{ProducerEntry, Written};
use super::error::ProducerSnapshotError;
use super::forgotten::ForgottenProducers;
use super::sequenced::{Position, Sequenced};
use super::snapshot;
use crate::active_producers::ActiveProducer;

/// The most recent batches from each of a partition's producers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerState {
    producers: BTreeMap<ProducerId, ProducerEntry>,
    by_age: BTreeSet<(Offset, ProducerId)>,
    forgotten: ForgottenProducers,
    /// These are never forgotten, because a transaction must not commit a batch twice.
    in_transaction: BTreeSet<ProducerId>,
    producers_max: usize,
    pub(crate) expiry_mark: Option<ExpiryMark>,
}

/// Where the log ended at some time. Producers whose newest batch is below `end` have been idle since then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExpiryMark {
    pub(crate) end: Offset,
    /// `None` if the nodes did not agree on the time.
    pub(crate) at: Option<TimestampMs>,
}

impl Default for ProducerState {
    /// Creates the state for an empty log.
    fn default() -> Self {
        Self::with_producers_max(PRODUCERS_PER_PARTITION_MAX)
    }
}

impl ProducerState {
    /// Creates an empty state for at most `producers_max` producers.
    pub(super) fn with_producers_max(producers_max: usize) -> Self {
        Self {
            producers: BTreeMap::new(),
            by_age: BTreeSet::new(),
            forgotten: ForgottenProducers::default(),
            in_transaction: BTreeSet::new(),
            producers_max,
            expiry_mark: None,
        }
    }

    /// Applies a committed batch, with or without a producer id. Call this for every batch, in offset order.
    /// The batch is not validated again.
    pub fn apply(&mut self, header: &BatchHeader) {
        // Ignore control batches. They have a producer id, but no sequence.
        if let Ok(Some(batch)) = Sequenced::of(header) {
            self.remember(&batch, header);
        }
        if header.attributes.is_control() {
            self.in_transaction.remove(&header.producer_id);
        } else if header.attributes.is_transactional() {
            self.in_transaction.insert(header.producer_id);
        }
        while self.producers.len() > self.producers_max + self.in_transaction.len() {
            self.forget_longest_idle(Offset(i64::MAX));
        }
    }

    /// Names the producers that had an open transaction at the time of a snapshot.
    pub(crate) fn keep_until_marker(&mut self, producers: impl Iterator<Item = ProducerId>) {
        self.in_transaction.extend(producers);
    }

    /// Forgets the producers whose newest batch is below an offset.
    pub fn forget_before(&mut self, offset: Offset) {
        while self.forget_longest_idle(offset) {}
        self.forgotten.expire_before(offset);
    }

    /// Returns whether the producer's last sequence is known.
    pub fn knows(&self, producer: ProducerId) -> bool {
        self.position(producer).is_some()
    }

    /// Returns the number of known producers.
    pub fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// Returns the known producers, ordered by id.
    pub fn active(&self) -> Vec<ActiveProducer> {
        let active = self.producers.iter().map(|(id, entry)| ActiveProducer {
            id: *id,
            epoch: entry.epoch,
            last_sequence: entry.newest().last,
            last_timestamp: entry.newest().timestamp,
            transaction_start: None,
        });
        active.collect()
    }

    /// Encodes the state as versioned protobuf. Equal states have equal encodings.
    pub fn snapshot(&self) -> Bytes {
        snapshot::encode(&self.producers, &self.forgotten, self.expiry_mark)
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid snapshot. A snapshot is never restored partially, because
    /// the partition would then accept duplicates from the missing producers.
    pub fn restore(snapshot: &[u8]) -> Result<Self, ProducerSnapshotError> {
        Self::restore_with(snapshot, PRODUCERS_PER_PARTITION_MAX)
    }

    pub(super) fn restore_with(snapshot: &[u8], producers_max: usize) -> Result<Self, ProducerSnapshotError> {
        let (producers, forgotten, expiry_mark) = snapshot::decode(snapshot)?;
        let age = |(id, entry): (&ProducerId, &ProducerEntry)| (entry.newest().base_offset, *id);
        let by_age = producers.iter().map(age).gather();
        Ok(Self { producers, by_age, forgotten, in_transaction: BTreeSet::new(), producers_max, expiry_mark })
    }

    /// Returns the entry for a producer, if the producer is known.
    pub(super) fn entry(&self, producer: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&producer)
    }

    /// Returns the epoch and last sequence of a producer that is known or was forgotten recently.
    pub(super) fn position(&self, producer: ProducerId) -> Option<Position> {
        let known = self.entry(producer).map(ProducerEntry::position);
        known.or_else(|| self.forgotten.position(producer))
    }

    /// Adds a committed batch to the state. Ignores batches from fenced epochs.
    fn remember(&mut self, batch: &Sequenced, header: &BatchHeader) {
        let written = Written {
            first: batch.first,
            last: batch.last,
            base_offset: header.base_offset,
            timestamp: header.max_timestamp,
        };
        let before = self.producers.get(&batch.producer);
        if before.is_some_and(|before| before.epoch > batch.epoch) {
            return;
        }
        match before {
            Some(before) => drop(self.by_age.remove(&(before.newest().base_offset, batch.producer))),
            None => self.forgotten.remove(batch.producer),
        }
        match self.producers.get_mut(&batch.producer) {
            Some(entry) if entry.epoch == batch.epoch => entry.push(written),
            _ => {
                let entry = ProducerEntry::new(batch.epoch, written);
                self.producers.insert(batch.producer, entry);
            }
        }
        self.by_age.insert((written.base_offset, batch.producer));
        assert_eq!(
            self.by_age.len(),
            self.producers.len(),
            "each producer has one age, also {}",
            batch.producer
        );
    }

    /// Returns whether a producer without a transaction had its newest batch below this offset.
    fn forget_longest_idle(&mut self, below: Offset) -> bool {
        let is_idle = |(_, producer): &(Offset, ProducerId)| !self.in_transaction.contains(producer);
        let Some((_, producer)) = self.by_age.extract_if(..(below, ProducerId::NONE), is_idle).next() else {
            return false;
        };
        let entry = self.producers.remove(&producer).expect("`by_age` contains only known producers");
        self.forgotten.push(producer, entry.position(), entry.newest().base_offset);
        true
    }
}
