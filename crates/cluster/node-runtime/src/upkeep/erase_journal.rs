//! Erases the journal after replicas have left this node. Their records would otherwise stay in it until they happen to be
//! overwritten, which takes days on a quiet node.
//!
//! The marker [`layout::ERASURE_DUE`] is created before a removal and deleted after the erasure, so a restart does not
//! forget the erasure. A removal goes ahead even if the disk is too full for the marker.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_storage::disk::{Disk, blocking};
use highwater_storage::layout;

use super::Checkpoints;

/// Rounds of maintenance between two erasures. Each one writes new journal files, and replicas often leave in series.
const PAUSE_ROUNDS: u32 = 2;

pub(super) struct JournalErasure {
    disk: Arc<dyn Disk>,
    checkpoints: Checkpoints,
    /// `None` until it is known whether the previous process has left a marker.
    is_due: Option<bool>,
    pause_rounds: u32,
}

impl JournalErasure {
    pub(super) fn new(disk: Arc<dyn Disk>, checkpoints: Checkpoints) -> Self {
        Self { disk, checkpoints, is_due: None, pause_rounds: 0 }
    }

    /// Call this before a replica is removed. It never fails, because a removal is what relieves a full disk.
    pub(super) async fn schedule(&mut self) {
        self.is_due = Some(true);
        if let Err(error) = self.on_marker(create_marker).await {
            tracing::warn!(%error, "if the node restarts now, the records of removed replicas stay in its journal");
        }
    }

    /// Call this once in each round, after the removals.
    pub(super) async fn erase_if_due(&mut self) {
        if self.pause_rounds > 0 {
            self.pause_rounds -= 1;
            return;
        }
        if self.is_due.is_none() {
            self.is_due = self.on_marker(|disk, marker| disk.exists(marker)).await.ok();
        }
        if self.is_due != Some(true) {
            return;
        }
        self.pause_rounds = PAUSE_ROUNDS;
        if let Err(reason) = self.checkpoints.erase_journal().await {
            tracing::warn!(
                reason,
                "removed replicas are still in the journal; erasing them will be tried again"
            );
            return self.schedule().await;
        }
        tracing::info!("erased the records of removed replicas from the journal");
        self.is_due = Some(false);
        // A marker that stays only costs another erasure after the next start.
        let _ = self.on_marker(|disk, marker| disk.remove_file(marker)).await;
    }

    async fn on_marker<T: Send + 'static>(&self, work: fn(&dyn Disk, &Path) -> io::Result<T>) -> io::Result<T> {
        let disk = Arc::clone(&self.disk);
        blocking(&*self.disk, move || work(&*disk, Path::new(layout::ERASURE_DUE))).await
    }
}

fn create_marker(disk: &dyn Disk, marker: &Path) -> io::Result<()> {
    if disk.exists(marker)? {
        return Ok(());
    }
    disk.create(marker)?;
    disk.sync_dir(Path::new(layout::CHECKPOINT))
}
