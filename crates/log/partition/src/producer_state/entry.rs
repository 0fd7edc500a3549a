//! The most recent batches from one producer.

use std::collections::VecDeque;

use highwater_types::limits::PRODUCER_WINDOW_BATCHES;
use highwater_types::{Offset, ProducerEpoch, Sequence, TimestampMs};

use super::sequenced::{Position, Sequenced};

/// A committed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Written {
    pub(super) first: Sequence,
    pub(super) last: Sequence,
    pub(super) base_offset: Offset,
    /// Largest timestamp in the batch. With `LogAppendTime`, this is the append time.
    pub(super) timestamp: TimestampMs,
}

/// A producer's newest epoch, and its most recent batches in that epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProducerEntry {
    pub(super) epoch: ProducerEpoch,
    /// The producer's most recent batches in `epoch`, sorted by offset. `1 ≤ len ≤ PRODUCER_WINDOW_BATCHES`.
    batches: VecDeque<Written>,
}

impl ProducerEntry {
    /// Creates an entry from a producer's first batch, or from its first batch in a new epoch.
    pub(super) fn new(epoch: ProducerEpoch, batch: Written) -> Self {
        Self { epoch, batches: VecDeque::from([batch]) }
    }

    /// Adds a batch. If the window is full, removes the oldest batch first.
    pub(super) fn push(&mut self, batch: Written) {
        if self.batches.len() == PRODUCER_WINDOW_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    /// Returns the batches in the window, oldest first.
    pub(super) fn batches(&self) -> impl ExactSizeIterator<Item = &Written> {
        self.batches.iter()
    }

    /// Returns the newest batch.
    pub(super) fn newest(&self) -> &Written {
        self.batches.back().expect("an entry has at least one batch")
    }

    /// Returns the epoch and the last sequence of the newest batch.
    pub(super) fn position(&self) -> Position {
        Position { epoch: self.epoch, last: self.newest().last }
    }

    /// Returns the committed batch that `batch` duplicates, if any.
    pub(super) fn find(&self, batch: &Sequenced) -> Option<&Written> {
        let same = |it: &&Written| it.first == batch.first && it.last == batch.last;
        self.batches.iter().find(same).filter(|_| self.epoch == batch.epoch)
    }
}
