//! Stage 5, sync: one `fdatasync` makes all written commit batches durable.
//!
//! Invariant: `durable_lsn < next_lsn`.

use std::sync::Arc;

use tokio::time::Instant;

use super::error::JournalError;
use super::write::Writer;
use crate::disk::Disk;

/// Tracks which commit batches have been written and which are durable.
pub(super) struct SyncState {
    next_lsn: u64,
    durable_lsn: u64,
    /// Whether the current file contains unsynced commit batches.
    is_dirty: bool,
    /// Size of their frames.
    dirty_bytes: usize,
}

impl SyncState {
    pub(super) fn new(next_lsn: u64, durable_lsn: u64) -> Self {
        Self { next_lsn, durable_lsn, is_dirty: false, dirty_bytes: 0 }
    }

    /// Returns the LSN of the next commit batch to write.
    pub(super) fn next_lsn(&self) -> u64 {
        self.next_lsn
    }

    /// Returns the highest durable LSN.
    pub(super) fn durable_lsn(&self) -> u64 {
        self.durable_lsn
    }

    /// Records that a commit batch has been written. Even a commit batch without frames needs a sync, because
    /// a later header can mark its LSN as durable.
    pub(super) fn note_written(&mut self, bytes: usize) {
        self.dirty_bytes += bytes;
        self.next_lsn += 1;
        self.is_dirty = true;
    }
}

impl Writer {
    /// Makes all written commit batches durable. Those that are not durable yet are all in the current file.
    pub(super) fn sync(&mut self) -> Result<(), JournalError> {
        let synced = &mut self.synced;
        let lsn = synced.next_lsn - 1;
        assert!(synced.durable_lsn <= lsn, "LSN {} is durable, but only {lsn} is written", synced.durable_lsn);
        if synced.is_dirty {
            let began = Instant::now();
            self.file.sync_data().map_err(|source| JournalError::Sync { lsn, source: Arc::new(source) })?;
            let took = began.elapsed();
            self.metrics.sync_us.record_time(took);
            self.compressor.note_sync(took);
            self.rate.lock().note_journal_sync(std::mem::take(&mut synced.dirty_bytes), took);
            synced.is_dirty = false;
        }
        synced.durable_lsn = lsn;
        Ok(())
    }
}

/// Lets other tasks run for as long as the next sync of a simulated disk takes.
pub(super) async fn simulate_sync(disk: &dyn Disk) {
    match disk.sync_delay() {
        Some(delay) => tokio::time::sleep(delay).await,
        None => tokio::task::yield_now().await,
    }
}
