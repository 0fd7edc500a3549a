//! Decides when the committed offsets of a group expire (`offsets.retention.minutes`).
//!
//! A group without offsets would process its records again. The time therefore begins only when the topic's retention has
//! deleted those records. Kafka's members keep Kafka's rule, because many use a new group for each run.

use std::time::Duration;

use highwater_types::{PartitionId, TimestampMs, TopicId, mutant};

use super::decision_builder::DecisionBuilder;
use crate::deadlines::Due;
use crate::group::Group;
use crate::ids::GroupName;
use crate::record::{CommittedOffset, GroupChange, GroupKind};

impl DecisionBuilder<'_> {
    /// Deletes expired offsets. Deletes a whole group if it has been empty for the retention time and has no
    /// unexpired offsets.
    pub(super) fn check_offsets(&mut self) {
        let names: Vec<GroupName> = self.coordinator.state.groups().map(|(name, _)| name.clone()).collect();
        for name in names {
            let is_joining = self.coordinator.is_joining(&name);
            let Some(group) = self.group(&name).filter(|_| !is_joining) else { continue };
            let expired = self.expired_offsets(group);
            let is_past_retention = group.head().empty_since.is_some_and(|since| self.is_past_retention(since))
                && expired.len() == group.offsets().len();
            match is_past_retention {
                true => self.log(&name, GroupChange::Deleted),
                false => {
                    expired.into_iter().for_each(|partition| {
                        self.log(&name, GroupChange::OffsetDeleted(partition));
                    });
                    self.forget_unused_topics(&name);
                }
            }
        }
        let next = self.now.uptime.plus(self.coordinator.config.offsets_check_interval);
        self.coordinator.deadlines.set(Due::OffsetsCheck, next);
    }

    /// Removes topics from the group's state if the group has neither offsets for them nor subscribers to them.
    /// An empty group keeps its topics for the retention time, because its members might return.
    fn forget_unused_topics(&mut self, name: &GroupName) {
        let Some(group) = self.group(name) else { return };
        if group.head().empty_since.is_some_and(|since| !self.is_past_retention(since)) {
            return;
        }
        let topics: Vec<TopicId> = group.first_counts().map(|first| first.topic).collect();
        topics.into_iter().for_each(|topic| self.forget_if_unused(name, topic));
    }

    /// Returns the partitions whose offsets have expired. Retention starts when the offset was committed or
    /// when the group became empty, whichever is later. Offsets of topics with subscribers never expire.
    fn expired_offsets(&self, group: &Group) -> Vec<PartitionId> {
        let empty_since = group.head().empty_since;
        let is_expired = |topic: TopicId, offset: &CommittedOffset| {
            let is_of_kafka = offset.is_of_kafka_member || group.head().kind == GroupKind::Classic;
            let records_kept = if is_of_kafka { Duration::ZERO } else { self.topics.retention(topic) };
            let kept_ms = i64::try_from(records_kept.as_millis()).unwrap_or(i64::MAX);
            let records_gone_at = TimestampMs(offset.committed_at.0.saturating_add(kept_ms));
            self.is_past_retention(empty_since.map_or(records_gone_at, |since| since.max(records_gone_at)))
        };
        let is_unused = |partition: &PartitionId| !group.reads(partition.topic) || mutant!(OffsetsExpireInUse);
        let unused = group.offsets().filter(|(partition, _)| is_unused(partition));
        unused
            .filter(|(partition, offset)| is_expired(partition.topic, offset))
            .map(|(partition, _)| partition)
            .collect()
    }

    fn is_past_retention(&self, since: TimestampMs) -> bool {
        since <= self.now.trusted.before(self.coordinator.config.offsets_retention)
    }
}
