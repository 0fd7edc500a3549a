//! The coordinator's view of the cluster's topics.

use std::fmt::Debug;
use std::time::Duration;

use highwater_types::{TopicId, TopicName};

use crate::config::GroupTimeouts;
use crate::ids::GroupName;
#[cfg(doc)]
use crate::record::GroupChange;
use crate::share::QueueRules;

/// A topic and its partition count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TopicPartitions {
    /// Topic id. A recreated topic gets a new id.
    pub topic: TopicId,
    /// Number of partitions. Their indexes are `0..count`.
    pub count: u32,
}

/// A snapshot of the existing topics, taken from the metadata of the coordinator's node. A stale catalog
/// delays the assignment of new partitions, but never affects offsets.
pub trait TopicCatalog: Debug {
    /// Returns the topic with this name, if it exists.
    fn by_name(&self, name: &TopicName) -> Option<TopicPartitions>;

    /// Returns the topic with this id, if it exists.
    fn by_id(&self, topic: TopicId) -> Option<TopicPartitions>;

    /// Returns the rules of the queue whose messages are in this topic, or `None` if there is no such queue.
    fn queue_rules(&self, _topic: TopicId) -> Option<QueueRules> {
        None
    }

    /// Returns for how long a topic keeps a record, or `Duration::MAX` if no time limits that.
    fn retention(&self, _topic: TopicId) -> Duration {
        Duration::ZERO
    }

    /// Returns the timeouts that are set for a group.
    fn timeouts(&self, _group: &GroupName) -> GroupTimeouts {
        GroupTimeouts::default()
    }

    /// Returns whether a deleted topic can still be brought back. Consumer groups keep their offsets for that long.
    fn may_return(&self, _topic: TopicId) -> bool {
        false
    }

    /// Returns whether a deleted topic can still be brought back with its queue, which keeps its ledger for that long.
    fn may_return_as_queue(&self, _topic: TopicId) -> bool {
        false
    }

    /// Returns whether a share group skips the records that a partition has when the group first reads it.
    fn starts_at_end(&self, _group: &GroupName) -> bool {
        false
    }
}

/// A change to the cluster's topics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicsChange {
    /// Names of all topics that were created, deleted or given more partitions.
    pub names: Vec<TopicName>,
    /// Ids of topics whose deletion is *committed*. A topic that is merely missing from a catalog may still
    /// exist, because the catalog may be stale.
    pub deleted: Vec<TopicId>,
}
