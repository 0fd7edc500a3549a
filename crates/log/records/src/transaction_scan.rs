//! Finds out which batches of a log are aborted. A transactional batch has the outcome of its producer's next marker.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::{Offset, ProducerId};

use crate::Batch;

/// Aborted transactions, each with the offsets from its first known record up to its marker (exclusive).
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct AbortedTransactions(BTreeMap<(ProducerId, Offset), Offset>);

impl AbortedTransactions {
    /// The offsets must not overlap those of the producer's other transactions.
    pub fn insert(&mut self, producer: ProducerId, offsets: Range<Offset>) {
        self.0.insert((producer, offsets.end), offsets.start);
    }

    /// Returns the offset of the marker that aborts a producer's record.
    pub fn marker_of(&self, producer: ProducerId, offset: Offset) -> Option<Offset> {
        let ((found, marker), first) = self.0.range((producer, offset.next())..).next()?;
        (*found == producer && *first <= offset).then_some(*marker)
    }

    /// Returns whether a batch has records of one of these transactions.
    pub fn contains(&self, batch: &Batch) -> bool {
        batch.is_transactional() && self.marker_of(batch.producer_id(), batch.base_offset()).is_some()
    }

    /// Returns the transactions, ordered by producer.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (ProducerId, Range<Offset>)> {
        self.0.iter().map(|((producer, marker), first)| (*producer, *first..*marker))
    }

    /// Forgets the transactions that have no records from `offset` on.
    pub fn forget_below(&mut self, offset: Offset) {
        self.0.retain(|(_, marker), _| *marker > offset);
    }
}

/// Follows the transactions in consecutive batches.
#[derive(Debug, Default)]
pub struct TransactionScan {
    /// The first offset of each transaction whose marker has not been seen.
    undecided: BTreeMap<ProducerId, Offset>,
    aborted: AbortedTransactions,
}

impl TransactionScan {
    /// Takes the next batch. If it begins at or after `wanted_below`, it matters only if it is a marker.
    pub fn add(&mut self, batch: &Batch, wanted_below: Offset) {
        if let Some(marker) = batch.marker() {
            if let Some(first) = self.undecided.remove(&marker.producer).filter(|_| !marker.is_commit) {
                self.aborted.insert(marker.producer, first..batch.base_offset());
            }
        } else if batch.is_transactional() && batch.base_offset() < wanted_below {
            self.undecided.entry(batch.producer_id()).or_insert(batch.base_offset());
        }
    }

    /// Decides those transactions that are known to be aborted, without their markers.
    pub fn abort_known(&mut self, known: &AbortedTransactions) {
        self.undecided.retain(|producer, first| {
            known
                .marker_of(*producer, *first)
                .map(|marker| self.aborted.insert(*producer, *first..marker))
                .is_none()
        });
    }

    /// Returns whether the outcome of each wanted batch is known.
    pub fn is_decided(&self) -> bool {
        self.undecided.is_empty()
    }

    /// Returns what has been found so far.
    pub fn aborted(&self) -> &AbortedTransactions {
        &self.aborted
    }
}
