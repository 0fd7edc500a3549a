//! Sets the rate at which this node sends data to replicas that catch up: the node's own setting, unless one of Kafka's
//! tools has set a throttle.

use std::sync::Arc;

use highwater_consensus::RaftHost;

use crate::cluster::Cluster;

/// Follows the throttles in the metadata until the future is dropped. `own_rate` is in bytes per second, or 0 for no limit.
pub(super) async fn throttle_replication(cluster: Arc<Cluster>, host: Arc<RaftHost>, own_rate: u64) {
    let mut changes = cluster.watch_topics();
    loop {
        let throttle = cluster.settings().replication_throttle(cluster.node());
        // For Kafka's tools, 0 is the slowest rate.
        host.catch_up().set(throttle.map_or(own_rate, |rate| rate.max(1)));
        if changes.changed().await.is_err() {
            return;
        }
    }
}
