//! Journal and checkpoint metrics.

use std::sync::atomic::Ordering::Relaxed;

use highwater_types::Distribution;

use super::Store;

/// Upper bound of the first bucket in the histogram of checkpoint durations, in microseconds.
pub(super) const CHECKPOINT_FIRST_US: u64 = 1024;

/// Journal and checkpoint metrics since the node started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoreMetrics {
    /// Duration of journal syncs, in microseconds.
    pub sync_us: Distribution,
    /// Number of changes per journal commit. A change is an entry, a vote or another update.
    pub commit_changes: Distribution,
    /// Size of a journal commit, in bytes.
    pub commit_bytes: Distribution,
    /// Part of `commit_bytes` that was not written, thanks to compression.
    pub saved_bytes: u64,
    /// Part of `commit_bytes` that went only to the segments.
    pub direct_bytes: u64,
    /// Total size of the live journal files, and of the direct writes since the last checkpoint.
    pub journal_bytes: u64,
    /// Value of `journal_bytes` at which producers have to wait for a checkpoint.
    pub journal_bytes_max: u64,
    /// Duration of checkpoints, in microseconds.
    pub checkpoint_us: Distribution,
}

impl Store {
    /// Returns the current metrics. All of them are zero if the journal is corrupt.
    pub fn metrics(&self) -> StoreMetrics {
        let Some(journal) = self.services.journal.get() else { return StoreMetrics::default() };
        let counted = journal.metrics();
        StoreMetrics {
            sync_us: counted.sync_us.distribution(),
            commit_changes: counted.commit_changes.distribution(),
            commit_bytes: counted.commit_bytes.distribution(),
            saved_bytes: counted.saved_bytes.load(Relaxed),
            direct_bytes: counted.direct_bytes.load(Relaxed),
            journal_bytes: journal.live_bytes(),
            journal_bytes_max: journal.options().bytes_max,
            checkpoint_us: self.checkpoint_us.distribution(),
        }
    }
}
