//! [`InFlight`]: idempotent producers' batches that the leader has proposed but not applied yet.
//!
//! The leader checks new batches against this list. The list must therefore contain every batch from an
//! idempotent producer that can still be applied. To ensure this, the leader must:
//! - clear the in-flight batches when its term ends
//! - accept no batch until an entry from its own term is applied
//! - after a proposal with an unknown outcome, accept no batch until the outcome of every proposal is known.
//!   Otherwise, a producer's later batch could be appended before the retry of an earlier one.

use std::collections::{BTreeMap, VecDeque};

use highwater_records::BatchHeader;
use highwater_types::{Offset, ProducerId, TimestampMs, mutant};

use super::error::SequenceError;
use super::sequenced::{FirstSequence, Position, Sequenced};
use super::state::ProducerState;

/// Result of checking a batch against its producer's most recent batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The batch continues the sequence and can be proposed.
    New,
    /// The batch is already committed.
    Duplicate {
        /// Offset of the first record in the original batch.
        base_offset: Offset,
        /// Largest timestamp in the original batch.
        timestamp: TimestampMs,
    },
    /// A batch with the same sequences has already been proposed. The caller must wait for the outcome of that
    /// proposal.
    InFlight {
        /// Identifies the original proposal: the number passed to [`InFlight::insert`].
        number: u64,
    },
}

/// In-flight batches, by producer.
#[derive(Debug, Default)]
pub struct InFlight {
    /// Each producer's batches, in proposal order. A producer without in-flight batches has no entry.
    producers: BTreeMap<ProducerId, VecDeque<Proposed>>,
    /// Producer of each in-flight batch, keyed by proposal number.
    numbers: BTreeMap<u64, ProducerId>,
}

#[derive(Debug, Clone, Copy)]
struct Proposed {
    number: u64,
    batch: Sequenced,
}

impl InFlight {
    /// Checks a batch against its producer's in-flight and committed batches. A batch without a producer id
    /// is always new.
    ///
    /// # Errors
    /// Returns a [`SequenceError`] if the batch does not continue the producer's sequence.
    pub fn check(
        &self,
        applied: &ProducerState,
        header: &BatchHeader,
        first: FirstSequence,
    ) -> Result<Verdict, SequenceError> {
        let Some(batch) = Sequenced::of(header)? else {
            return Ok(Verdict::New);
        };
        if first == FirstSequence::OfWriter && mutant!(WriteRepeats) {
            return Ok(Verdict::New);
        }
        let entry = applied.entry(batch.producer);
        let proposed = self.producers.get(&batch.producer);
        if let Some(original) = proposed.and_then(|all| all.iter().find(|it| it.batch == batch)) {
            return Ok(Verdict::InFlight { number: original.number });
        }
        if let Some(original) = entry.and_then(|entry| entry.find(&batch)) {
            let (base_offset, timestamp) = (original.base_offset, original.timestamp);
            return Ok(Verdict::Duplicate { base_offset, timestamp });
        }
        let newest = proposed
            .and_then(VecDeque::back)
            .map(|newest| Position { epoch: newest.batch.epoch, last: newest.batch.last });
        batch.follow(newest.or_else(|| applied.position(batch.producer)), first)?;
        Ok(Verdict::New)
    }

    /// Adds a batch that is about to be proposed and for which [`InFlight::check`] returned [`Verdict::New`].
    /// `number` must be greater than all previous ones. Ignores batches without a producer id.
    pub fn insert(&mut self, header: &BatchHeader, number: u64) {
        let Ok(Some(batch)) = Sequenced::of(header) else {
            return;
        };
        let newest = self.numbers.last_key_value().map(|(newest, _)| *newest);
        assert!(newest.is_none_or(|newest| newest < number), "numbers must increase: {newest:?}, {number}");
        self.numbers.insert(number, batch.producer);
        self.producers.entry(batch.producer).or_default().push_back(Proposed { number, batch });
    }

    /// Removes an applied batch and all earlier batches from the same producer. The earlier ones have either
    /// been applied or never will be. Ignores unknown numbers, for example after [`InFlight::clear`].
    ///
    /// Call this only after [`ProducerState::apply`], so that at least one of the two structures always
    /// contains the batch.
    pub fn remove(&mut self, number: u64) {
        let Some(producer) = self.numbers.get(&number).copied() else {
            return;
        };
        let Some(queue) = self.producers.get_mut(&producer) else {
            return;
        };
        while let Some(oldest) = queue.front().filter(|oldest| oldest.number <= number) {
            self.numbers.remove(&oldest.number);
            queue.pop_front();
        }
        if queue.is_empty() {
            self.producers.remove(&producer);
        }
    }

    /// Removes all batches.
    pub fn clear(&mut self) {
        self.producers.clear();
        self.numbers.clear();
    }

    /// Returns the number of in-flight batches with a producer id.
    pub fn len(&self) -> usize {
        self.numbers.len()
    }

    /// Returns whether there are no in-flight batches with a producer id.
    pub fn is_empty(&self) -> bool {
        self.numbers.is_empty()
    }
}
