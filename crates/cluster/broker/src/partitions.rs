//! Client requests for partitions: produce, fetch, subscribe, offset lookup, record deletion.
//!
//! [`Route`] locates the partition on this node. If another node leads the partition, the error names that
//! node, and the listener forwards the request.

mod active_producers;
mod compaction;
mod end_watch;
mod erase_key;
mod fetch;
mod in_flight_limit;
mod keep_queue;
mod leader_epoch;
mod nearby_replica;
mod offsets;
mod produce;
mod read_key;
mod request_metrics;
mod route;
mod schema_checks;
mod subscribe;
mod write_target;

use std::sync::{Arc, OnceLock, Weak};

use futures_util::stream::BoxStream;
use highwater_node_runtime::cluster::Cluster;
use highwater_node_runtime::leaders::Leaders;
use highwater_node_runtime::options::BrokerOptions;
use highwater_node_runtime::remote::LeadersUpdate;
use highwater_node_runtime::replicas::LocalReplicas;
use highwater_node_runtime::transactions::Transactions;
use highwater_types::{NodeId, PartitionId};
use tokio_util::sync::CancellationToken;

use crate::memory::{BatchCache, ByteBudget, OutboundBudget};

pub use end_watch::{EndWatch, EndWatcher};
pub use nearby_replica::FollowerRead;
pub use produce::{PendingProduce, Submission};
pub(crate) use request_metrics::LATENCY_FIRST_BOUND_US;
use request_metrics::RequestCounters;
pub use request_metrics::RequestMetrics;
pub use route::Location;
pub(crate) use route::Route;
pub use schema_checks::{NewRecords, PendingCheck, SchemaChecks, Screening};
pub use subscribe::{StartAt, Subscribe, Subscription, SubscriptionRead};
pub use write_target::WriteTarget;

/// Serves requests for the partitions on this node.
pub struct Partitions {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    transactions: Arc<Transactions>,
    /// Limits the total size of pending produce requests.
    budget: ByteBudget,
    outbound: OutboundBudget,
    batch_cache: BatchCache,
    counters: RequestCounters,
    schema_checks: OnceLock<Weak<dyn SchemaChecks>>,
    /// Lets concurrent erasures share one change of the metadata.
    noting_erasure: tokio::sync::Mutex<()>,
    stopping: CancellationToken,
}

impl Partitions {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        leaders: Arc<Leaders>,
        replicas: Arc<LocalReplicas>,
        transactions: Arc<Transactions>,
        options: &BrokerOptions,
        stopping: CancellationToken,
    ) -> Self {
        let budget = ByteBudget::new(options.in_flight_bytes_max);
        let outbound = OutboundBudget::new(options.outbound_bytes_max);
        Self {
            cluster,
            leaders,
            replicas,
            transactions,
            budget,
            batch_cache: BatchCache::new(outbound.clone()),
            outbound,
            counters: RequestCounters::default(),
            schema_checks: OnceLock::new(),
            noting_erasure: tokio::sync::Mutex::default(),
            stopping,
        }
    }

    /// Returns the memory for responses, which admits every fetch and every read of a subscription.
    pub fn outbound(&self) -> &OutboundBudget {
        &self.outbound
    }

    /// Returns the batches that clients are reading in pages.
    pub fn batch_cache(&self) -> &BatchCache {
        &self.batch_cache
    }

    /// Returns the replicas of a partition that were not in sync when its leader last looked, a few seconds ago at most.
    pub(crate) fn out_of_sync(&self, id: PartitionId) -> Vec<NodeId> {
        self.leaders.out_of_sync(id)
    }

    /// Returns whether the node is shutting down. It then waits for the requests in flight, so they must not retry.
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Returns whether the disk of any node is full.
    pub fn is_any_disk_full(&self) -> bool {
        !self.leaders.full_disks().is_empty()
    }

    /// Streams the partitions that this node leads: first all of them, then each change.
    pub fn watch_led(&self) -> BoxStream<'static, LeadersUpdate> {
        self.leaders.watch_own()
    }
}
