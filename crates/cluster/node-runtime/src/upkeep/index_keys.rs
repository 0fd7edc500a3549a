//! Keeps the index of each keyed replica on this node close to its log, so that any of them can lead.

use std::sync::Arc;
use std::time::Duration;

use highwater_partition::Partition;
use tokio::time::{Instant, sleep};

use super::{PAUSE_FACTOR, SETTLE};
use crate::replicas::LocalReplicas;

/// Searches read newer records from the log, or from memory.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_WITHOUT_KEYED_TOPICS: Duration = Duration::from_secs(5);

pub(super) async fn index_keys(replicas: Arc<LocalReplicas>) {
    loop {
        let (began, mut partitions) = (Instant::now(), replicas.partitions());
        partitions.retain(Partition::is_keyed);
        let mut pause = if partitions.is_empty() { PAUSE_WITHOUT_KEYED_TOPICS } else { PAUSE };
        let pause_min = began.elapsed() * PAUSE_FACTOR;
        for partition in partitions {
            if partition.index_keys().await {
                // The indexer takes at most half of a core from the node's clients.
                pause = began.elapsed().clamp(SETTLE, PAUSE);
            }
        }
        sleep(pause.max(pause_min)).await;
    }
}
