//! The markers that partitions have missed because their topic was deleted. The topic may come back (T7).
//!
//! They outlive their transactional id. A partition is owed at most one marker of each producer id, and nothing once its
//! topic is erased.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{PartitionId, ProducerId, TransactionNumber};

use crate::{Markers, TransactionKey};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct OwedMarkers {
    /// Each entry has a participant.
    by_transaction: BTreeMap<TransactionKey, Markers>,
}

impl OwedMarkers {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Markers> {
        self.by_transaction.values()
    }

    /// Returns who is owed the marker of a transaction.
    pub(crate) fn participants(&self, transaction: TransactionKey) -> &[PartitionId] {
        self.by_transaction.get(&transaction).map(|owed| owed.participants.as_slice()).unwrap_or_default()
    }

    /// Returns whether one of the participants is owed a marker of this producer.
    pub(crate) fn concern(&self, producer: ProducerId, participants: &BTreeSet<PartitionId>) -> bool {
        let key = |number| TransactionKey { producer, number: TransactionNumber(number) };
        let of_producer = self.by_transaction.range(key(i32::MIN)..=key(i32::MAX));
        of_producer.flat_map(|(_, owed)| &owed.participants).any(|owed| participants.contains(owed))
    }

    pub(crate) fn replace(&mut self, markers: Markers) {
        if markers.participants.is_empty() {
            self.by_transaction.remove(&markers.transaction());
        } else {
            self.by_transaction.insert(markers.transaction(), markers);
        }
    }
}
