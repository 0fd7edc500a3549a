//! Traffic metrics: records and bytes received and served by a topic's partitions on this node.
//!
//! All partitions of a topic share one [`Traffic`]. Idle partitions therefore need no counters of their own,
//! and a topic's counts do not drop when one of its partitions moves to another node.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Traffic counters of a topic. They never decrease.
#[derive(Debug, Default)]
pub struct Traffic {
    records_in: AtomicU64,
    bytes_in: AtomicU64,
    records_out: AtomicU64,
    bytes_out: AtomicU64,
}

/// A snapshot of the counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TrafficCounts {
    /// Number of produced records that were committed while this node led their partition. A retried batch
    /// counts once.
    pub records_in: u64,
    /// Total size of the batches counted in `records_in`, in bytes, as stored.
    pub bytes_in: u64,
    /// Number of records read from this node by consumers.
    pub records_out: u64,
    /// Total size of the batches counted in `records_out`, in bytes.
    pub bytes_out: u64,
}

impl Traffic {
    /// Counts a committed batch.
    pub(crate) fn appended(&self, records: u64, bytes: u64) {
        self.records_in.fetch_add(records, Relaxed);
        self.bytes_in.fetch_add(bytes, Relaxed);
    }

    /// Counts batches returned to a reader.
    pub fn read(&self, records: u64, bytes: u64) {
        self.records_out.fetch_add(records, Relaxed);
        self.bytes_out.fetch_add(bytes, Relaxed);
    }

    /// Returns a snapshot of the counters.
    pub fn counts(&self) -> TrafficCounts {
        TrafficCounts {
            records_in: self.records_in.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            records_out: self.records_out.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
        }
    }
}
