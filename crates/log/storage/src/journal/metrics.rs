//! Metrics of the commit loop.

use std::sync::atomic::AtomicU64;

use highwater_types::Histogram;

use super::timing::CommitTiming;

#[derive(Debug)]
pub(crate) struct JournalMetrics {
    /// Duration of journal syncs, in microseconds.
    pub(crate) sync_us: Histogram,
    /// Number of frames per commit batch. A frame is an entry, a vote or another change.
    pub(crate) commit_changes: Histogram,
    /// Size of commit batches, in bytes.
    pub(crate) commit_bytes: Histogram,
    /// Part of `commit_bytes` that was not written, thanks to compression.
    pub(crate) saved_bytes: AtomicU64,
    /// Part of `commit_bytes` that went only to the segments.
    pub(crate) direct_bytes: AtomicU64,
    pub(crate) timing: CommitTiming,
}

impl Default for JournalMetrics {
    fn default() -> Self {
        Self {
            sync_us: Histogram::new(32),
            commit_changes: Histogram::new(1),
            commit_bytes: Histogram::new(1 << 10),
            saved_bytes: AtomicU64::new(0),
            direct_bytes: AtomicU64::new(0),
            timing: CommitTiming::default(),
        }
    }
}
