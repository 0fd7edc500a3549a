//! Interface to the topics in the cluster's metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_consumer_groups::share::QueueRules;
use highwater_consumer_groups::{
    GroupName, GroupTimeouts, GroupsState, TopicCatalog, TopicPartitions, TopicsChange,
};
use highwater_types::{Gather as _, TopicId, TopicName};
use tokio::sync::watch;

use crate::error::CoordinatorError;

/// A snapshot of the topics known to this node.
pub type Catalog = Arc<dyn TopicCatalog + Send + Sync>;

/// The cluster's topics, as known to this node.
#[async_trait]
pub trait Topics: Send + Sync + 'static {
    /// Returns the current topics.
    fn catalog(&self) -> Catalog;

    /// Returns a receiver that is notified whenever the topics might have changed. The value itself has no
    /// meaning.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Waits until this node's metadata includes every change that was committed before this call. Cancel-safe.
    ///
    /// # Errors
    /// Returns [`CoordinatorError::OutcomeUnknown`] if no node could confirm the cluster's latest metadata
    /// version. Safe to retry.
    async fn refresh(&self) -> Result<(), CoordinatorError>;
}

/// A possibly stale catalog, supplemented with the topics recorded in the groups' state. Without these topics,
/// a new coordinator with stale metadata would take partitions away from members.
#[derive(Debug)]
pub(crate) struct CatalogWithGroupTopics {
    known: BTreeMap<TopicName, TopicPartitions>,
    catalog: Catalog,
}

impl CatalogWithGroupTopics {
    /// Combines a catalog with the topics recorded in the groups' state.
    pub(crate) fn new(state: &GroupsState, catalog: Catalog) -> Self {
        let known = state.groups().flat_map(|(_, group)| group.head().topics.iter().cloned()).gather();
        Self { known, catalog }
    }
}

impl TopicCatalog for CatalogWithGroupTopics {
    fn by_name(&self, name: &TopicName) -> Option<TopicPartitions> {
        let (known, found) = (self.known.get(name).copied(), self.catalog.by_name(name));
        let has_grown = |known: &TopicPartitions| {
            found.is_some_and(|found| found.topic == known.topic && found.count >= known.count)
        };
        known.filter(|known| !has_grown(known)).or(found)
    }

    fn by_id(&self, topic: TopicId) -> Option<TopicPartitions> {
        let known = self.known.values().find(|known| known.topic == topic).copied();
        let found = self.catalog.by_id(topic);
        [known, found].into_iter().flatten().max_by_key(|partitions| partitions.count)
    }

    fn queue_rules(&self, topic: TopicId) -> Option<QueueRules> {
        self.catalog.queue_rules(topic)
    }

    fn timeouts(&self, group: &GroupName) -> GroupTimeouts {
        self.catalog.timeouts(group)
    }

    fn retention(&self, topic: TopicId) -> std::time::Duration {
        self.catalog.retention(topic)
    }

    fn may_return(&self, topic: TopicId) -> bool {
        self.catalog.may_return(topic)
    }

    fn may_return_as_queue(&self, topic: TopicId) -> bool {
        self.catalog.may_return_as_queue(topic)
    }

    fn starts_at_end(&self, group: &GroupName) -> bool {
        self.catalog.starts_at_end(group)
    }
}

/// Finds the topics that have changed since the groups were last updated.
///
/// Reports a topic as deleted if a group uses it but the catalog does not contain it. This is correct only if
/// the catalog is at least as recent as the groups' state. The topic must then have been deleted, because it
/// was in the metadata when the group first used it, and a node's metadata never goes backwards.
pub(crate) fn change(state: &GroupsState, catalog: &dyn TopicCatalog) -> TopicsChange {
    let mut names: BTreeSet<TopicName> = BTreeSet::new();
    let mut deleted: BTreeSet<TopicId> = BTreeSet::new();
    for (_, group) in state.groups() {
        let named: BTreeSet<&TopicName> =
            group.members().flat_map(|member| member.description.subscription.names()).gather();
        let assigned: BTreeMap<&TopicName, TopicPartitions> =
            group.head().topics.iter().map(|(name, partitions)| (name, *partitions)).gather();
        names.extend(
            named.into_iter().filter(|name| catalog.by_name(name) != assigned.get(name).copied()).cloned(),
        );
        let begun = group.first_counts().map(|first| first.topic);
        let topics: BTreeSet<TopicId> =
            group.offsets().map(|(partition, _)| partition.topic).chain(begun).gather();
        deleted.extend(
            topics.into_iter().filter(|topic| catalog.by_id(*topic).is_none() && !catalog.may_return(*topic)),
        );
    }
    deleted.extend(deleted_shared(state, catalog));
    TopicsChange { names: names.into_iter().collect(), deleted: deleted.into_iter().collect() }
}

/// The part of [`change`] that concerns share groups.
pub(crate) fn deleted_shared(state: &GroupsState, catalog: &dyn TopicCatalog) -> BTreeSet<TopicId> {
    let shared =
        state.share_groups().flat_map(|(_, group)| group.ledgers().map(|(partition, _)| partition.topic));
    shared.filter(|topic| catalog.by_id(*topic).is_none()).gather()
}
