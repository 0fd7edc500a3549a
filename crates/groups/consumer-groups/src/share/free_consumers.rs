//! The consumers of a share group that have capacity left, separately for each partition.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use highwater_types::PartitionId;

use crate::ids::MemberId;

/// Sort key that determines which consumer receives the next record. Consumers are sorted by priority, then by
/// the number of records they hold (fewest first), then by the time of their last delivery (oldest first).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    pub(super) priority: Reverse<i32>,
    pub(super) held: usize,
    pub(super) last_turn: u64,
    pub(super) consumer: MemberId,
    pub(super) takes_one: bool,
}

impl Turn {
    /// Returns whether the consumer may receive a record. `only` is set if the queue delivers to one consumer at a
    /// time. Consumers that want a single record get it anyway.
    fn may_receive(&self, only: Option<&Option<MemberId>>) -> bool {
        only.is_none_or(|active| self.takes_one || active.as_ref() == Some(&self.consumer))
    }
}

/// The consumers with capacity, in the order in which they receive the next records of a partition. Consumers
/// can read different partitions.
#[derive(Debug, Clone, Default)]
pub(super) struct FreeConsumers(BTreeMap<PartitionId, BTreeSet<Turn>>);

impl FreeConsumers {
    /// Returns the consumer that receives the next record of a partition. `only` is set if the queue delivers to one
    /// consumer at a time.
    pub(super) fn next(&self, partition: PartitionId, only: Option<&Option<MemberId>>) -> Option<&Turn> {
        self.0.get(&partition)?.iter().find(|turn| turn.may_receive(only))
    }

    /// Adds a consumer that reads these partitions.
    pub(super) fn insert(&mut self, partitions: &[PartitionId], turn: &Turn) {
        for partition in partitions {
            self.0.entry(*partition).or_default().insert(turn.clone());
        }
    }

    /// Removes a consumer. `partitions` and `turn` must be the same as when it was added.
    pub(super) fn remove(&mut self, partitions: &[PartitionId], turn: &Turn) {
        for partition in partitions {
            if let Some(free) = self.0.get_mut(partition) {
                free.remove(turn);
                if free.is_empty() {
                    self.0.remove(partition);
                }
            }
        }
    }
}
