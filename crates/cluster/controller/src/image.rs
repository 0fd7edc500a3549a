//! Cluster metadata at a particular version. Only the state machine can modify an image. Clones are cheap,
//! because they share all unchanged data.
//!
//! Invariants:
//! - Every existing topic is indexed by id and by name.
//! - The names of existing topics are unique, even when `.` and `_` are treated as the same character.
//! - A topic id never belongs to both an existing and a deleted topic.
//! - Every node referenced by a partition or a deleted topic is registered.
//! - No registered node has a retired incarnation.
//!
//! Each change of a topic updates `partition_count` and `loads`. One command creates or deletes both a queue and its
//! topic, and decoding a snapshot checks that each queue has a topic of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_routing::VirtualHosts;
use highwater_types::dynamic_settings::{LEGACY_SUBJECT_MAPPING, SUBJECT_MAPPING};
use highwater_types::topic_name::collision_key;
use highwater_types::{ConfigError, Incarnation, NodeId, PartitionId, PartitionIndex, ProducerId, TopicId};
use immutable_chunkmap::map::Map;

use crate::BackupRecords;
use crate::access::AccessRecords;
use crate::cluster::{ClusterRecord, FeatureLevel, MetadataVersion};
use crate::decision::Effect;
use crate::deleted_topic::DeletedTopic;
use crate::error::MetadataError;
use crate::node::NodeRecord;
use crate::node_loads::NodeLoads;
use crate::partition::PartitionRecord;
use crate::placement::PlacementNode;
use crate::retired_incarnations::RetiredIncarnations;
use crate::settings::{ChangedDefaults, SettingsRecords};
use crate::topic::TopicRecord;

/// An ordered map whose versions share memory. A change copies only a chunk of 64 entries, so its cost hardly depends on the
/// number of topics.
type SharedMap<K, V> = Map<K, V, 64>;

/// Cluster metadata at a particular version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataImage {
    version: MetadataVersion,
    cluster: Option<ClusterRecord>,
    nodes: Arc<BTreeMap<NodeId, NodeRecord>>,
    retired: Arc<RetiredIncarnations>,
    topics: Arc<SharedMap<TopicId, Arc<TopicRecord>>>,
    /// Ids of existing topics, by the collision key of the topic name. The key treats `.` and `_` as the same
    /// character.
    names: Arc<SharedMap<Arc<str>, TopicId>>,
    deleted_topics: Arc<SharedMap<TopicId, DeletedTopic>>,
    next_producer_id: ProducerId,
    partition_count: u32,
    loads: Arc<NodeLoads>,
    access: Arc<AccessRecords>,
    hosts: Arc<VirtualHosts>,
    settings: Arc<SettingsRecords>,
    backup: Arc<BackupRecords>,
}

impl Default for MetadataImage {
    fn default() -> Self {
        Self {
            version: MetadataVersion::default(),
            cluster: None,
            nodes: Arc::default(),
            retired: Arc::default(),
            topics: Arc::default(),
            names: Arc::default(),
            deleted_topics: Arc::default(),
            next_producer_id: ProducerId(0),
            partition_count: 0,
            loads: Arc::default(),
            access: Arc::default(),
            hosts: Arc::default(),
            settings: Arc::default(),
            backup: Arc::default(),
        }
    }
}

impl MetadataImage {
    /// Returns the version of this image, which is the number of changes applied to the metadata.
    pub fn version(&self) -> MetadataVersion {
        self.version
    }

    /// Returns the cluster record, or `None` if the cluster has not been created yet.
    pub fn cluster(&self) -> Option<&ClusterRecord> {
        self.cluster.as_ref()
    }

    /// Returns whether the cluster has reached a feature level.
    pub fn has_level(&self, level: FeatureLevel) -> bool {
        self.cluster().is_some_and(|cluster| cluster.feature_level >= level)
    }

    /// Returns the rules that map the subject of a certificate to a user. All nodes must agree, also during an upgrade.
    pub fn subject_mapping(&self) -> &str {
        match self.cluster() {
            Some(cluster) if cluster.feature_level < FeatureLevel::IDENTITIES => LEGACY_SUBJECT_MAPPING,
            _ => self.settings().of_cluster(SUBJECT_MAPPING),
        }
    }

    /// Returns the node with the given id, if registered.
    pub fn node(&self, id: NodeId) -> Option<&NodeRecord> {
        self.nodes.get(&id)
    }

    /// Returns the registered nodes, ordered by id.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &NodeRecord> {
        self.nodes.values()
    }

    /// Returns the retired incarnations, which must not rejoin.
    pub fn retired(&self) -> &RetiredIncarnations {
        &self.retired
    }

    /// Returns the registered nodes as input for [`crate::place`], each with its number of replicas and the
    /// number of partitions for which it is the preferred leader.
    pub fn placement_nodes(&self) -> Vec<PlacementNode> {
        self.nodes().map(|node| self.loads.placement_node(node)).collect()
    }

    /// Pairs each node with its current incarnation.
    pub(crate) fn members(&self, nodes: &[NodeId]) -> Result<Arc<[(NodeId, Incarnation)]>, MetadataError> {
        let member = |node: &NodeId| {
            let known = self.node(*node).ok_or(MetadataError::UnknownNode { node: *node })?;
            Ok((*node, known.incarnation))
        };
        nodes.iter().map(member).collect()
    }

    /// Returns the topic with the given id, if it exists.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicRecord>> {
        self.topics.get(&id)
    }

    /// Returns the topic with exactly the given name.
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicRecord>> {
        self.topic_colliding_with(name).filter(|topic| topic.name.as_str() == name)
    }

    /// Returns the topic whose name equals the given one or differs from it only in the use of `.` and `_`.
    pub fn topic_colliding_with(&self, name: &str) -> Option<&Arc<TopicRecord>> {
        self.topics.get(self.names.get(collision_key(name).as_ref())?)
    }

    /// Returns the existing topics, ordered by id.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.topics.into_iter().map(|(_, topic)| topic)
    }

    /// Returns the number of existing topics.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Returns the partition with the given id, if it exists.
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionRecord> {
        self.topic(id.topic)?.partition(id.index)
    }

    /// Returns all partitions with their topics, ordered by id.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &TopicRecord, &PartitionRecord)> {
        self.topics().flat_map(|topic| {
            let partitions = (0..).map(PartitionIndex).zip(&topic.partitions);
            partitions.map(|(index, record)| (PartitionId { topic: topic.id, index }, topic.as_ref(), record))
        })
    }

    /// Returns the partitions for which the node might hold data: those assigned to the node, and those that
    /// are moving away from it.
    pub fn held_by(&self, node: NodeId) -> impl Iterator<Item = (&TopicRecord, PartitionIndex)> {
        let held = self.partitions().filter(move |(_, _, record)| record.is_held_by(node));
        held.map(|(id, topic, _)| (topic, id.index))
    }

    /// Returns the record of the deleted topic with the given id.
    pub fn deleted_topic(&self, id: TopicId) -> Option<&DeletedTopic> {
        self.deleted_topics.get(&id)
    }

    /// Returns the records of all deleted topics, ordered by id.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &DeletedTopic> {
        self.deleted_topics.into_iter().map(|(_, deleted_topic)| deleted_topic)
    }

    /// Returns the first unallocated producer id.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// Returns the total number of partitions in all existing topics.
    pub fn partition_count(&self) -> u32 {
        self.partition_count
    }

    /// Returns the users, access rules, quotas and certificate revocations.
    pub fn access(&self) -> &Arc<AccessRecords> {
        &self.access
    }

    /// Returns the virtual hosts with their exchanges, queues, bindings and policies.
    pub fn hosts(&self) -> &Arc<VirtualHosts> {
        &self.hosts
    }

    /// Returns the claim of the bucket, and the retained restore points.
    pub fn backup(&self) -> &Arc<BackupRecords> {
        &self.backup
    }

    /// Returns the changed settings of groups and nodes.
    pub fn settings(&self) -> &Arc<SettingsRecords> {
        &self.settings
    }

    /// Returns the changed defaults that apply to a topic on a node. If `node` is `None`, returns only those that were
    /// changed for all nodes. Internal topics, and topics that were created for a queue, keep the built-in defaults.
    pub fn changed_defaults(&self, node: Option<NodeId>, topic: &TopicRecord) -> ChangedDefaults {
        let is_of_queue = || self.hosts.queue_of_topic(topic.id).is_some_and(|queue| queue.owns_topic);
        match topic.name.is_internal() || is_of_queue() {
            true => ChangedDefaults::default(),
            false if topic.config.is_keyed => self.settings.defaults_on(node).without_expiry(),
            false => self.settings.defaults_on(node),
        }
    }

    /// Returns a topic whose `config` contains the settings that apply on a node.
    pub fn topic_on(&self, node: NodeId, id: TopicId) -> Option<Arc<TopicRecord>> {
        let topic = self.topic(id)?;
        let config = self.changed_defaults(Some(node), topic).config_of(topic);
        Some(match config == topic.config {
            true => Arc::clone(topic),
            false => Arc::new(TopicRecord { config, ..TopicRecord::clone(topic) }),
        })
    }

    /// Checks that a topic's settings allow a replication factor.
    pub(crate) fn check_replication(&self, topic: &TopicRecord, factor: u32) -> Result<(), ConfigError> {
        self.changed_defaults(None, topic).config_of(topic).check_replication(factor)
    }

    /// Returns true if both images share their topic data in memory. The topics are then equal and need no
    /// comparison.
    pub fn shares_topics_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.topics, &other.topics) && Arc::ptr_eq(&self.deleted_topics, &other.deleted_topics)
    }

    /// Applies all effects of one decision and increments the version by one.
    pub(crate) fn evolve(&mut self, effects: Vec<Effect>) {
        effects.into_iter().for_each(|effect| self.put(effect));
        self.version = self.version.next();
    }

    /// Sets the version of an image rebuilt from a snapshot.
    pub(crate) fn set_version(&mut self, version: MetadataVersion) {
        self.version = version;
    }

    /// Applies one effect without incrementing the version.
    pub(crate) fn put(&mut self, effect: Effect) {
        match effect {
            Effect::Cluster(cluster) => self.cluster = Some(cluster),
            Effect::Node(node) => {
                let retired = self.retired.find(node.id, node.incarnation);
                assert!(retired.is_none(), "a node registers with a retired incarnation: {retired:?}");
                Arc::make_mut(&mut self.nodes).insert(node.id, node);
            }
            Effect::NodeRemoved(node) => {
                let removed = Arc::make_mut(&mut self.nodes).remove(&node);
                let replicas = removed.map_or(0, |removed| self.loads.placement_node(&removed).replicas);
                assert_eq!(replicas, 0, "node {node} is removed with its replicas");
            }
            Effect::Retired(retired) => {
                let current = self.node(retired.node).map(|node| node.incarnation);
                assert_ne!(
                    current,
                    Some(retired.incarnation),
                    "node {} is retired while registered",
                    retired.node
                );
                Arc::make_mut(&mut self.retired).add(retired);
            }
            Effect::Topic(topic) => self.put_topic(topic),
            Effect::Deleted(deleted_topic) => {
                let removed = Arc::make_mut(&mut self.topics).remove_cow(&deleted_topic.topic);
                let removed = removed.expect("only a live topic is deleted");
                Arc::make_mut(&mut self.names).remove_cow(&Arc::from(removed.name.collision_key()));
                self.partition_count -= removed.partition_count();
                Arc::make_mut(&mut self.loads).remove(&removed);
                Arc::make_mut(&mut self.deleted_topics).insert_cow(deleted_topic.topic, deleted_topic);
            }
            Effect::DeletedTopic(deleted_topic) => {
                let id = deleted_topic.topic;
                assert!(self.topic(id).is_none(), "topic {id} is deleted and exists");
                debug_assert!(
                    deleted_topic.holders.iter().all(|node| self.node(*node).is_some()),
                    "a holder of the deleted topic {id} is not registered"
                );
                Arc::make_mut(&mut self.deleted_topics).insert_cow(deleted_topic.topic, deleted_topic);
            }
            Effect::Forgotten(topic) => {
                Arc::make_mut(&mut self.deleted_topics).remove_cow(&topic);
            }
            Effect::NextProducerId(next) => self.next_producer_id = next,
            Effect::Access(access) => self.access = access,
            Effect::Hosts(hosts) => self.hosts = hosts,
            Effect::Settings(settings) => self.settings = settings,
            Effect::Backup(backup) => self.backup = backup,
            Effect::Version(version) => self.version = self.version.max(version),
        }
    }

    /// Inserts or replaces a topic, and updates the counts.
    fn put_topic(&mut self, topic: Arc<TopicRecord>) {
        assert!(self.deleted_topic(topic.id).is_none(), "topic {} exists and is deleted", topic.id);
        debug_assert!(
            topic.partitions.iter().flat_map(PartitionRecord::holders).all(|node| self.node(node).is_some()),
            "a holder of topic {} is not registered",
            topic.id
        );
        self.partition_count += topic.partition_count();
        Arc::make_mut(&mut self.loads).add(&topic);
        match Arc::make_mut(&mut self.topics).insert_cow(topic.id, Arc::clone(&topic)) {
            Some(replaced) => {
                assert_eq!(replaced.name, topic.name, "topic {} is indexed by its name", topic.id);
                self.partition_count -= replaced.partition_count();
                Arc::make_mut(&mut self.loads).remove(&replaced);
            }
            None => {
                let collided =
                    Arc::make_mut(&mut self.names).insert_cow(topic.name.collision_key().into(), topic.id);
                assert!(collided.is_none(), "two live topics share the key of '{}'", topic.name);
            }
        }
    }
}
