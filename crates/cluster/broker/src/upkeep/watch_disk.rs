//! Notices when this node's disk becomes full or has space again. Logs it and tells the other nodes, so that leadership moves
//! away and back. While there is space, keeps the [`reserve`] allocated.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::directory::reserve;
use highwater_storage::disk::blocking;
use tokio::time::{Instant, sleep};

use crate::leaders::Leaders;
use crate::replicas::LocalReplicas;

/// Interval between two looks. Producers of the partitions that this node leads get errors for up to this long.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the reserve is allocated again, because a checkpoint may have used it.
const REFILL_INTERVAL: Duration = Duration::from_secs(60);

/// Watches the disk until the future is dropped.
pub(super) async fn watch_disk(leaders: Arc<Leaders>, replicas: Arc<LocalReplicas>) {
    let (store, node) = (replicas.host().store(), replicas.node());
    let Some(journal) = store.journal_options() else { return };
    let mut refill_at = Instant::now();
    loop {
        let disk = replicas.disk_use().await;
        let is_full = disk.is_full || replicas.is_journal_disk_full().await;
        if is_full != leaders.has_full_disk(node) {
            let free_bytes = disk.total_bytes - disk.used_bytes;
            match is_full {
                true if !disk.is_full => tracing::error!(
                    "the disk of data.journal_dir is full: this node hands over the partitions that others can lead; free some space there, and it continues by itself"
                ),
                true => tracing::error!(
                    free_bytes,
                    "the disk is full: this node stores no records and hands over the partitions that others can lead; free some space or shorten a topic's retention, and it continues by itself"
                ),
                false => tracing::info!(free_bytes, "the disk has space again"),
            }
            leaders.set_own_disk(node, is_full);
        }
        if !is_full && Instant::now() >= refill_at {
            let filled = Arc::clone(store.disk());
            if let Err(error) = blocking(&**store.disk(), move || reserve::fill(&*filled, &journal)).await {
                tracing::debug!(%error, "no disk space was reserved");
            }
            refill_at = Instant::now() + REFILL_INTERVAL;
        }
        sleep(LOOK_INTERVAL).await;
    }
}
