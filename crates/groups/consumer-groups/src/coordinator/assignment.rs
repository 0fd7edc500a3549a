//! Schedules the computation of assignments and logs the results.
//!
//! A change to a group's members or topics increments the group epoch and triggers a new assignment.
//! Assignments are computed at most once per assignment interval: the first change takes effect immediately,
//! and all further changes within the interval share one epoch and one computation at its end (as in KIP-1263).
//!
//! For example, if a single member leaves, its partitions move without delay. If a thousand members join within
//! a second, there are about twenty computations instead of a thousand.

use std::collections::BTreeMap;

use highwater_group_member::PartitionSet;
use highwater_types::{Gather as _, TopicId, TopicName, mutant};

use super::decision_builder::DecisionBuilder;
use crate::assignor::{GroupSpec, assign};
use crate::deadlines::Due;
use crate::group::Group;
use crate::ids::{GroupName, MemberId};
use crate::record::{GroupChange, GroupHead};
use crate::topics::TopicPartitions;

impl DecisionBuilder<'_> {
    /// Handles a membership change: increments the group epoch, and computes the assignment if it is due.
    pub(super) fn members_changed(&mut self, name: &GroupName) {
        self.update_head(name, true);
        self.assign_when_due(name);
    }

    /// Handles an event that may have changed the group's topics.
    pub(super) fn topics_may_have_changed(&mut self, name: &GroupName) {
        self.update_head(name, false);
        self.assign_when_due(name);
    }

    /// Updates the group's head (its epoch and topics). Changes that wait for the same assignment computation
    /// share one epoch.
    fn update_head(&mut self, name: &GroupName, members_changed: bool) {
        let Some(group) = self.group(name).filter(|group| !group.is_classic()) else { return };
        let head = group.head();
        let topics = group.topics_now(self.topics);
        if !members_changed && topics == head.topics {
            return;
        }
        let epoch = match group.assignment_epoch() == head.epoch {
            true => head.epoch.next(),
            false => head.epoch,
        };
        let empty_since = match group.members().len() {
            0 => head.empty_since.or(Some(self.now.latest)),
            _ => None,
        };
        let begun = self.topics_begun(group, &topics, members_changed);
        let next = GroupHead { kind: head.kind, epoch, topics, empty_since, protocol_type: None };
        if next != *head {
            self.log(name, GroupChange::Group(next));
        }
        begun.into_iter().for_each(|first| self.log(name, GroupChange::TopicBegun(first)));
    }

    /// Returns the topics that are new to the group, with their current partition counts. Partitions beyond
    /// this count, which are added to the topic later, are read from their first record.
    ///
    /// The count is 0 for a topic that was created after members had subscribed to it. These members were
    /// already waiting for the topic's first record, so they read all its partitions from the start.
    fn topics_begun(
        &self,
        group: &Group,
        topics: &[(TopicName, TopicPartitions)],
        members_changed: bool,
    ) -> Vec<TopicPartitions> {
        let read: BTreeMap<TopicId, TopicPartitions> =
            group.head().topics.iter().map(|(_, known)| (known.topic, *known)).gather();
        let unknown = topics.iter().filter(|(_, now)| group.first_count(now.topic).is_none());
        let first = unknown.map(|(_, now)| match read.get(&now.topic) {
            Some(before) => *before,
            None if members_changed => *now,
            None => TopicPartitions { count: 0, ..*now },
        });
        first.collect()
    }

    /// Recomputes a stale assignment, either now or once the assignment interval has passed.
    pub(super) fn assign_when_due(&mut self, name: &GroupName) {
        let Some(group) = self.group(name).filter(|group| !group.is_classic()) else { return };
        if group.assignment_epoch() == group.epoch() {
            return;
        }
        let own = self.topics.timeouts(name).assignment_interval;
        let interval = own.unwrap_or(self.coordinator.config.assignment_interval);
        let last = self.coordinator.assigned_at.get(name);
        match last.map(|last| last.plus(interval)).filter(|due| *due > self.now.uptime) {
            Some(due) => self.coordinator.deadlines.set_if_none(Due::Assignment(name.clone()), due),
            None => self.assign(name),
        }
    }

    fn assign(&mut self, name: &GroupName) {
        let Some(group) = self.group(name) else { return };
        let epoch = group.epoch();
        let forgets = mutant!(StickinessForgotten) && !self.coordinator.assigned_at.contains_key(name);
        let spec = if forgets { GroupSpec::of(group).without_history() } else { GroupSpec::of(group) };
        for (member, partitions) in changed_targets(group, &spec) {
            self.log(name, GroupChange::Target { member, partitions });
        }
        self.log(name, GroupChange::Assigned(epoch));
        self.coordinator.assigned_at.insert(name.clone(), self.now.uptime);
        self.coordinator.deadlines.clear(Due::Assignment(name.clone()));
    }
}

/// Returns the members whose targets change, with their new targets.
fn changed_targets(group: &Group, spec: &GroupSpec<'_>) -> Vec<(MemberId, PartitionSet)> {
    let dealt = assign(group.assignor(), spec);
    let changed = spec.candidates().iter().zip(dealt).filter(|(candidate, target)| candidate.before != target);
    changed.map(|(candidate, target)| (candidate.id.clone(), target)).collect()
}
