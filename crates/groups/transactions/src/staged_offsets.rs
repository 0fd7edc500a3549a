//! Offsets that wait in their group's shard for the marker of their transaction.
//!
//! The markers of two producers can overtake each other. As in Kafka, the offset that was staged last wins.
//!
//! Invariant: `by_key` and `by_transaction` list the same offsets, and neither has an empty entry.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerId, TimestampMs, TopicId};
use uuid::Uuid;

use crate::state::Change;
use crate::{Outcome, TransactionKey};

/// The staged offsets of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct StagedOffsets {
    /// Each list has one offset for each transaction, oldest first.
    by_key: BTreeMap<OffsetKey, Vec<StagedOffset>>,
    by_transaction: BTreeMap<TransactionKey, BTreeSet<OffsetKey>>,
    /// The last marker of each producer, so that an offset that it has overtaken is refused (T1).
    ends: BTreeMap<ProducerId, OffsetsEnd>,
}

/// A group's place in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct OffsetKey {
    /// Name of the group.
    pub group: String,
    /// The partition that the group reads.
    pub partition: PartitionId,
}

/// An offset that the group has accepted, and gets if the transaction commits.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct StagedOffset {
    /// The transaction in which the shard was enlisted.
    pub transaction: TransactionKey,
    /// What the offset replaces.
    pub key: OffsetKey,
    /// The next offset to read.
    pub offset: Offset,
    /// The leader epoch of the last record that was read.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The client's own text.
    pub metadata: String,
    /// Whether it may be lower than the committed offset.
    pub may_rewind: bool,
}

/// A marker that the shard has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct OffsetsEnd {
    pub(crate) transaction: TransactionKey,
    pub(crate) outcome: Outcome,
    pub(crate) at: TimestampMs,
}

impl StagedOffsets {
    /// Returns whether the group's offset may still change, so that a new owner of the partition must wait (KIP-447).
    pub fn contains(&self, group: &str, partition: PartitionId) -> bool {
        // Most shards have no staged offsets, and then need not allocate a key.
        !self.by_key.is_empty() && self.by_key.contains_key(&OffsetKey { group: group.to_owned(), partition })
    }

    /// Returns the transactions that have offsets here.
    pub fn transactions(&self) -> impl Iterator<Item = TransactionKey> {
        self.by_transaction.keys().copied()
    }

    pub(crate) fn keys_of_group(&self, group: &str) -> Vec<OffsetKey> {
        let lowest = PartitionId { topic: TopicId(Uuid::nil()), index: PartitionIndex(0) };
        let first = OffsetKey { group: group.to_owned(), partition: lowest };
        self.by_key.range(first..).map(|(key, _)| key).take_while(|key| key.group == group).cloned().collect()
    }

    pub(crate) fn has_ended(&self, transaction: TransactionKey) -> bool {
        self.ends
            .get(&transaction.producer)
            .is_some_and(|end| !transaction.number.is_after(end.transaction.number))
    }

    pub(crate) fn count(&self, transaction: TransactionKey) -> usize {
        self.by_transaction.get(&transaction).map_or(0, BTreeSet::len)
    }

    pub(crate) fn of(&self, transaction: TransactionKey) -> impl Iterator<Item = &StagedOffset> {
        let keys = self.by_transaction.get(&transaction).into_iter().flatten();
        keys.flat_map(|key| &self.by_key[key]).filter(move |offset| offset.transaction == transaction)
    }

    pub(crate) fn stage(&mut self, offset: StagedOffset) {
        self.remove(&offset.key, |older| older.transaction == offset.transaction);
        let is_new = self.by_transaction.entry(offset.transaction).or_default().insert(offset.key.clone());
        assert!(is_new, "{offset:?} is listed under its transaction, but not under its key");
        self.by_key.entry(offset.key.clone()).or_default().push(offset);
    }

    /// Removes the transaction's offsets. A commit also removes the older ones with the same keys, which it supersedes.
    pub(crate) fn end(&mut self, end: OffsetsEnd) {
        let OffsetsEnd { transaction, outcome, .. } = end;
        for key in self.by_transaction.get(&transaction).cloned().unwrap_or_default() {
            let mut is_older = true;
            self.remove(&key, |offset| {
                let is_own = offset.transaction == transaction;
                is_older &= !is_own;
                is_own || (is_older && outcome == Outcome::Commit)
            });
        }
        assert_eq!(self.count(transaction), 0, "offsets of {transaction:?} outlive its marker");
        if !self.has_ended(transaction) {
            self.ends.insert(transaction.producer, end);
        }
    }

    pub(crate) fn supersede(&mut self, key: &OffsetKey) {
        self.remove(key, |_| true);
    }

    /// Returns whether [`StagedOffsets::forget_ends`] would change anything.
    pub(crate) fn has_ends(&self, until: TimestampMs) -> bool {
        self.ends.values().any(|end| end.at <= until)
    }

    /// Forgets the markers that arrived up to this time, inclusive.
    pub(crate) fn forget_ends(&mut self, until: TimestampMs) {
        self.ends.retain(|_, end| end.at > until);
    }

    /// Returns the changes that create this state.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> {
        let ends = self.ends.values().copied().map(Change::OffsetsEnded);
        ends.chain(self.by_key.values().flatten().cloned().map(Change::OffsetStaged))
    }

    /// Calls `is_removed` for each offset with this key, oldest first.
    fn remove(&mut self, key: &OffsetKey, mut is_removed: impl FnMut(&StagedOffset) -> bool) {
        let Some(offsets) = self.by_key.get_mut(key) else { return };
        for removed in offsets.extract_if(.., |offset| is_removed(offset)) {
            let keys = self.by_transaction.entry(removed.transaction).or_default();
            let was_listed = keys.remove(key);
            assert!(was_listed, "{removed:?} is listed under its key, but not under its transaction");
            if keys.is_empty() {
                self.by_transaction.remove(&removed.transaction);
            }
        }
        if offsets.is_empty() {
            self.by_key.remove(key);
        }
    }
}
