//! Queues rebalance events until they are reported to the application. Lost partitions are reported first, then
//! revoked ones, then assigned ones. Performs no I/O.
//!
//! Invariants:
//! - The reports for each partition alternate: first assigned, then revoked or lost, then assigned again.
//! - The queue never holds more partitions than the member owns plus those it has lost.
//! - The application identifies partitions by topic name, so the first invariant must hold even if a topic is
//!   recreated. The new topic's partitions are reported as assigned only after those of the old topic have been
//!   reported as revoked or lost.

use std::collections::BTreeSet;

use highwater_group_member::membership::Change;
use highwater_types::PartitionId;

/// The next event to report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// These partitions were lost, and other members may already own them.
    Lost(BTreeSet<PartitionId>),
    /// The application has finished processing records from these partitions, so they can be released.
    Revoked(BTreeSet<PartitionId>),
    /// The member can start reading these partitions.
    Assigned(BTreeSet<PartitionId>),
}

/// Rebalance events that have not been reported yet.
#[derive(Debug, Default)]
pub(crate) struct PendingRebalance {
    /// Partitions reported to the application as assigned, but not yet as revoked or lost.
    announced: BTreeSet<PartitionId>,
    lost: BTreeSet<PartitionId>,
    revoked: BTreeSet<PartitionId>,
    assigned: BTreeSet<PartitionId>,
    /// Partitions taken from `assigned` and about to be reported.
    starting: BTreeSet<PartitionId>,
    /// Released partitions that have not been reported to the coordinator yet.
    released: BTreeSet<PartitionId>,
}

impl PendingRebalance {
    pub(crate) fn change(&mut self, change: &Change) {
        for partition in change.lost.iter() {
            self.assigned.remove(&partition);
            self.starting.remove(&partition);
            self.revoked.remove(&partition);
            self.released.remove(&partition);
            if self.announced.contains(&partition) {
                self.lost.insert(partition);
            }
        }
        for partition in change.revoked.iter() {
            if self.announced.contains(&partition) && !self.lost.contains(&partition) {
                self.revoked.insert(partition);
            } else {
                // The application has not been notified of this partition yet.
                self.assigned.remove(&partition);
                self.starting.remove(&partition);
                self.released.insert(partition);
            }
        }
        self.assigned.extend(change.assigned.iter());
    }

    /// Returns the next event to report. A partition is not reported as revoked while the application is still
    /// processing one of its records.
    pub(crate) fn next(&mut self, processing: Option<PartitionId>) -> Option<Step> {
        if !self.lost.is_empty() {
            return Some(Step::Lost(self.lost.clone()));
        }
        let (waiting, ready): (BTreeSet<_>, BTreeSet<_>) =
            self.revoked.iter().copied().partition(|partition| Some(*partition) == processing);
        if !ready.is_empty() {
            self.revoked = waiting;
            return Some(Step::Revoked(ready));
        }
        // While the application is processing a record from a lost partition, do not announce new partitions.
        // If the topic was recreated, a new partition can have the same topic name and index as the lost one,
        // and committing the old record's offset would affect the new partition. Waiting delays no records,
        // because the application requests none while it is processing one.
        let holds_back = processing.is_some_and(|processing| !self.announced.contains(&processing));
        if !self.assigned.is_empty() && self.revoked.is_empty() && !holds_back {
            self.starting = std::mem::take(&mut self.assigned);
            return Some(Step::Assigned(self.starting.clone()));
        }
        None
    }

    /// Returns true if a lost or revoked partition must be reported before any new ones. Ignores a revoked
    /// partition while the application is still processing one of its records.
    pub(crate) fn is_urgent(&self, processing: Option<PartitionId>) -> bool {
        !self.lost.is_empty() || self.revoked.iter().any(|partition| Some(*partition) != processing)
    }

    /// Returns true if any of these partitions was lost and the application has not been notified yet.
    pub(crate) fn has_lost(&self, partitions: &BTreeSet<PartitionId>) -> bool {
        !self.lost.is_disjoint(partitions)
    }

    /// Returns true if an event is waiting for the application to finish processing a record from this
    /// partition.
    pub(crate) fn waits_for(&self, partition: PartitionId) -> bool {
        self.revoked.contains(&partition) || !self.announced.contains(&partition)
    }

    /// Marks the new partitions that satisfy `known` as reported, and returns them. The others are reported
    /// later.
    pub(crate) fn announce_assigned(&mut self, known: impl Fn(PartitionId) -> bool) -> BTreeSet<PartitionId> {
        let (announced, rest) =
            std::mem::take(&mut self.starting).into_iter().partition(|partition| known(*partition));
        self.announced.extend(&announced);
        self.assigned.extend::<BTreeSet<_>>(rest);
        announced
    }

    /// Returns true if the partition was reported as assigned and has not been revoked or lost since.
    pub(crate) fn should_start(&self, partition: PartitionId) -> bool {
        self.announced.contains(&partition)
            && !self.lost.contains(&partition)
            && !self.revoked.contains(&partition)
    }

    /// Removes lost partitions after the application has been notified.
    pub(crate) fn confirm_lost(&mut self, partitions: &BTreeSet<PartitionId>) {
        for partition in partitions {
            self.lost.remove(partition);
            self.announced.remove(partition);
        }
    }

    /// Marks partitions as released. If any of them were lost in the meantime, the loss is still reported.
    pub(crate) fn confirm_released(&mut self, partitions: &BTreeSet<PartitionId>) {
        for partition in partitions.difference(&self.lost) {
            self.announced.remove(partition);
            self.released.insert(*partition);
        }
    }

    /// Returns the partitions reported to the application as assigned, but not yet as revoked or lost.
    pub(crate) fn announced(&self) -> &BTreeSet<PartitionId> {
        &self.announced
    }

    /// Takes the partitions released since the last call.
    pub(crate) fn take_released(&mut self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.released)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_types::{PartitionIndex, TopicId};

    fn id(index: u32) -> PartitionId {
        // A single topic is enough for these tests.
        let topic = TopicId("11111111-2222-4333-8444-555555555555".parse().expect("an id"));
        PartitionId { topic, index: PartitionIndex(index) }
    }

    fn set(indexes: &[u32]) -> BTreeSet<PartitionId> {
        indexes.iter().map(|index| id(*index)).collect()
    }

    fn change(assigned: &[u32], revoked: &[u32], lost: &[u32]) -> Change {
        let of = |indexes: &[u32]| indexes.iter().map(|index| id(*index)).collect();
        Change { assigned: of(assigned), revoked: of(revoked), lost: of(lost) }
    }

    /// Returns the state after these partitions have been reported as assigned.
    fn with(indexes: &[u32]) -> PendingRebalance {
        let mut rebalance = PendingRebalance::default();
        rebalance.change(&change(indexes, &[], &[]));
        assert_eq!(rebalance.next(None), Some(Step::Assigned(set(indexes))));
        assert_eq!(rebalance.announce_assigned(|_| true), set(indexes));
        rebalance
    }

    #[test]
    fn a_revoked_partition_in_use_is_released_when_the_application_is_done() {
        let mut rebalance = with(&[0, 1]);
        rebalance.change(&change(&[], &[0, 1], &[]));
        assert_eq!(rebalance.next(Some(id(0))), Some(Step::Revoked(set(&[1]))));
        rebalance.confirm_released(&set(&[1]));
        assert_eq!((rebalance.take_released(), rebalance.next(Some(id(0)))), (set(&[1]), None));
        assert!(rebalance.waits_for(id(0)) && !rebalance.is_urgent(Some(id(0))) && rebalance.is_urgent(None));
        assert_eq!(rebalance.next(None), Some(Step::Revoked(set(&[0]))));
    }

    #[test]
    fn a_partition_of_a_recreated_topic_is_reported_after_the_old_one_is_released() {
        let successor = PartitionId {
            topic: TopicId("22222222-2222-4333-8444-555555555555".parse().expect("an id")),
            ..id(0)
        };
        let mut rebalance = with(&[0]);
        rebalance.change(&change(&[], &[0], &[]));
        rebalance.change(&Change { assigned: [successor].into_iter().collect(), ..Change::default() });
        assert_eq!(rebalance.next(Some(id(0))), None);
        assert_eq!(rebalance.next(None), Some(Step::Revoked(set(&[0]))));
        rebalance.confirm_released(&set(&[0]));
        assert_eq!(rebalance.next(None), Some(Step::Assigned([successor].into())));
    }

    #[test]
    fn a_lost_partition_in_use_delays_the_next_assignment() {
        let mut rebalance = with(&[0]);
        rebalance.change(&change(&[], &[], &[0]));
        rebalance.change(&change(&[0], &[], &[]));
        assert_eq!(rebalance.next(Some(id(0))), Some(Step::Lost(set(&[0]))));
        rebalance.confirm_lost(&set(&[0]));
        assert_eq!((rebalance.next(Some(id(0))), rebalance.waits_for(id(0))), (None, true));
        assert_eq!(rebalance.next(None), Some(Step::Assigned(set(&[0]))));
    }

    #[test]
    fn a_partition_that_is_revoked_before_it_was_reported_is_released_silently() {
        let mut rebalance = PendingRebalance::default();
        rebalance.change(&change(&[0, 1, 2], &[], &[]));
        rebalance.change(&change(&[], &[0], &[]));
        assert_eq!(rebalance.next(None), Some(Step::Assigned(set(&[1, 2]))));
        rebalance.change(&change(&[], &[1], &[]));
        assert_eq!(rebalance.take_released(), set(&[0, 1]));
        assert_eq!(rebalance.announce_assigned(|_| true), set(&[2]));
        assert_eq!(*rebalance.announced(), set(&[2]));
    }

    #[test]
    fn a_partition_that_is_lost_during_its_revocation_is_reported_and_not_released() {
        let mut rebalance = with(&[0]);
        rebalance.change(&change(&[], &[0], &[]));
        assert_eq!(rebalance.next(None), Some(Step::Revoked(set(&[0]))));
        rebalance.change(&change(&[], &[], &[0]));
        assert!(rebalance.has_lost(&set(&[0])));
        rebalance.confirm_released(&set(&[0]));
        // The partition is reassigned before the application learns about the loss.
        rebalance.change(&change(&[0], &[], &[]));
        assert_eq!(rebalance.next(None), Some(Step::Lost(set(&[0]))));
        rebalance.confirm_lost(&set(&[0]));
        assert_eq!(rebalance.take_released(), set(&[]));
        assert_eq!(rebalance.next(None), Some(Step::Assigned(set(&[0]))));
        rebalance.change(&change(&[], &[], &[0]));
        assert_eq!(
            (rebalance.announce_assigned(|_| true), rebalance.next(None)),
            (set(&[]), None),
            "nobody heard of it"
        );
    }

    #[test]
    fn a_partition_without_a_known_start_offset_is_postponed() {
        let mut rebalance = PendingRebalance::default();
        rebalance.change(&change(&[0, 1], &[], &[]));
        assert_eq!(rebalance.next(None), Some(Step::Assigned(set(&[0, 1]))));
        assert_eq!(rebalance.announce_assigned(|partition| partition == id(0)), set(&[0]));
        assert_eq!(rebalance.next(None), Some(Step::Assigned(set(&[1]))));
    }
}
