//! Broker settings.

use std::sync::Arc;
use std::time::Duration;

use highwater_archive::Bucket;
use highwater_consumer_groups::GroupsConfig;
use highwater_types::{ClusterId, Incarnation, NodeId};

/// Settings of a node's broker.
#[derive(Debug, Clone)]
pub struct BrokerOptions {
    /// Id of this node.
    pub node: NodeId,
    /// Incarnation of this node's data directory.
    pub incarnation: Incarnation,
    /// Id of the cluster that this node belongs to.
    pub cluster: ClusterId,
    /// Address for clients, `host:port`.
    pub client_address: String,
    /// Address for peers, `host:port`. `None` for a node that never has peers.
    pub peer_address: Option<String>,
    /// Address for Kafka clients, `host:port`. `None` for a node without a Kafka listener.
    pub kafka_address: Option<String>,
    /// Addresses for clients outside this node's network.
    pub external: ExternalAddresses,
    /// Rack of this node. Replicas of a partition are spread across racks.
    pub rack: Option<String>,
    /// Client addresses of other nodes in the cluster. This node contacts them to find the metadata leader if
    /// it does not know it.
    pub seeds: Vec<String>,
    /// Initial voters of the cluster. The cluster is incomplete until all of them have joined.
    pub first_voters: Vec<NodeId>,
    /// Number of nodes with which `cluster init` has founded the cluster, or 1.
    pub first_node_count: usize,
    /// Whether this node bootstraps the cluster if no metadata exists yet.
    pub founder: bool,
    /// Default partition count for new topics.
    pub default_partitions: u32,
    /// Default replication factor for new topics. `None` means the number of nodes, up to 3.
    pub default_replication_factor: Option<u32>,
    /// Partition count of the internal topic that stores consumer groups. Applies only if this node creates the
    /// topic.
    pub group_shards: u32,
    /// Timeouts and limits for consumer groups.
    pub groups: GroupsConfig,
    /// Interval at which retention and other maintenance tasks run.
    pub maintenance_interval: Duration,
    /// Maximum read rate of the scrub, which searches all segments for corruption. In bytes per second, or 0 to
    /// disable the scrub.
    pub scrub_bytes_per_second: u64,
    /// Maximum transfer rate for repairs and for replicas that are catching up, in bytes per second. 0 means
    /// no limit.
    pub catch_up_bytes_per_second: u64,
    /// Where backups and cold records go.
    pub bucket: Option<Arc<dyn Bucket>>,
    /// A further bucket with restore points of other clusters. It is only read.
    pub restore_bucket: Option<Arc<dyn Bucket>>,
    /// Memory for produce requests that have not been answered yet.
    pub in_flight_bytes_max: usize,
    /// Memory for records on their way to clients.
    pub outbound_bytes_max: usize,
    /// Memory for records that were downloaded from the bucket.
    pub bucket_cache_bytes_max: usize,
    /// Highest feature level that the operator allows. `None` means no limit.
    pub feature_level_max: Option<u32>,
}

/// A node's addresses for clients outside its network, `host:port`.
#[derive(Debug, Clone, Default)]
pub struct ExternalAddresses {
    /// Address that leads to the gRPC listener.
    pub grpc: Option<String>,
    /// Address that leads to the external listener for Kafka clients.
    pub kafka: Option<String>,
}
