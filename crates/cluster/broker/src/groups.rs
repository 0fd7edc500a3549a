//! Consumer groups: locates the coordinator of each group, and serves the groups coordinated by this node.
//!
//! ```text
//! group name ─▶ shard (a partition of the internal topic for groups) ─▶ shard leader = coordinator
//! ```
//!
//! The internal topic is created when the first consumer group needs it. [`highwater_group_coordinator`] runs
//! the shards.

mod admin;
mod classic;
mod coordinator;
mod membership;
mod offsets;
mod settings;
mod shard_of_group;
mod share;
mod share_admin;
mod share_offsets;

use std::sync::Arc;

use highwater_consumer_groups::GroupsConfig;
use highwater_node_runtime::cluster::Cluster;
use highwater_node_runtime::leaders::Leaders;
use highwater_node_runtime::options::BrokerOptions;
use highwater_node_runtime::replicas::LocalReplicas;
use highwater_node_runtime::transactions::Transactions;
use highwater_types::{Distribution, Histogram};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::partitions::LATENCY_FIRST_BOUND_US;
use crate::topics::Topics;

pub use admin::{GroupDescription, GroupRange, GroupSummary};
pub use membership::Heartbeat;
pub use offsets::{CommitOffsets, FetchedOffset, NewOffset, OffsetReader};
pub use share_admin::{QueueMetrics, ShareGroupDescription, ShareProgress};

/// Serves consumer group requests.
pub struct ConsumerGroups {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    topics: Arc<Topics>,
    transactions: Arc<Transactions>,
    config: GroupsConfig,
    /// Number of shards that this node creates if the cluster has none.
    shard_count: u32,
    /// Held while this node creates the shards.
    creating_shards: Mutex<()>,
    /// Latency of successful offset commits, in microseconds.
    commit_us: Histogram,
    stopping: CancellationToken,
}

impl ConsumerGroups {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        leaders: Arc<Leaders>,
        replicas: Arc<LocalReplicas>,
        topics: Arc<Topics>,
        transactions: Arc<Transactions>,
        options: &BrokerOptions,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            cluster,
            leaders,
            replicas,
            topics,
            transactions,
            config: options.groups.clone(),
            shard_count: options.group_shards,
            creating_shards: Mutex::default(),
            commit_us: Histogram::new(LATENCY_FIRST_BOUND_US),
            stopping,
        }
    }

    /// Returns the timeouts and limits for consumer groups.
    pub fn config(&self) -> &GroupsConfig {
        &self.config
    }

    /// Returns the latency of successful offset commits, in microseconds.
    pub(crate) fn commit_us(&self) -> Distribution {
        self.commit_us.distribution()
    }
}
