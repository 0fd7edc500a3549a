//! Access to the cluster: the replicated metadata, the other nodes, and the metadata leader.
//!
//! ```text
//! Cluster::propose ─▶ metadata leader ─▶ metadata Raft group ─▶ Metadata: the newest image ─▶ Cluster::image
//! ```
//!
//! This module is independent of the partitions on this node. Every other component of the broker may use it.

mod access;
mod client_ports;
mod describe;

mod kafka_brokers;
mod known_nodes;
mod lookup;
mod metadata;
mod metadata_group;
mod missing_voters;
mod node_locations;
mod other_nodes;
mod producer_ids;
mod propose;
mod register_this_node;
mod settings;
pub mod topic_catalog;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use highwater_consensus::{RaftGroup, RaftHost};
use highwater_consumer_groups::TopicPartitions;
use highwater_controller::{
    FeatureLevel, MetadataCommand, MetadataImage, NodeMode, NodeRegistration, RestoredFrom,
};
use highwater_routing::NodeProcess;
use highwater_types::{
    Clock, ClusterId, Gather as _, Incarnation, NodeId, PartitionId, ProcessEpoch, TimestampMs, TopicId,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::other_nodes::OtherNodes;
use crate::error::{BrokerError, LeaderHint};
use crate::options::BrokerOptions;
use crate::remote::Remote;
use crate::request::TopicRef;

pub use kafka_brokers::{KafkaBroker, KafkaListener};
pub use known_nodes::{KnownNodes, NodeMembership};
pub use lookup::{find_node, find_partition, find_topic, leader_hint, no_such_partition};
pub(crate) use metadata::Metadata;
pub use missing_voters::joining_voters;
pub use node_locations::NodeLocation;
pub use producer_ids::ProducerIds;
pub use settings::SettingChanges;

/// Name of the client listener in node registrations.
pub const CLIENT_LISTENER: &str = "grpc";
/// Name of the peer listener in node registrations.
pub const PEER_LISTENER: &str = "peer";
/// Name of the gRPC address for clients outside the node's network.
pub const EXTERNAL_CLIENT_LISTENER: &str = "grpc_external";

/// The cluster's metadata and nodes.
pub struct Cluster {
    id: ClusterId,
    /// Registration of this node. `registered_at` and `feature_level_newest` are updated for each request.
    own: NodeRegistration,
    /// Replaces the address of the external Kafka listener in `own`.
    kafka_external_address: Mutex<Option<String>>,
    /// Whether this node bootstraps the cluster if no metadata exists yet.
    is_founder: bool,
    has_bucket: bool,
    /// Client addresses for reaching the cluster, tried in addition to those in the metadata.
    seeds: Vec<String>,
    /// Initial voters of the cluster.
    first_voters: Vec<NodeId>,
    first_node_count: usize,
    metadata: Metadata,
    known: KnownNodes,
    metadata_group: RaftGroup,
    host: Arc<RaftHost>,
    remote: Arc<dyn Remote>,
    clock: Arc<dyn Clock>,
    /// Reason why the cluster rejected this node when it registered again after a restart, if any.
    rejection: watch::Sender<Option<String>>,
    /// Whether this process has registered. From then on, it has all changes that were made before its start.
    is_registered: AtomicBool,
    other_nodes: OtherNodes,
    stopping: CancellationToken,
}

impl Cluster {
    /// Starts the metadata Raft group. See `metadata_group::start` for the group's state on return.
    pub async fn start(
        options: &BrokerOptions,
        known: KnownNodes,
        host: Arc<RaftHost>,
        remote: Arc<dyn Remote>,
        clock: Arc<dyn Clock>,
        stopping: CancellationToken,
    ) -> Result<Arc<Self>, BrokerError> {
        let metadata = known.metadata.clone();
        let metadata_group = metadata_group::start(&host, &metadata, options.founder).await?;
        Ok(Arc::new(Self {
            id: options.cluster,
            own: own_registration(options),
            kafka_external_address: Mutex::default(),
            is_founder: options.founder,
            has_bucket: options.bucket.is_some(),
            seeds: options.seeds.clone(),
            first_voters: options.first_voters.clone(),
            first_node_count: options.first_node_count,
            metadata,
            known,
            metadata_group,
            host,
            remote,
            clock,
            rejection: watch::Sender::new(None),
            is_registered: AtomicBool::new(false),
            other_nodes: OtherNodes::default(),
            stopping,
        }))
    }

    /// Returns the cluster id and this node's id.
    pub fn identity(&self) -> (ClusterId, NodeId) {
        (self.id, self.own.id)
    }

    /// Returns the incarnation of this node's data directory.
    pub fn incarnation(&self) -> Incarnation {
        self.own.incarnation
    }

    /// Returns the highest feature level that this node agrees to: its build's newest, unless an operator holds it.
    pub(crate) fn feature_level_max(&self) -> FeatureLevel {
        self.own.feature_level_newest
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.own.id
    }

    /// Returns the identity of this node's current process.
    pub fn own_process(&self) -> NodeProcess {
        let epoch = self.process_epoch(self.own.id).expect("this node runs");
        NodeProcess { node: self.own.id, incarnation: self.own.incarnation, epoch }
    }

    /// Returns the epoch of the process that runs on a node, or `None` if the node cannot be reached.
    pub fn process_epoch(&self, node: NodeId) -> Option<ProcessEpoch> {
        self.host.process_epoch(node)
    }

    /// Returns this node's newest metadata image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.metadata.image()
    }

    /// Returns a receiver for new images. A slow receiver may skip images, but always gets the latest one.
    pub fn watch(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.metadata.watch()
    }

    /// Returns a receiver that is notified when a topic, a queue, a setting or the feature level changes.
    pub fn watch_topics(&self) -> watch::Receiver<u64> {
        self.metadata.watch_topics()
    }

    /// Returns whether every node answers the internal call `FetchPage`.
    pub fn all_nodes_fetch_pages(&self) -> bool {
        self.image().has_level(FeatureLevel::PAGE_FETCHES)
    }

    /// See [`FeatureLevel::PIPELINED_CALLS`].
    pub fn all_nodes_pipeline_calls(&self) -> bool {
        self.image().has_level(FeatureLevel::PIPELINED_CALLS)
    }

    /// Returns whether this cluster was filled from a backup.
    pub fn is_restored(&self) -> bool {
        self.image().backup().restored_from.is_some()
    }

    /// Returns where a topic was restored from, if it was.
    pub fn restored_from(&self, topic: &str) -> Option<RestoredFrom> {
        self.image().topic_by_name(topic)?.restored_from
    }

    /// Returns the newest metadata version applied by this node.
    pub fn version(&self) -> u64 {
        self.image().version().0
    }

    /// Checks a command against the local metadata without proposing it.
    pub fn check(&self, command: &MetadataCommand) -> Result<(), BrokerError> {
        self.check_bucket(command)?;
        self.metadata.check(command)
    }

    /// Returns the metadata Raft group.
    pub fn metadata_group(&self) -> &RaftGroup {
        &self.metadata_group
    }

    /// Returns true if `node` is this node, or is alive and reachable in both directions.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        node == self.own.id || self.host.is_reachable(node)
    }

    /// Returns whether this node reaches enough replicas of a partition for an election.
    pub fn reaches_majority_of(&self, partition: PartitionId) -> bool {
        self.image().partition(partition).is_some_and(|record| {
            record.replicas.iter().filter(|node| self.is_reachable(**node)).count() * 2 > record.replicas.len()
        })
    }

    /// Returns whether a node is in maintenance, or about to be removed.
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.image().node(node).is_some_and(|node| !may_lead(node.mode))
    }

    /// Returns the client address of a node if the node is alive, reachable in both directions, and not this
    /// node.
    pub fn reachable_node(&self, node: NodeId) -> Option<LeaderHint> {
        let is_other = node != self.own.id;
        leader_hint(&self.image(), node).filter(|_| is_other && self.is_reachable(node))
    }

    /// Returns the rack of a node, if it has one.
    pub fn rack_of(&self, node: NodeId) -> Option<String> {
        self.image().node(node)?.rack.clone()
    }

    /// Returns the client address of a node.
    pub fn hint(&self, node: NodeId) -> Option<LeaderHint> {
        leader_hint(&self.image(), node)
    }

    /// Returns the partition count of a topic, or `None` if the local metadata does not contain the topic.
    pub fn partition_count(&self, topic: &str) -> Option<u32> {
        self.image().topic_by_name(topic).map(|topic| topic.partition_count())
    }

    /// Returns whether the local metadata contains the topic with `keyed=true`.
    pub fn is_keyed(&self, topic: &str) -> bool {
        self.image().topic_by_name(topic).is_some_and(|topic| topic.config.is_keyed)
    }

    /// Returns the counts that a topic had before partitions were added.
    pub fn earlier_partition_counts(&self, topic: &str) -> Vec<u32> {
        self.image().topic_by_name(topic).map_or_else(Vec::new, |topic| topic.earlier_partition_counts.clone())
    }

    /// Returns the id and the partition count of a topic.
    ///
    /// # Errors
    /// Returns an error if the local metadata does not contain the topic.
    pub fn partitions_of(&self, topic: &str) -> Result<TopicPartitions, BrokerError> {
        let image = self.image();
        let found = find_topic(&image, &TopicRef::named(topic))?;
        Ok(TopicPartitions { topic: found.id, count: found.partition_count() })
    }

    /// Returns the name of a topic, or `None` if the topic does not exist.
    pub fn topic_name(&self, topic: TopicId) -> Option<String> {
        self.image().topic(topic).map(|topic| topic.name.as_str().to_owned())
    }
}

/// Returns whether a node in this mode is allowed to lead partitions and the metadata group.
pub fn may_lead(mode: NodeMode) -> bool {
    mode == NodeMode::Serving
}

fn own_registration(options: &BrokerOptions) -> NodeRegistration {
    let addresses = [
        (CLIENT_LISTENER, Some(&options.client_address)),
        (PEER_LISTENER, options.peer_address.as_ref()),
        (KafkaListener::Usual.name(), options.kafka_address.as_ref()),
        (EXTERNAL_CLIENT_LISTENER, options.external.grpc.as_ref()),
        (KafkaListener::External.name(), options.external.kafka.as_ref()),
    ];
    let addresses =
        addresses.into_iter().filter_map(|(listener, address)| Some((listener.to_owned(), address?.clone())));
    let level_max = options.feature_level_max.map_or(FeatureLevel::NEWEST, FeatureLevel);
    NodeRegistration {
        id: options.node,
        incarnation: options.incarnation,
        addresses: addresses.gather(),
        rack: options.rack.clone(),
        feature_level_newest: level_max.clamp(FeatureLevel::OLDEST_SERVED, FeatureLevel::NEWEST),
        registered_at: TimestampMs::NONE,
    }
}
