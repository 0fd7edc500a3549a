//! The last sequences of producers whose batches the partition has forgotten. They allow a producer that
//! returns after a long pause to continue its sequence without a new epoch. Duplicates of its old batches can
//! no longer be recognized as duplicates. However, they are rejected as out of order, so they are never written
//! twice.

use std::collections::VecDeque;

use highwater_types::ProducerId;
use highwater_types::limits::FORGOTTEN_PRODUCERS_MAX;

use super::sequenced::Position;

/// Epochs and last sequences of the most recently forgotten producers, in the order in which they were
/// forgotten. Each producer appears once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ForgottenProducers(VecDeque<(ProducerId, Position)>);

impl ForgottenProducers {
    /// Returns the epoch and last sequence of a forgotten producer.
    pub(super) fn position(&self, producer: ProducerId) -> Option<Position> {
        self.0.iter().find(|(id, _)| *id == producer).map(|(_, position)| *position)
    }

    /// Adds a producer. If the list is full, removes the oldest entry first.
    pub(super) fn push(&mut self, producer: ProducerId, position: Position) {
        if self.0.len() == FORGOTTEN_PRODUCERS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((producer, position));
    }

    /// Removes a forgotten producer that is active again.
    pub(super) fn remove(&mut self, producer: ProducerId) {
        self.0.retain(|(id, _)| *id != producer);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(ProducerId, Position)> {
        self.0.iter()
    }
}
