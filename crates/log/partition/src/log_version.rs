//! Decides for how long a batch that was read once may stand in for the log.
//!
//! A batch is identified by where it came from, never by its checksum, which a producer can choose.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use highwater_types::{LeaderEpoch, Offset};

use crate::partition::Partition;
use crate::replica::Replica;

/// While this stays the same, an offset that is still readable has the same committed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogVersion {
    instance: LogInstance,
    /// A log can lose its end only between two terms.
    leader_epoch: LeaderEpoch,
    /// Changes when compaction has removed records.
    clean_below: Offset,
    /// Changes when an erasure has.
    keys_removed_below: Offset,
    /// A value must not be served after its tombstone (C5).
    drop_tombstones_below: Offset,
}

/// Differs for each start of a replica in this process, also if its topic was restored or created again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogInstance(u64);

impl LogInstance {
    pub(crate) fn unique() -> Self {
        static STARTED: AtomicU64 = AtomicU64::new(0);
        Self(STARTED.fetch_add(1, Relaxed))
    }
}

impl<R: Replica> Partition<R> {
    /// Must be called before the read, so that a change during the read outdates its batches.
    pub(crate) fn log_version(&self, leader_epoch: LeaderEpoch, offset: Offset) -> LogVersion {
        let (clean_below, keys_removed_below) = match self.manifest_with(offset) {
            Some(manifest) => (manifest.bounds.clean_below, manifest.bounds.keys_removed_below),
            None => (self.inner.replica.clean_below(), self.inner.replica.keys_removed_below()),
        };
        let drop_tombstones_below = self.compaction_goals().drop_tombstones_below;
        LogVersion {
            instance: self.inner.instance,
            leader_epoch,
            clean_below,
            keys_removed_below,
            drop_tombstones_below,
        }
    }
}
