//! Read positions of all partitions assigned to a session. Performs no I/O.

use std::collections::BTreeMap;
use std::ops::Bound;

use highwater_gateway::LeaderHint;
use highwater_types::{PartitionId, limits};
use tokio::time::Instant;

use super::leader_fetches::{Address, Wanted, address_of};
use super::partition_cursor::{Key, PartitionCursor};

/// A session's read positions.
#[derive(Debug, Default)]
pub(super) struct PartitionCursors {
    cursor: BTreeMap<PartitionId, PartitionCursor>,
    /// Serial number of the latest assignment (see [`Key`]).
    serial: u64,
}

impl PartitionCursors {
    /// Adds a newly assigned partition.
    pub(super) fn begin(&mut self, partition: PartitionId, topic: &str) {
        self.serial += 1;
        let key = Key { partition, serial: self.serial };
        self.cursor.insert(partition, PartitionCursor::new(key, topic.to_owned()));
    }

    /// Removes a partition that is no longer assigned.
    pub(super) fn end(&mut self, partition: PartitionId) {
        self.cursor.remove(&partition);
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut PartitionCursor> {
        self.cursor.values_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PartitionCursor> {
        self.cursor.values()
    }

    pub(super) fn get_mut(&mut self, partition: PartitionId) -> Option<&mut PartitionCursor> {
        self.cursor.get_mut(&partition)
    }

    /// Returns the cursor for an assignment, or `None` if the assignment has ended.
    pub(super) fn current(&mut self, key: Key) -> Option<&mut PartitionCursor> {
        self.cursor.get_mut(&key.partition).filter(|cursor| cursor.key == key)
    }

    /// Returns the time of the next retry.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.cursor.values().filter_map(|cursor| cursor.retry_at).min()
    }

    /// Returns the partitions to fetch from a leader, starting with the one that follows `after`, so that
    /// partitions are read round-robin. Also returns the leader, or `None` if it is this node.
    pub(super) fn wanted_of(
        &self,
        address: &Address,
        after: Option<PartitionId>,
    ) -> (Vec<Wanted>, Option<LeaderHint>) {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let behind = self.cursor.range((after, Bound::Unbounded));
        let in_turn = behind.chain(&self.cursor).take(self.cursor.len()).map(|(_, cursor)| cursor);
        let its = in_turn.filter(|cursor| address_of(cursor.leader.as_ref()) == *address);
        let mut leader = None;
        let wanted = its.filter_map(|cursor| {
            let offset = cursor.offset()?;
            leader.clone_from(&cursor.leader);
            Some(Wanted { key: cursor.key, topic: cursor.topic.clone(), offset })
        });
        let wanted = wanted.take(limits::PARTITIONS_PER_REQUEST_MAX).collect();
        (wanted, leader)
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{Offset, PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::group_session::partition_cursor::CursorPosition;

    fn partition(index: u32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(1)), index: PartitionIndex(index) }
    }

    fn all_at_0(count: u32) -> PartitionCursors {
        let mut partitions = PartitionCursors::default();
        (0..count).for_each(|index| partitions.begin(partition(index), "orders"));
        partitions.iter_mut().for_each(|cursor| cursor.place = CursorPosition::At(Offset(0)));
        partitions
    }

    fn in_turn(partitions: &PartitionCursors, after: Option<u32>) -> Vec<u32> {
        let (wanted, _) = partitions.wanted_of(&None, after.map(partition));
        wanted.iter().map(|wanted| wanted.key.partition.index.0).collect()
    }

    #[test]
    fn the_partition_that_returned_records_last_comes_last() {
        let partitions = all_at_0(4);
        assert_eq!(in_turn(&partitions, None), [0, 1, 2, 3]);
        assert_eq!(in_turn(&partitions, Some(1)), [2, 3, 0, 1]);
        assert_eq!(in_turn(&partitions, Some(3)), [0, 1, 2, 3]);
    }

    #[test]
    fn partitions_that_failed_or_have_no_position_are_not_read() {
        let mut partitions = all_at_0(3);
        partitions.begin(partition(3), "orders");
        partitions.iter_mut().nth(1).expect("there are four").fail();
        assert_eq!(in_turn(&partitions, None), [0, 2]);
        assert!(partitions.next_retry().is_some());
    }

    #[test]
    fn results_of_an_earlier_assignment_are_ignored() {
        let mut partitions = all_at_0(1);
        let earlier = partitions.wanted_of(&None, None).0[0].key;
        assert!(partitions.current(earlier).is_some());
        partitions.end(partition(0));
        partitions.begin(partition(0), "orders");
        assert!(partitions.current(earlier).is_none());
    }
}
