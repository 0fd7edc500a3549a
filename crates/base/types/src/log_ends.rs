//! The ends of a partition's log, which differ once it has transactions.
//!
//! ```text
//! offset    0        1        2      3        4
//!           record   marker   open   record
//!                             ▲               ▲
//!                    last stable offset   high watermark
//! ```
//!
//! Readers of committed records stop at the last stable offset. Lag, deletions, resets and the question whether an
//! offset exists go by the high watermark. All ends are exclusive.

use crate::Offset;

/// The first offset that a majority has not stored yet. Open transactions do not hold it back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HighWatermark(pub Offset);

/// The first offset of the oldest open transaction, or else the high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LastStableOffset(pub Offset);

/// Where a partition's log ends. No end is above the high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogEnds {
    /// Where readers of committed records stop.
    pub last_stable: LastStableOffset,
    /// Where the acknowledged records end.
    pub high_watermark: HighWatermark,
    /// From here on, the log has only markers, aborted records and open ones. `None` if each offset has a record.
    pub records_end: Option<Offset>,
}

impl HighWatermark {
    /// Returns the plain offset.
    pub fn offset(self) -> Offset {
        self.0
    }
}

impl LastStableOffset {
    /// Returns the plain offset.
    pub fn offset(self) -> Offset {
        self.0
    }
}

impl LogEnds {
    /// Lowers the other ends to the high watermark, because the log may have grown before they were read.
    pub fn new(
        last_stable: LastStableOffset,
        high_watermark: HighWatermark,
        records_end: Option<Offset>,
    ) -> Self {
        let limit = high_watermark.offset();
        Self {
            last_stable: last_stable.min(LastStableOffset(limit)),
            high_watermark,
            records_end: records_end.map(|end| end.min(limit)),
        }
    }

    /// Returns whether transactions or compaction may have left offsets without a record.
    pub fn may_have_gaps(self) -> bool {
        self.records_end.is_some()
    }

    /// Returns how many offsets below `end` cannot be read until an open transaction ends.
    pub fn held_back_below(self, end: Offset) -> u64 {
        distance(self.last_stable.offset(), end.min(self.high_watermark.offset()))
    }

    /// Returns how many offsets cannot be read until an open transaction ends.
    pub fn held_back(self) -> u64 {
        self.held_back_below(self.high_watermark.offset())
    }

    /// Returns an upper bound of the committed records behind an open transaction, which is 0 if there are none.
    pub fn blocked_records(self) -> u64 {
        self.records_end.map_or(0, |end| self.held_back_below(end))
    }

    /// Returns an offset at which a reader has every record that it can get now. Markers may follow.
    pub fn readable_records_end(self) -> Offset {
        let stable = self.last_stable.offset();
        self.records_end.map_or(stable, |end| end.min(stable))
    }

    /// Returns the lag of a reader whose next offset is `position`. It includes all that an open transaction holds
    /// back. Otherwise it is 0 after the last record, because many consumers never commit the markers that follow.
    pub fn lag(self, position: Offset) -> u64 {
        let end = if self.held_back() > 0 { self.high_watermark.offset() } else { self.readable_records_end() };
        distance(position, end)
    }
}

fn distance(from: Offset, to: Offset) -> u64 {
    u64::try_from(to.0.saturating_sub(from.0)).unwrap_or(0)
}
