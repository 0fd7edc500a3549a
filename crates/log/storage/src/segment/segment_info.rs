//! Metadata of a log's segments. Retention uses it to decide which segments to delete.

use std::ops::Range;

use highwater_types::{FilePosition, Offset, RaftIndex, TimestampMs};

use super::segmented_log::SegmentedLog;

/// Metadata of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Offset of the first record.
    pub base: Offset,
    /// Offset after the last record.
    pub next: Offset,
    /// Total size of the batches, in bytes.
    pub size: FilePosition,
    /// Largest timestamp, or [`TimestampMs::NONE`] if the segment has no batches.
    pub max_timestamp: TimestampMs,
    /// Raft index of the first batch, if any.
    pub first_index: Option<RaftIndex>,
    /// Raft index of the last batch, if any.
    pub last_index: Option<RaftIndex>,
    /// Time at which the first batch was appended, according to this node's clock.
    pub created: Option<TimestampMs>,
    /// Whether the segment no longer accepts appends.
    pub sealed: bool,
}

impl SegmentInfo {
    /// Describes the part of the segment that is within a range.
    #[must_use]
    pub fn within(self, offsets: Range<Offset>) -> Self {
        let (base, next) = (self.base.max(offsets.start), self.next.min(offsets.end));
        let size = if (base, next) == (self.base, self.next) {
            self.size
        } else {
            FilePosition(self.bytes_in(offsets))
        };
        Self { base, next, size, ..self }
    }

    /// Estimates the total size of the records in a range, in bytes. Assumes that all offsets take the same space.
    #[must_use]
    pub fn bytes_in(&self, offsets: Range<Offset>) -> u64 {
        let within = (self.next.min(offsets.end).0 - self.base.max(offsets.start).0).max(0);
        (self.size.0 as f64 * within as f64 / (self.next.0 - self.base.0).max(1) as f64) as u64
    }
}

impl SegmentedLog {
    /// Returns all segments, in order.
    #[must_use]
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let published = self.published.read();
        let info = |segment: &super::segmented_log::PublishedSegment| {
            let extent = &segment.extent;
            let runs = published.runs.runs_in(extent.base);
            SegmentInfo {
                base: extent.base,
                next: extent.next,
                size: FilePosition(extent.size),
                max_timestamp: extent.max_timestamp(),
                first_index: runs.first().map(|run| run.first_index),
                last_index: runs.last().map(|run| run.last_index()),
                created: extent.created,
                sealed: extent.sealed,
            }
        };
        published.segments.iter().map(info).collect()
    }

    /// Returns whether a segment has records, and all of them are before `offset`.
    #[must_use]
    pub fn has_segment_before(&self, offset: Offset) -> bool {
        self.published
            .read()
            .segments
            .first()
            .is_some_and(|first| first.extent.size > 0 && first.extent.next <= offset)
    }

    /// Estimates the total size of the batches after `index`, in bytes. For the segment that contains `index`,
    /// assumes that all its entries have the same size.
    #[must_use]
    pub fn bytes_after(&self, index: RaftIndex) -> u64 {
        let published = self.published.read();
        let mut bytes = 0;
        for segment in published.segments.iter().rev() {
            let runs = published.runs.runs_in(segment.extent.base);
            let (Some(first), Some(last)) = (runs.first(), runs.last()) else { continue };
            if last.last_index() <= index {
                break;
            }
            let all = (last.last_index().0 - first.first_index.0 + 1) as f64;
            let after = (last.last_index().0 - index.0.max(first.first_index.0.saturating_sub(1))) as f64;
            bytes += (segment.extent.size as f64 * (after / all)) as u64;
        }
        bytes
    }
}
