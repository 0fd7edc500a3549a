//! Topic requests and responses. Names, counts and configs are validated by the `controller` and `types`
//! crates.

use std::sync::Arc;
use std::time::Duration;

use highwater_controller::ChangedDefaults;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::node_report::ReplicaState;
use highwater_node_runtime::request::TopicRef;
use highwater_routing::Queue;
use highwater_types::{ConfigOverrides, NamePart, NodeId, Offset, PartitionIndex, TopicId};

/// A request to create a topic.
#[derive(Debug, Clone)]
pub struct CreateTopic {
    /// Topic name.
    pub name: String,
    /// Number of partitions, or `None` for the configured default.
    pub partitions: Option<u32>,
    /// Replication factor, or `None` for the configured default.
    pub replication_factor: Option<u32>,
    /// Nodes that host the replicas of each partition, preferred leader first. Determines the number of
    /// partitions and the replication factor. `None` lets the cluster choose.
    pub placement: Option<Vec<Vec<NodeId>>>,
    /// Configs that differ from the defaults.
    pub configs: ConfigOverrides,
    /// Whether to only validate the request.
    pub validate_only: bool,
    /// Maximum time to wait until the new partitions have leaders. Capped at the node's own limit.
    pub wait_max: Option<Duration>,
}

/// A created topic. If `validate_only` was set, the topic that would have been created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Topic id, or `None` if the request was only validated.
    pub id: Option<TopicId>,
    /// Number of partitions.
    pub partitions: u32,
    /// Replication factor.
    pub replication_factor: u32,
    /// Metadata version that contains the topic.
    pub metadata_version: u64,
    /// Number of partitions that do not have a leader yet. They become available automatically.
    pub pending: u32,
}

/// A request for a page of topics.
#[derive(Debug, Clone, Default)]
pub struct ListTopics {
    /// Only topics whose name starts with this prefix are returned.
    pub name_prefix: String,
    /// List only topics whose names have this part.
    pub name_part: NamePart,
    /// Whether to include internal topics.
    pub include_internal: bool,
    /// Only topics whose name sorts after this one are returned.
    pub after: Option<String>,
    /// Maximum number of topics to return.
    pub limit: usize,
}

/// A page of topics, sorted by name.
#[derive(Debug, Clone)]
pub struct ListedTopics {
    /// Topics on this page.
    pub topics: Vec<TopicSummary>,
    /// Whether there are more topics after this page.
    pub more: bool,
    /// Metadata version that the list is based on.
    pub metadata_version: u64,
}

/// A topic in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSummary {
    /// Topic name.
    pub name: String,
    /// Topic id.
    pub id: TopicId,
    /// Number of partitions.
    pub partitions: u32,
    /// Replication factor.
    pub replication_factor: u32,
    /// Whether the topic is internal.
    pub internal: bool,
}

/// A topic with its partitions and configs.
#[derive(Debug, Clone)]
pub struct TopicDescription {
    /// Fields that also appear in topic lists.
    pub summary: TopicSummary,
    /// Partitions, sorted by index.
    pub partitions: Vec<PartitionDescription>,
    /// Configs that differ from the defaults.
    pub configs: ConfigOverrides,
    /// Changed defaults that apply to the topic on this node.
    pub changed_defaults: ChangedDefaults,
    /// The queue whose messages the topic stores.
    pub queue: Option<Arc<Queue>>,
}

/// A partition, as known to the responding node.
#[derive(Debug, Clone)]
pub struct PartitionDescription {
    /// Index of the partition.
    pub partition: PartitionIndex,
    /// Current leader, if known.
    pub leader: Option<NodeId>,
    /// Term of the leader, or 0 if unknown.
    pub leader_epoch: u64,
    /// Nodes that the replicas are assigned to, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Nodes whose replicas are being removed by a reassignment. Some of these replicas may already be gone.
    pub leaving: Vec<NodeId>,
    /// Replicas that were not in sync when the leader last looked, a few seconds ago at most.
    pub out_of_sync: Vec<NodeId>,
    /// Replica states. Empty unless offsets were requested.
    pub states: Vec<ReplicaState>,
    /// Watermarks and size, if offsets were requested. Contains an error instead if this node does not know
    /// them or if the partition has failed.
    pub offsets: Option<Result<PartitionOffsets, BrokerError>>,
}

/// Watermarks and size of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// First readable offset.
    pub log_start: Offset,
    /// First offset that is not committed yet.
    pub high_watermark: Offset,
    /// Number of offsets below it that cannot be read until an open transaction ends.
    pub held_back: u64,
    /// Size of the segments, in bytes.
    pub size_bytes: u64,
}

/// An atomic change to a topic's configs.
#[derive(Debug, Clone)]
pub struct AlterTopic {
    /// Topic to change.
    pub topic: TopicRef,
    /// Configs to set.
    pub set: ConfigOverrides,
    /// Names of configs to reset to their defaults.
    pub reset: Vec<String>,
    /// Whether to only validate the request.
    pub validate_only: bool,
}

/// A request to add partitions to a topic.
#[derive(Debug, Clone)]
pub struct AddPartitions {
    /// Topic to extend.
    pub topic: TopicRef,
    /// New partition count, including existing partitions.
    pub total: u32,
    /// Nodes that host the replicas of each new partition, preferred leader first. `None` lets the cluster
    /// choose.
    pub placement: Option<Vec<Vec<NodeId>>>,
    /// Whether to only validate the request.
    pub validate_only: bool,
    /// Maximum time to wait until the new partitions have leaders. Capped at the node's own limit.
    pub wait_max: Option<Duration>,
}

/// Result of adding partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddedPartitions {
    /// Metadata version that contains the new partitions.
    pub metadata_version: u64,
    /// Number of partitions that do not have a leader yet. They become available automatically.
    pub pending: u32,
}
