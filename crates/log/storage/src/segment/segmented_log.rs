//! The committed batches of one partition, as a sequence of segments. There is one writer at a time, and
//! readers run concurrently with it.
//!
//! Each write publishes the segment extents and the run table together, under a lock that is never held during
//! I/O. A separate lock serializes the writers.
//!
//! Lock order: `writer`, then `published`, `room` or `staging`.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use highwater_types::limits::BATCH_BYTES_MAX;
use highwater_types::{Offset, RaftIndex, Term, TimestampMs};
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::byte_source::Wait;
use super::disk_space::Room;
use super::error::SegmentError;
use super::extent::Extent;
use super::map_budget::MapBudget;
use super::run_table::{LocatedBatch, RunTable};
use super::segment_file::Segment;
use super::segment_view::SegmentView;
use super::size_limit::DiskShare;
use super::staging::Staging;
use super::sync_segments::Durability;
use crate::disk::{Disk, DiskMutex};

/// Maximum value of `segment_bytes`. In a larger segment, positions might not fit in the index, which stores
/// them in 32 bits.
const SEGMENT_BYTES_LIMIT: u64 = (1 << 32) - 2 * BATCH_BYTES_MAX as u64;

/// Options for segment size and index density.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentOptions {
    /// Maximum size of a segment in bytes (`segment.bytes`). A larger batch gets its own segment. If the disk
    /// has no space for another segment, the current one grows beyond this size.
    pub segment_bytes: u64,
    /// Age of a segment's first batch, in milliseconds, at which a new segment starts (`segment.ms`).
    pub segment_ms: i64,
    /// Age at which records are deleted, if they are. Until then, their timestamps count towards `segment_ms` too.
    /// Not stored, because each start of a replica sets it.
    pub retention_ms: Option<i64>,
    /// Number of bytes between index entries (`index.interval.bytes`).
    pub index_interval_bytes: u64,
}

impl Default for SegmentOptions {
    /// Returns Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 60 * 60 * 1000,
            retention_ms: None,
            index_interval_bytes: 4096,
        }
    }
}

impl SegmentOptions {
    /// Checks the options.
    ///
    /// # Panics
    /// Panics if the options allow segments that are too large for 32-bit positions.
    fn check(&self) {
        assert!(
            self.segment_bytes <= SEGMENT_BYTES_LIMIT,
            "segments of {} bytes do not fit 32-bit positions",
            self.segment_bytes
        );
    }
}

/// The committed batches of one partition.
pub struct SegmentedLog {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) budget: Arc<MapBudget>,
    pub(crate) durability: Arc<Durability>,
    pub(crate) writer: DiskMutex<Writer>,
    pub(crate) room: Mutex<Room>,
    pub(crate) published: RwLock<Published>,
    pub(crate) staging: Mutex<Staging>,
    /// See [`SegmentedLog::expect_readers`].
    pub(super) has_readers: Arc<AtomicBool>,
}

/// State used only by the writer.
pub(crate) struct Writer {
    pub(crate) options: SegmentOptions,
    /// `None` for a log outside a store.
    disk_share: Option<DiskShare>,
    /// Size of the segments before the active one, when that was started.
    pub(super) earlier_bytes: u64,
    /// Disk space allocated to the active segment's file, in bytes.
    pub(crate) allocated: u64,
    /// Position of the last index entry in the active segment. `None` if unknown, for example after opening
    /// the log.
    pub(crate) indexed_at: Option<u64>,
    /// Timestamp from which the records of the active segment count towards `segment.ms`. `None` before the first
    /// append to it since the log was opened.
    pub(crate) span_start: Option<TimestampMs>,
    /// Whether the directory is known to exist.
    pub(crate) dir_exists: bool,
    /// Whether the log was opened read-only.
    pub(crate) read_only: bool,
    /// Whether a roll has had to wait for staged batches. No further ones are staged until the log has rolled.
    pub(crate) is_roll_postponed: bool,
}

impl Writer {
    /// Returns the size that the active segment should not exceed.
    pub(super) fn segment_bytes(&self) -> u64 {
        let allowed = self.disk_share.as_ref().map(|share| share.segment_bytes_max(self.earlier_bytes));
        self.options.segment_bytes.min(allowed.unwrap_or(u64::MAX))
    }
}

/// State visible to readers.
pub(crate) struct Published {
    /// Segments, in order. Each one starts at the offset where the previous one ends.
    pub(crate) segments: Vec<PublishedSegment>,
    pub(crate) runs: RunTable,
    /// Segments that have been removed from the log but whose files still exist.
    pub(crate) detached: Vec<Detached>,
    /// Deleted segments that readers' slices might still reference.
    pub(crate) deleted: Vec<PublishedSegment>,
    /// Number of checkpoints captured so far.
    pub(crate) checkpoints: u64,
}

/// A segment and its published extent.
#[derive(Clone)]
pub(crate) struct PublishedSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) extent: Extent,
}

/// A segment removed from the log.
pub(crate) struct Detached {
    pub(crate) segment: PublishedSegment,
    /// Number of checkpoints captured before the segment was removed. These checkpoints might still list the
    /// segment.
    pub(crate) checkpoints: u64,
}

impl Published {
    pub(crate) fn new(runs: RunTable) -> Self {
        Self { segments: Vec::new(), runs, detached: Vec::new(), deleted: Vec::new(), checkpoints: 0 }
    }

    /// Returns the segment that accepts appends, if any.
    pub(crate) fn active(&self) -> Option<&PublishedSegment> {
        self.segments.last().filter(|last| !last.extent.sealed)
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|published| published.extent.size).sum()
    }

    pub(crate) fn start_offset(&self) -> Offset {
        self.segments.first().map_or(self.runs.next_offset(), |first| first.extent.base)
    }

    /// Returns a view of the segment that contains `offset`, or `None` if `offset` is the log end offset.
    pub(crate) fn view_of(&self, offset: Offset) -> Result<Option<SegmentView>, SegmentError> {
        let (start, next) = (self.start_offset(), self.runs.next_offset());
        if offset < start || offset > next {
            return Err(SegmentError::OutOfRange { offset, start, next });
        }
        if offset == next {
            return Ok(None);
        }
        let after = self.segments.partition_point(|published| published.extent.base <= offset);
        Ok(self.segments[..after].last().map(|published| self.view(published)))
    }

    pub(crate) fn view(&self, published: &PublishedSegment) -> SegmentView {
        SegmentView {
            segment: Arc::clone(&published.segment),
            extent: published.extent,
            runs: self.runs.runs_in(published.extent.base).to_vec(),
            wait: Wait::ForDisk,
        }
    }
}

impl SegmentedLog {
    /// Creates an empty log that starts at offset `start`. Does not access any files. The first reservation or
    /// append creates the directory and the first file, and fails with [`SegmentError::NotEmpty`] if the
    /// directory already contains segments. To remove old segments, [open](Self::open) the log with a manifest
    /// that does not list them.
    ///
    /// # Panics
    /// Panics if the options allow segments that are too large for 32-bit positions.
    #[must_use]
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        maps: Arc<MapBudget>,
        start: Offset,
    ) -> Self {
        Self::with(disk, dir, options, maps, Published::new(RunTable::new(start)))
    }

    pub(crate) fn with(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: SegmentOptions,
        budget: Arc<MapBudget>,
        published: Published,
    ) -> Self {
        options.check();
        let allocated = published.active().map_or(0, |active| active.extent.size);
        let durability = Arc::new(Durability::new(Arc::clone(&disk), dir.clone()));
        let writer = Writer {
            options,
            disk_share: None,
            earlier_bytes: published.size_bytes() - allocated,
            allocated,
            indexed_at: None,
            span_start: None,
            dir_exists: false,
            read_only: false,
            is_roll_postponed: false,
        };

        let (writer, published) = (DiskMutex::new(writer), RwLock::new(published));
        Self {
            disk,
            dir,
            budget,
            durability,
            writer,
            room: Mutex::default(),
            published,
            staging: Mutex::default(),
            has_readers: Arc::default(),
        }
    }

    /// Changes the options for all later appends. Existing segments keep their index interval, even if their
    /// index is rebuilt.
    ///
    /// # Panics
    /// Panics if the options allow segments that are too large for 32-bit positions.
    pub fn set_options(&self, options: SegmentOptions) {
        options.check();
        self.writer.lock().options = options;
    }

    /// Says whether new batches should stay in the page cache. Otherwise, only the node's newest ones do. A read by
    /// offset also sets this.
    pub fn expect_readers(&self, are_expected: bool) {
        self.has_readers.store(are_expected, Relaxed);
    }

    /// Limits the size of segments by the log's share of the disk.
    pub(crate) fn share_disk(&self, share: DiskShare) {
        self.writer.lock().disk_share = Some(share);
    }

    /// Returns the disk that stores the log's files.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Locks the log for writing. Fails if the log was opened read-only.
    pub(crate) fn writer(&self) -> Result<MutexGuard<'_, Writer>, SegmentError> {
        let writer = self.writer.lock();
        if writer.read_only {
            return Err(SegmentError::ReadOnly { directory: self.dir.clone() });
        }
        Ok(writer)
    }

    /// Returns the first offset in the log, or `next_offset` if the log is empty. The partition's log start
    /// offset can be higher, because it need not be at the start of a segment.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.published.read().start_offset()
    }

    /// Returns the offset of the next batch.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.published.read().runs.next_offset()
    }

    /// Returns whether a segment starts at `offset`.
    pub(crate) fn starts_segment(&self, offset: Offset) -> bool {
        let published = self.published.read();
        // Search backward, because most queries are about recent segments.
        let bases = published.segments.iter().rev().map(|published| published.extent.base);
        bases.take_while(|base| *base >= offset).any(|base| base == offset)
    }

    /// Returns the total size of all batches, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.published.read().size_bytes()
    }

    /// Returns the Raft index and term of the last batch ever appended, even if retention has removed it.
    #[must_use]
    pub fn last_entry(&self) -> Option<(RaftIndex, Term)> {
        self.published.read().runs.last_entry()
    }

    /// Returns the term of the batch that contains `offset`.
    #[must_use]
    pub fn term_at(&self, offset: Offset) -> Option<Term> {
        self.published.read().runs.term_at(offset)
    }

    /// Returns the end offset of a leader epoch. See [`RunTable::end_offset_for_term`].
    #[must_use]
    pub fn end_offset_for_term(&self, term: Term) -> Option<(Term, Offset)> {
        self.published.read().runs.end_offset_for_term(term)
    }

    /// Returns the location of the batch with this Raft index. Returns `None` if the entry is not a batch or
    /// has been removed by retention.
    #[must_use]
    pub fn locate(&self, index: RaftIndex) -> Option<LocatedBatch> {
        self.published.read().runs.locate(index)
    }

    /// Returns a copy of the run table.
    #[must_use]
    pub fn run_table(&self) -> RunTable {
        self.published.read().runs.clone()
    }
}
