//! The extent of a segment: its offsets, its size and its largest timestamp. It lets retention and time lookups
//! select segments without opening any files.
//!
//! Invariants: `base ≤ next`; `size == 0` exactly when `base == next`; a sealed extent never changes.

use highwater_types::{Offset, TimestampMs};

/// Published state of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    /// Offset of the first record. The segment's files are named after it.
    pub(crate) base: Offset,
    /// Offset after the last record.
    pub(crate) next: Offset,
    /// Total size of the batches, in bytes.
    pub(crate) size: u64,
    /// Largest timestamp. `None` if the segment has no batches.
    pub(crate) newest: Option<Newest>,
    /// Time at which the first batch was appended, according to this node's clock.
    pub(crate) created: Option<TimestampMs>,
    /// Whether the segment no longer accepts appends.
    pub(crate) sealed: bool,
}

/// Largest timestamp in a segment and the first batch that contains it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Newest {
    /// Largest timestamp.
    pub(crate) timestamp: TimestampMs,
    /// Base offset of the first batch with this timestamp.
    pub(crate) batch: Offset,
}

impl Extent {
    /// Creates the extent of an empty segment.
    pub(crate) fn empty(base: Offset) -> Self {
        Self { base, next: base, size: 0, newest: None, created: None, sealed: false }
    }

    /// Returns the largest timestamp, or [`TimestampMs::NONE`] if there are no batches.
    pub(crate) fn max_timestamp(&self) -> TimestampMs {
        self.newest.map_or(TimestampMs::NONE, |newest| newest.timestamp)
    }

    /// Adds a newly appended batch to the extent.
    pub(crate) fn extend(&mut self, base: Offset, next: Offset, size: u64, max: TimestampMs, now: TimestampMs) {
        assert!(
            !self.sealed && base == self.next && base < next && size > 0,
            "{size} bytes with the offsets {base}..{next} do not extend {self:?}"
        );
        self.created.get_or_insert(now);
        if self.newest.is_none_or(|newest| newest.timestamp < max) {
            self.newest = Some(Newest { timestamp: max, batch: base });
        }
        self.next = next;
        self.size += size;
    }

    /// Returns whether the invariants hold for an extent that was read from a manifest.
    pub(crate) fn is_consistent(&self) -> bool {
        self.base <= self.next && self.base.0 >= 0 && (self.size == 0) == (self.base == self.next)
    }
}
