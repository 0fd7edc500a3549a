//! Cache of partition leaders and node addresses. Performs no I/O.
//!
//! Invariants:
//! - A leader with an older epoch never replaces one with a newer epoch. Epoch 0 means unknown.
//! - Each topic name maps to at most one topic id. A recreated topic inherits nothing from its predecessor.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_proto::v1::{LeaderHint, NodeDescription, TopicDescription};
use highwater_types::{Gather as _, NodeId};

use crate::topic::PartitionKey;

/// Cached location of a partition's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeaderLocation {
    /// Address of the leader.
    At(Arc<str>),
    /// The partition has no leader, according to the cluster.
    NoLeader,
    /// No information about the partition's leader.
    Unknown,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Leader {
    node: Option<NodeId>,
    epoch: u64,
}

#[derive(Debug)]
struct Topic {
    id: Arc<str>,
    leaders: Vec<Leader>,
}

/// Cache of partition leaders and node addresses.
#[derive(Debug, Default)]
pub(crate) struct MetadataCache {
    /// Address of a node's Unix socket, if the client connects through one. All requests then go to this node, which
    /// forwards those for other nodes.
    only: Option<Arc<str>>,
    nodes: BTreeMap<NodeId, Arc<str>>,
    topics: HashMap<Arc<str>, Topic>,
}

impl MetadataCache {
    /// Creates an empty cache. If `only` is given, it replaces the addresses of all nodes.
    pub(crate) fn new(only: Option<Arc<str>>) -> Self {
        Self { only, ..Self::default() }
    }

    fn address(&self, told: &str) -> Arc<str> {
        self.only.clone().unwrap_or_else(|| told.into())
    }

    pub(crate) fn leader_location(&self, key: &PartitionKey) -> LeaderLocation {
        let topic = self.topics.get(&key.topic).filter(|topic| topic.id == key.topic_id);
        let leader = topic.and_then(|topic| topic.leaders.get(usize::try_from(key.partition.0).ok()?));
        match leader.map(|leader| leader.node) {
            None => LeaderLocation::Unknown,
            Some(None) => LeaderLocation::NoLeader,
            Some(Some(node)) => {
                self.nodes.get(&node).cloned().map_or(LeaderLocation::Unknown, LeaderLocation::At)
            }
        }
    }

    /// Returns true if the cache is missing the address of a leader, or has no node addresses at all.
    pub(crate) fn lacks_nodes(&self) -> bool {
        let mut leaders = self.topics.values().flat_map(|topic| &topic.leaders);
        self.nodes.is_empty() || leaders.any(|leader| leader.node.is_some_and(|n| !self.nodes.contains_key(&n)))
    }

    pub(crate) fn has_nodes(&self) -> bool {
        !self.nodes.is_empty()
    }

    pub(crate) fn addresses(&self) -> Vec<Arc<str>> {
        self.nodes.values().cloned().collect()
    }

    /// Replaces the node list. Returns true if it changed.
    pub(crate) fn update_nodes(&mut self, nodes: &[NodeDescription]) -> bool {
        let nodes = nodes.iter().filter(|node| !node.address.is_empty());
        let nodes = nodes.map(|node| (NodeId(node.node_id), self.address(&node.address))).gather();
        let is_news = self.nodes != nodes;
        self.nodes = nodes;
        is_news
    }

    /// Updates the leaders of a topic's partitions. Returns true if anything changed.
    pub(crate) fn update_topic(&mut self, described: &TopicDescription) -> bool {
        let name: Arc<str> = described.name.as_str().into();
        let known = self.topics.get(&name).filter(|topic| *topic.id == *described.topic_id);
        let leader = |(index, told): (usize, &highwater_proto::v1::PartitionDescription)| {
            let known = known.and_then(|topic| topic.leaders.get(index)).copied().unwrap_or_default();
            if told.leader_epoch != 0 && told.leader_epoch < known.epoch {
                return known;
            }
            Leader { node: told.leader_node_id.map(NodeId), epoch: told.leader_epoch.max(known.epoch) }
        };
        let leaders: Vec<_> = described.partitions.iter().enumerate().map(leader).collect();
        let is_news = known.is_none_or(|known| known.leaders != leaders);
        self.topics.insert(name, Topic { id: described.topic_id.as_str().into(), leaders });
        is_news
    }

    /// Removes a deleted topic. Returns true if it was cached.
    pub(crate) fn remove_topic(&mut self, name: &str) -> bool {
        self.topics.remove(name).is_some()
    }

    /// Applies a leader hint from a server. Returns true if the known leader changed.
    pub(crate) fn apply_hint(&mut self, key: &PartitionKey, hint: &LeaderHint) -> bool {
        let node = NodeId(hint.node_id);
        let before = self.leader_location(key);
        if !hint.address.is_empty() {
            self.nodes.insert(node, self.address(&hint.address));
        }
        if let Some(leader) = self.leader_mut(key) {
            leader.node = Some(node);
        }
        self.leader_location(key) != before
    }

    /// Clears the partition's cached leader if it is the node at `address`. Called when that node responds that it is
    /// not the leader and does not know who is.
    pub(crate) fn clear_leader(&mut self, key: &PartitionKey, address: &str) {
        if matches!(self.leader_location(key), LeaderLocation::At(leader) if *leader == *address)
            && let Some(leader) = self.leader_mut(key)
        {
            leader.node = None;
        }
    }

    fn leader_mut(&mut self, key: &PartitionKey) -> Option<&mut Leader> {
        let topic = self.topics.get_mut(&key.topic).filter(|topic| topic.id == key.topic_id)?;
        topic.leaders.get_mut(usize::try_from(key.partition.0).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::v1::PartitionDescription;
    use highwater_types::PartitionIndex;

    fn key() -> PartitionKey {
        PartitionKey { topic: "t".into(), topic_id: "id".into(), partition: PartitionIndex(0) }
    }

    fn topic(leader: Option<u64>, epoch: u64) -> TopicDescription {
        let partition =
            PartitionDescription { leader_node_id: leader, leader_epoch: epoch, ..Default::default() };
        let partitions = vec![partition];
        TopicDescription { name: "t".into(), topic_id: "id".into(), partitions, ..Default::default() }
    }

    fn two_nodes() -> MetadataCache {
        let mut cache = MetadataCache::default();
        let node =
            |node_id, address: &str| NodeDescription { node_id, address: address.into(), rack: String::new() };
        cache.update_nodes(&[node(1, "a:1"), node(2, "b:1")]);
        cache
    }

    #[test]
    fn an_older_epoch_does_not_bring_an_old_leader_back() {
        let mut cache = two_nodes();
        assert_eq!(cache.leader_location(&key()), LeaderLocation::Unknown);
        assert!(cache.update_topic(&topic(Some(2), 5)));
        assert!(!cache.update_topic(&topic(Some(1), 4)));
        assert_eq!(cache.leader_location(&key()), LeaderLocation::At("b:1".into()));
        assert!(cache.update_topic(&topic(Some(1), 6)));
        assert_eq!(cache.leader_location(&key()), LeaderLocation::At("a:1".into()));
        assert!(cache.update_topic(&topic(None, 7)));
        assert_eq!(cache.leader_location(&key()), LeaderLocation::NoLeader);
    }

    #[test]
    fn a_leader_hint_updates_one_partition_and_adds_its_node() {
        let mut cache = two_nodes();
        cache.update_topic(&topic(Some(1), 5));
        assert!(cache.apply_hint(&key(), &LeaderHint { node_id: 3, address: "c:1".into() }));
        assert_eq!(cache.leader_location(&key()), LeaderLocation::At("c:1".into()));
        cache.clear_leader(&key(), "a:1");
        assert_eq!(
            cache.leader_location(&key()),
            LeaderLocation::At("c:1".into()),
            "it was another that denied"
        );
        cache.clear_leader(&key(), "c:1");
        assert_eq!(cache.leader_location(&key()), LeaderLocation::NoLeader);
    }

    #[test]
    fn a_recreated_topic_keeps_nothing_of_the_deleted_one() {
        let mut cache = two_nodes();
        cache.update_topic(&topic(Some(1), 9));
        cache.update_topic(&TopicDescription { topic_id: "another".into(), ..topic(Some(2), 1) });
        assert_eq!(cache.leader_location(&key()), LeaderLocation::Unknown);
        let key = PartitionKey { topic_id: "another".into(), ..key() };
        assert_eq!(cache.leader_location(&key), LeaderLocation::At("b:1".into()));
    }

    #[test]
    fn a_node_with_a_new_address_is_found() {
        let mut cache = two_nodes();
        cache.update_topic(&topic(Some(1), 5));
        assert!(!cache.lacks_nodes());
        cache.update_nodes(&[NodeDescription { node_id: 1, address: "a:9".into(), rack: String::new() }]);
        assert_eq!(cache.leader_location(&key()), LeaderLocation::At("a:9".into()));
        cache.update_nodes(&[NodeDescription { node_id: 2, address: "b:1".into(), rack: String::new() }]);
        assert_eq!(cache.leader_location(&key()), LeaderLocation::Unknown);
        assert!(cache.lacks_nodes());
    }
}
