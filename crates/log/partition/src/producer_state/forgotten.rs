//! The last sequences of producers whose batches the partition has forgotten. They allow a producer that
//! returns after a long pause to continue its sequence without a new epoch. Duplicates of its old batches can
//! no longer be recognized as duplicates. However, they are rejected as out of order, so they are never written
//! twice.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::limits::{EXPIRED_PRODUCERS_MAX, FORGOTTEN_PRODUCERS_MAX};
use highwater_types::{Offset, ProducerId};

use super::sequenced::Position;

/// Epochs and last sequences of the most recently forgotten producers. Invariant: both collections have the same producers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ForgottenProducers {
    /// Each with the offset of its newest batch.
    positions: BTreeMap<ProducerId, (Position, Offset)>,
    by_age: BTreeSet<(Offset, ProducerId)>,
}

impl ForgottenProducers {
    /// Returns the epoch and last sequence of a forgotten producer.
    pub(super) fn position(&self, producer: ProducerId) -> Option<Position> {
        self.positions.get(&producer).map(|(position, _)| *position)
    }

    /// Adds a producer whose newest batch is at an offset. If there are too many, removes the oldest one.
    pub(super) fn push(&mut self, producer: ProducerId, position: Position, newest: Offset) {
        assert!(self.positions.insert(producer, (position, newest)).is_none(), "{producer} is forgotten twice");
        self.by_age.insert((newest, producer));
        self.shrink(FORGOTTEN_PRODUCERS_MAX, Offset(i64::MAX));
    }

    /// Frees the memory of most producers whose newest batch is below an offset.
    pub(super) fn expire_before(&mut self, offset: Offset) {
        self.shrink(EXPIRED_PRODUCERS_MAX, offset);
    }

    fn shrink(&mut self, count: usize, below: Offset) {
        while self.by_age.len() > count
            && let Some((_, producer)) = self.by_age.first().copied().filter(|(newest, _)| *newest < below)
        {
            self.remove(producer);
        }
    }

    /// Removes a forgotten producer that is active again.
    pub(super) fn remove(&mut self, producer: ProducerId) {
        if let Some((_, newest)) = self.positions.remove(&producer) {
            self.by_age.remove(&(newest, producer));
        }
    }

    /// Returns the producers with the offsets of their newest batches, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (ProducerId, Position, Offset)> {
        self.by_age.iter().map(|(newest, producer)| (*producer, self.positions[producer].0, *newest))
    }
}
