//! Offsets that wait in their group's shard for the marker of their transaction.
//!
//! The markers of two producers can overtake each other. As in Kafka, the offset that was staged last wins.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{ProducerId, TransactionNumber};
use prost::Message;

use crate::Participant;
use crate::state::Change;

/// The staged offsets of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct StagedOffsets {
    /// Oldest first, one for each transaction, never empty.
    by_key: BTreeMap<OffsetKey, Vec<StagedOffset>>,
    /// The same offsets by producer id and number. Never empty.
    by_transaction: BTreeMap<(i64, i32), BTreeSet<OffsetKey>>,
    /// The last marker of each producer id.
    pub(crate) ends: BTreeMap<i64, OffsetsEnd>,
}

/// A group's place in a partition.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Message)]
pub struct OffsetKey {
    /// Name of the group.
    #[prost(string, tag = "1")]
    pub group: String,
    /// The partition that the group reads.
    #[prost(message, required, tag = "2")]
    pub partition: Participant,
}

/// An offset that the group has accepted, and gets if the transaction commits.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct StagedOffset {
    /// With `number`, names the transaction.
    #[prost(sfixed64, tag = "1")]
    pub producer_id: i64,
    /// The [`TransactionNumber`] with which the shard was enlisted.
    #[prost(int32, tag = "2")]
    pub number: i32,
    /// What the offset replaces.
    #[prost(message, required, tag = "3")]
    pub key: OffsetKey,
    /// The next offset to read.
    #[prost(int64, tag = "4")]
    pub offset: i64,
    /// Of the last record that was read.
    #[prost(int32, optional, tag = "5")]
    pub leader_epoch: Option<i32>,
    /// The client's own text.
    #[prost(string, tag = "6")]
    pub metadata: String,
    /// Whether it may be lower than the committed offset.
    #[prost(bool, tag = "7")]
    pub may_rewind: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub(crate) struct OffsetsEnd {
    #[prost(sfixed64, tag = "1")]
    pub(crate) producer_id: i64,
    #[prost(int32, tag = "2")]
    pub(crate) number: i32,
    #[prost(bool, tag = "3")]
    pub(crate) is_commit: bool,
    #[prost(int64, tag = "4")]
    pub(crate) at_ms: i64,
}

impl StagedOffset {
    pub(crate) fn transaction(&self) -> (i64, i32) {
        (self.producer_id, self.number)
    }
}

impl StagedOffsets {
    /// Returns whether the group's offset may still change, so that a new owner of the partition must wait (KIP-447).
    pub fn contains(&self, group: &str, partition: Participant) -> bool {
        !self.by_key.is_empty() && self.by_key.contains_key(&OffsetKey { group: group.to_owned(), partition })
    }

    /// Returns the transactions that have offsets here.
    pub fn transactions(&self) -> impl Iterator<Item = (ProducerId, TransactionNumber)> {
        self.by_transaction.keys().map(|(producer, number)| (ProducerId(*producer), TransactionNumber(*number)))
    }

    pub(crate) fn keys_of_group(&self, group: &str) -> Vec<OffsetKey> {
        let first = OffsetKey { group: group.to_owned(), partition: Participant::default() };
        self.by_key.range(first..).map(|(key, _)| key).take_while(|key| key.group == group).cloned().collect()
    }

    pub(crate) fn has_ended(&self, (producer_id, number): (i64, i32)) -> bool {
        self.ends
            .get(&producer_id)
            .is_some_and(|end| !TransactionNumber(number).is_after(TransactionNumber(end.number)))
    }

    pub(crate) fn count(&self, transaction: (i64, i32)) -> usize {
        self.by_transaction.get(&transaction).map_or(0, BTreeSet::len)
    }

    pub(crate) fn of(&self, transaction: (i64, i32)) -> impl Iterator<Item = &StagedOffset> {
        let keys = self.by_transaction.get(&transaction).into_iter().flatten();
        keys.flat_map(|key| &self.by_key[key]).filter(move |offset| offset.transaction() == transaction)
    }

    pub(crate) fn stage(&mut self, offset: &StagedOffset) {
        self.remove(&offset.key, |older| older.transaction() == offset.transaction());
        self.by_key.entry(offset.key.clone()).or_default().push(offset.clone());
        self.by_transaction.entry(offset.transaction()).or_default().insert(offset.key.clone());
    }

    pub(crate) fn end(&mut self, end: OffsetsEnd) {
        let transaction = (end.producer_id, end.number);
        for key in self.by_transaction.remove(&transaction).unwrap_or_default() {
            let mut is_superseded = end.is_commit;
            self.remove(&key, |offset| {
                let is_own = offset.transaction() == transaction;
                is_superseded &= !is_own;
                is_own || is_superseded
            });
        }
        if !self.has_ended(transaction) {
            self.ends.insert(end.producer_id, end);
        }
    }

    pub(crate) fn supersede(&mut self, key: &OffsetKey) {
        self.remove(key, |_| true);
    }

    /// Returns the records that create this state.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> {
        let ends = self.ends.values().copied().map(Change::OffsetsEnded);
        ends.chain(self.by_key.values().flatten().cloned().map(Change::OffsetStaged))
    }

    fn remove(&mut self, key: &OffsetKey, mut is_removed: impl FnMut(&StagedOffset) -> bool) {
        let Some(offsets) = self.by_key.get_mut(key) else { return };
        for removed in offsets.extract_if(.., |offset| is_removed(offset)) {
            if self
                .by_transaction
                .get_mut(&removed.transaction())
                .is_some_and(|keys| keys.remove(key) && keys.is_empty())
            {
                self.by_transaction.remove(&removed.transaction());
            }
        }
        if offsets.is_empty() {
            self.by_key.remove(key);
        }
    }
}
