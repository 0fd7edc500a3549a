//! Remembers which topics' Raft groups have changed lately, so that a watcher need not visit all groups of the node.
//!
//! Invariant: at most [`RECENT_MAX`] changes are listed, and no watcher is ahead of the count.

use std::collections::{BTreeSet, VecDeque};

use highwater_types::{Gather as _, RaftGroupId, TopicId};

/// A watcher that has missed more visits all groups. That many changes usually mean that a node has failed.
const RECENT_MAX: usize = 256;

/// The changes of a node's Raft groups, numbered from 1.
#[derive(Debug, Default)]
pub struct GroupChanges {
    count: u64,
    /// Number of the newest change that is not in `recent`.
    unlisted: u64,
    recent: VecDeque<(u64, TopicId)>,
}

/// The topics that a watcher must visit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// Any group may have changed.
    All,
    /// Only groups of these topics have changed.
    Topics(BTreeSet<TopicId>),
}

impl GroupChanges {
    /// Returns what has changed since the last call with the same `seen`, which begins as `None`.
    pub fn since(&self, seen: &mut Option<u64>) -> Scope {
        let Some(seen) = seen.replace(self.count).filter(|seen| *seen >= self.unlisted) else {
            return Scope::All;
        };
        assert!(seen <= self.count, "a watcher has seen {seen} of {} changes", self.count);
        Scope::Topics(
            self.recent.iter().rev().take_while(|(number, _)| *number > seen).map(|(_, topic)| *topic).gather(),
        )
    }

    pub(crate) fn note(&mut self, group: RaftGroupId) {
        let RaftGroupId::Partition(partition) = group else { return self.note_all() };
        self.count += 1;
        if self.recent.back().is_some_and(|(_, topic)| *topic == partition.topic) {
            self.recent.pop_back();
        } else if self.recent.len() == RECENT_MAX
            && let Some((number, _)) = self.recent.pop_front()
        {
            self.unlisted = self.unlisted.max(number);
        }
        self.recent.push_back((self.count, partition.topic));
        assert!(self.recent.len() <= RECENT_MAX, "{} changes are listed", self.recent.len());
    }

    pub(crate) fn note_all(&mut self) {
        self.count += 1;
        self.unlisted = self.count;
    }
}

impl Scope {
    /// Returns whether the watcher must visit this topic.
    pub fn contains(&self, topic: TopicId) -> bool {
        match self {
            Self::All => true,
            Self::Topics(topics) => topics.contains(&topic),
        }
    }

    /// Widens the scope by a topic.
    pub fn add(&mut self, topic: TopicId) {
        if let Self::Topics(topics) = self {
            topics.insert(topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(changes: &mut GroupChanges, byte: u8) -> TopicId {
        let group = RaftGroupId::from_bytes([byte; _]);
        changes.note(group);
        let RaftGroupId::Partition(partition) = group else { panic!("{group} is no partition") };
        partition.topic
    }

    #[test]
    fn a_watcher_learns_the_changed_topics_unless_it_has_missed_too_many() {
        let (mut changes, mut quick, mut slow) = (GroupChanges::default(), None, None);
        assert_eq!([changes.since(&mut quick), changes.since(&mut slow)], [Scope::All, Scope::All]);
        for byte in [1, 1, 2].repeat(RECENT_MAX) {
            let topic = note(&mut changes, byte);
            assert_eq!(changes.since(&mut quick), Scope::Topics([topic].into()));
        }
        assert_eq!(changes.since(&mut slow), Scope::All);
        assert_eq!(changes.since(&mut slow), Scope::Topics([].into()));
        changes.note_all();
        note(&mut changes, 3);
        assert_eq!(changes.since(&mut quick), Scope::All);
    }
}
