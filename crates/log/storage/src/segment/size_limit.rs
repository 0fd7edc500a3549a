//! Keeps segments small enough that deleting whole ones frees most of a full disk.
//!
//! With `segment.bytes` alone, 100 partitions could fill a disk of 100 GB with one segment each, and retention by size
//! would find nothing to delete. A node therefore closes a segment earlier if its disk is small for its number of logs.

use std::sync::Arc;

use highwater_types::limits::{BATCH_BYTES_MAX, DISK_RESERVE_BYTES};

/// A log that fills its share of the disk has at least this many segments.
const SEGMENTS_PER_SHARE: u64 = 8;
/// A disk of 32 GiB or more can have segments of the default size.
const SEGMENTS_PER_DISK_MIN: u64 = 32;
/// Each segment costs three inodes and a line in each checkpoint.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// The part of a disk that each of its logs would have if all were equally large. The clones count the logs.
#[derive(Debug, Clone)]
pub(crate) struct DiskShare {
    disk_bytes: Arc<u64>,
}

impl DiskShare {
    pub(crate) fn new(disk_bytes: u64) -> Self {
        Self { disk_bytes: Arc::new(disk_bytes) }
    }

    /// Returns the size of a segment that follows `earlier_bytes` in its log. It grows with the log, so that one large
    /// partition among thousands of small ones has few files.
    pub(super) fn segment_bytes_max(&self, earlier_bytes: u64) -> u64 {
        let usable_bytes = self.disk_bytes.saturating_sub(DISK_RESERVE_BYTES);
        let share_bytes = usable_bytes / Arc::strong_count(&self.disk_bytes) as u64;
        let bytes_max = (*self.disk_bytes / SEGMENTS_PER_DISK_MIN).max(BATCH_BYTES_MAX as u64);
        (share_bytes.max(earlier_bytes) / SEGMENTS_PER_SHARE).clamp(SEGMENT_BYTES_MIN, bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn only_a_crowded_disk_has_small_segments_and_a_large_log_outgrows_them() {
        let share = DiskShare::new(1024 * GIB + DISK_RESERVE_BYTES);
        let mut logs = vec![share.clone(); 127];
        assert_eq!(share.segment_bytes_max(0), GIB);
        logs.resize(4095, share.clone());
        assert_eq!((share.segment_bytes_max(0), share.segment_bytes_max(8 * GIB)), (GIB / 32, GIB));
    }
}
