//! The part of a checkpoint that describes a partition's segments. With a manifest, a node can open the
//! segments in O(segments) time and distinguish corrupt data from data that was never durable.
//!
//! The manifest lists only durable data, so it may be written only after
//! [`CheckpointWork::sync`](super::CheckpointWork::sync) has returned. It has no separate checksum, because
//! the enclosing checkpoint has one.
//!
//! A manifest uses at most 64 bytes, plus [`SEGMENT_RECORD_BYTES_MAX`] per segment and [`RUN_RECORD_BYTES_MAX`]
//! per run. A run is a sequence of batches with consecutive Raft indexes, in one term and one segment. A new
//! run therefore starts with each segment, with each term, and after each Raft entry that is not a batch.
//! Retention removes a segment's runs together with the segment, so the manifest cannot grow without limit.

use highwater_types::{FilePosition, Offset, RaftIndex, Term, TimestampMs};

use super::extent::{Extent, Newest};
use super::run_table::Run;

/// Maximum size of a segment's record in a manifest, in bytes. Each varint takes up to ten bytes, plus its tag.
pub const SEGMENT_RECORD_BYTES_MAX: usize = 76;
/// Maximum number of bytes per run in a manifest.
pub const RUN_RECORD_BYTES_MAX: usize = 70;

/// Durable state of a partition's segments as of a checkpoint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SegmentManifest {
    /// Offset after the last durable batch.
    #[prost(int64, tag = "1")]
    pub next_offset: i64,
    /// Segments, in order. Only the last one may be unsealed.
    #[prost(message, repeated, tag = "2")]
    pub segments: Vec<SegmentRecord>,
    /// Runs, in order.
    #[prost(message, repeated, tag = "3")]
    pub runs: Vec<RunRecord>,
    /// Raft index of the last batch ever appended, if any.
    #[prost(uint64, optional, tag = "4")]
    pub last_index: Option<u64>,
    /// Term of the last batch ever appended, if any.
    #[prost(uint64, optional, tag = "5")]
    pub last_term: Option<u64>,
}

impl SegmentManifest {
    /// Returns the manifest of an empty log that starts at offset `start`.
    #[must_use]
    pub fn empty(start: Offset) -> Self {
        Self { next_offset: start.0, ..Self::default() }
    }

    /// Returns the first offset in the log, or the next offset if the log is empty.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        Offset(self.segments.first().map_or(self.next_offset, |segment| segment.base_offset))
    }

    /// Returns the segments, except for empty sealed ones. Earlier releases list these after the loss of an empty file,
    /// with the same base offset as the next segment.
    pub(crate) fn needed_segments(&self) -> impl Iterator<Item = &SegmentRecord> {
        let is_empty = |record: &SegmentRecord| record.size == 0 && record.base_offset == record.next_offset;
        self.segments.iter().filter(move |record| !(record.sealed && is_empty(record)))
    }

    /// Returns the Raft index and term of the last batch ever appended.
    #[must_use]
    pub fn last_entry(&self) -> Option<(RaftIndex, Term)> {
        Some((RaftIndex(self.last_index?), Term(self.last_term?)))
    }
}

/// One segment in a manifest.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SegmentRecord {
    /// Base offset of the segment. The segment's files are named after it.
    #[prost(int64, tag = "1")]
    pub base_offset: i64,
    /// Offset after the last durable batch.
    #[prost(int64, tag = "2")]
    pub next_offset: i64,
    /// Total size of the durable batches, in bytes.
    #[prost(uint64, tag = "3")]
    pub size: u64,
    /// Largest timestamp. `None` if the segment has no batches.
    #[prost(int64, optional, tag = "4")]
    pub max_timestamp: Option<i64>,
    /// Base offset of the first batch with the largest timestamp.
    #[prost(int64, tag = "5")]
    pub max_timestamp_batch: i64,
    /// Time at which the first batch was appended, according to this node's clock.
    #[prost(int64, optional, tag = "6")]
    pub created_ms: Option<i64>,
    /// Whether the segment no longer accepts appends.
    #[prost(bool, tag = "7")]
    pub sealed: bool,
    /// Number of durable entries in each index file.
    #[prost(uint32, tag = "8")]
    pub index_entries: u32,
}

impl SegmentRecord {
    /// Creates the manifest record for a segment whose index has `index_entries` entries.
    pub(crate) fn from_extent(extent: &Extent, index_entries: u32) -> Self {
        Self {
            base_offset: extent.base.0,
            next_offset: extent.next.0,
            size: extent.size,
            max_timestamp: extent.newest.map(|newest| newest.timestamp.0),
            max_timestamp_batch: extent.newest.map_or(0, |newest| newest.batch.0),
            created_ms: extent.created.map(|created| created.0),
            sealed: extent.sealed,
            index_entries,
        }
    }

    /// Converts the record back to an extent.
    pub(crate) fn to_extent(self) -> Extent {
        Extent {
            base: Offset(self.base_offset),
            next: Offset(self.next_offset),
            size: self.size,
            newest: self.max_timestamp.map(|timestamp| Newest {
                timestamp: TimestampMs(timestamp),
                batch: Offset(self.max_timestamp_batch),
            }),
            created: self.created_ms.map(TimestampMs),
            sealed: self.sealed,
        }
    }
}

/// One run in a manifest. See [`Run`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RunRecord {
    /// Raft index of the first batch.
    #[prost(uint64, tag = "1")]
    pub first_index: u64,
    /// Term shared by all batches.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// Base offset of the first batch.
    #[prost(int64, tag = "3")]
    pub first_offset: i64,
    /// Base offset of the segment that contains the run.
    #[prost(int64, tag = "4")]
    pub segment: i64,
    /// Position of the first batch in the segment's `.log` file.
    #[prost(uint64, tag = "5")]
    pub position: u64,
    /// Number of preceding batches in the segment.
    #[prost(uint32, tag = "6")]
    pub ordinal: u32,
    /// Number of batches in the run.
    #[prost(uint32, tag = "7")]
    pub batches: u32,
}

impl RunRecord {
    /// Creates the manifest record for a run.
    pub(crate) fn from_run(run: &Run) -> Self {
        Self {
            first_index: run.first_index.0,
            term: run.term.0,
            first_offset: run.first_offset.0,
            segment: run.segment.0,
            position: run.position.0,
            ordinal: run.ordinal,
            batches: run.batches,
        }
    }

    /// Converts the record back to a run.
    pub(crate) fn to_run(self: &RunRecord) -> Run {
        Run {
            first_index: RaftIndex(self.first_index),
            term: Term(self.term),
            first_offset: Offset(self.first_offset),
            segment: Offset(self.segment),
            position: FilePosition(self.position),
            ordinal: self.ordinal,
            batches: self.batches,
        }
    }
}
