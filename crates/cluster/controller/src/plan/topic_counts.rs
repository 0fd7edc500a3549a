//! Counts each topic's replicas or leaders on each node. Load comes by topic, so even totals are not enough.

use std::collections::BTreeMap;

use highwater_types::{NodeId, TopicId};

#[derive(Default)]
pub(super) struct TopicCounts(BTreeMap<(TopicId, NodeId), i32>);

impl TopicCounts {
    pub(super) fn of(items: impl Iterator<Item = (TopicId, NodeId)>) -> Self {
        let mut counts = Self::default();
        items.for_each(|item| *counts.0.entry(item).or_default() += 1);
        counts
    }

    /// Returns how many more `from` has than `to`. Only if that is positive, a move leaves the topic as even as it is.
    pub(super) fn surplus(&self, topic: TopicId, from: NodeId, to: NodeId) -> i32 {
        let count = |node| self.0.get(&(topic, node)).copied().unwrap_or(0);
        count(from) - count(to)
    }

    /// Returns the sum of the squares, which each step towards even topics lowers.
    pub(super) fn unevenness(&self) -> i64 {
        self.0.values().map(|count| i64::from(*count).pow(2)).sum()
    }

    pub(super) fn note_move(&mut self, topic: TopicId, from: NodeId, to: NodeId) {
        *self.0.entry((topic, from)).or_default() -= 1;
        *self.0.entry((topic, to)).or_default() += 1;
    }
}
