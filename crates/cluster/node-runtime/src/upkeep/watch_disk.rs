//! Notices when this node's disk becomes full or has space again. Logs it and tells the other nodes, so that leadership moves
//! away and back. While there is space, keeps the [`reserve`] allocated. Data that was [`set_aside`] stays only as long.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_storage::directory::{reserve, set_aside};
use highwater_storage::disk::blocking;
use tokio::time::{Instant, timeout};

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
    let (mut refill_at, mut full_disks) = (Instant::now(), leaders.watch_disks());
    loop {
        let (disk, full) = replicas.measure_disks().await;
        let is_full = full.is_some();
        if is_full != leaders.has_full_disk(node) {
            let free_bytes = disk.total_bytes - disk.used_bytes;
            match full.map(|full| full.fault(node)) {
                Some(Some(fault)) => tracing::error!("{}: {}", fault.message, fault.next),
                Some(None) => tracing::error!(
                    free_bytes,
                    "the disk is full: this node stores no records and hands over the partitions that others can lead; free some space or shorten a topic's retention, and it continues by itself"
                ),
                None => tracing::info!(free_bytes, "the disk has space again"),
            }
            leaders.set_own_disk(node, is_full);
            look_at_data_aside(&replicas, is_full).await;
        }
        if !is_full && Instant::now() >= refill_at {
            let filled = Arc::clone(store.disk());
            if let Err(error) = blocking(&**store.disk(), move || reserve::fill(&*filled, &journal)).await {
                tracing::debug!(%error, "no disk space was reserved");
            }
            look_at_data_aside(&replicas, is_full).await;
            refill_at = Instant::now() + REFILL_INTERVAL;
        }
        replicas.host().set_full_disks(full_disks.borrow_and_update().clone());
        // Each moment in which this node's leaders do not know of a full follower lets more batches pile up.
        let _ = timeout(LOOK_INTERVAL, full_disks.changed()).await;
    }
}

async fn look_at_data_aside(replicas: &LocalReplicas, is_full: bool) {
    let disk = replicas.host().store().disk();
    let looked_at = Arc::clone(disk);
    let measured = blocking(&**disk, move || {
        if is_full && let Err(error) = set_aside::delete(&*looked_at) {
            tracing::warn!(%error, "the data in quarantine/ could not be deleted");
        }
        set_aside::size_bytes(&*looked_at)
    });
    replicas.damage().set_aside_bytes.store(measured.await, Ordering::Relaxed);
}
