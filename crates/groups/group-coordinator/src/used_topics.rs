//! Remembers which topics a shard's consumer groups use, so that a change to any other topic visits no group.

use std::collections::BTreeSet;

use highwater_consumer_groups::{GroupChange, GroupRecord, GroupsState, TopicCatalog};
use highwater_types::{TopicId, TopicName};

/// Topics that may be added, besides as many as there were, before those that are no longer used must be dropped.
const SLACK: usize = 1024;

/// All topics that consumer groups subscribe to or have offsets of, and maybe some that they no longer use.
pub(crate) struct UsedTopics {
    names: BTreeSet<TopicName>,
    ids: BTreeSet<TopicId>,
    len_max: usize,
}

impl UsedTopics {
    /// Visits all offsets.
    pub(crate) fn of(state: &GroupsState) -> Self {
        let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
        for (_, group) in state.groups() {
            names.extend(group.topic_names().cloned());
            ids.extend(group.offsets().map(|(partition, _)| partition.topic));
            ids.extend(group.first_counts().map(|first| first.topic));
        }
        Self { len_max: 2 * (names.len() + ids.len()) + SLACK, names, ids }
    }

    /// Adds the topics of new records. Returns `None` once so many were added that the state must be visited again.
    pub(crate) fn with(mut self, records: &[GroupRecord]) -> Option<Self> {
        for record in records {
            match &record.change {
                GroupChange::Member(member) => self.names.extend(member.subscription.names().cloned()),
                GroupChange::Offset { partition, .. } => self.ids.extend([partition.topic]),
                GroupChange::TopicBegun(first) => self.ids.extend([first.topic]),
                _ => {}
            }
        }
        (self.names.len() + self.ids.len() <= self.len_max).then_some(self)
    }

    /// Returns whether any group may have to follow the step from `before` to `after`.
    pub(crate) fn are_affected(&self, before: &dyn TopicCatalog, after: &dyn TopicCatalog) -> bool {
        let has_left_or_returned = |id: &TopicId| match after.by_id(*id) {
            Some(_) => before.by_id(*id).is_none(),
            None => !after.may_return(*id),
        };
        self.names.iter().any(|name| before.by_name(name) != after.by_name(name))
            || self.ids.iter().any(has_left_or_returned)
    }
}
