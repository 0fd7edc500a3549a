//! Updates groups when the cluster's topics change.

use std::collections::BTreeSet;

use highwater_types::{Gather as _, TopicId, mutant};

use super::decision_builder::DecisionBuilder;
use crate::group::Group;
use crate::ids::GroupName;
use crate::record::GroupChange;
use crate::topics::TopicsChange;

impl DecisionBuilder<'_> {
    pub(super) fn topics_changed(&mut self, change: &TopicsChange) {
        self.begin_topics_of_older_groups();
        let is_concerned = |group: &Group| change.names.iter().any(|name| group.names(name));
        for name in self.groups_that(is_concerned) {
            self.topics_may_have_changed(&name);
        }
        for topic in change.deleted.iter().filter(|_| !mutant!(OffsetsOfPredecessor)) {
            let is_gone = !self.topics.may_return(*topic);
            for name in self.groups_that(|group| is_gone && knows(group, *topic)) {
                self.log(&name, GroupChange::TopicForgotten(*topic));
            }
            self.forget_shared_topic(*topic);
        }
    }

    /// Stores the missing partition counts of topics that groups use. Older builds did not store these counts.
    fn begin_topics_of_older_groups(&mut self) {
        let topics_of = |group: &Group| -> BTreeSet<TopicId> {
            let read = group.head().topics.iter().map(|(_, known)| known.topic);
            let used = read.chain(group.offsets().map(|(partition, _)| partition.topic));
            used.filter(|topic| group.first_count(*topic).is_none()).gather()
        };
        let groups = self.coordinator.state.groups().map(|(name, group)| (name.clone(), topics_of(group)));
        let older: Vec<_> = groups.filter(|(_, topics)| !topics.is_empty()).collect();
        for (name, topics) in older {
            topics.into_iter().for_each(|topic| self.begin_topic(&name, topic));
        }
    }

    fn groups_that(&self, is_concerned: impl Fn(&Group) -> bool) -> BTreeSet<GroupName> {
        let concerned = self.coordinator.state.groups().filter(|(_, group)| is_concerned(group));
        concerned.map(|(name, _)| name.clone()).gather()
    }
}

fn knows(group: &Group, topic: TopicId) -> bool {
    group.first_count(topic).is_some() || group.offsets_of(topic).next().is_some()
}
