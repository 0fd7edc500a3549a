//! Copies records from other replicas into history files, for a snapshot or in the place of a damaged file.
//!
//! Replicas cut their files at different offsets, so a copy reads by offset, like a consumer. It may change its source at any
//! chunk, and keeps as much of the replica's own history as it can. All these parts must be compatible (C4).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_records::split_compacted_batches;
use highwater_types::{Offset, mutant};

use super::file::HistoryFile;
use super::writer::Writer;
use super::{Cleanliness, Contents, HistoryError};
use crate::RaftLog;
use crate::segment::SegmentError;

/// The cleanliness of no records at all, which is compatible with any.
const NOTHING: Cleanliness = Cleanliness { clean_below: Offset(i64::MAX), tombstones_from: Offset::ZERO };

/// All records that a replica has from a requested offset up to `next`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryChunk {
    /// Whole batches. The first may begin before the requested offset.
    pub batches: Bytes,
    /// Offset after the chunk. Equals the requested offset if the replica's log ends there or earlier.
    pub next: Offset,
    /// What held for the replica during the whole read.
    pub cleanliness: Cleanliness,
    /// The chunk leaves out the restored records below this offset, which have not returned to the replica. Usually 0.
    pub lacks_below: Offset,
}

/// An unfinished copy. Dropping it deletes its files. After any error but [`HistoryError::Incompatible`], drop it.
pub struct HistoryCopy {
    log: Arc<RaftLog>,
    version: u64,
    offsets: Range<Offset>,
    position: Offset,
    /// The highest [`HistoryChunk::lacks_below`] that has left a gap.
    pub lacks_below: Offset,
    /// What holds for the kept history and all copied chunks together.
    cleanliness: Cleanliness,
    files: Vec<Arc<HistoryFile>>,
    writer: Writer,
}

impl HistoryChunk {
    /// Reads a chunk for another replica. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the first batch cannot be read.
    pub fn read(log: &RaftLog, from: Offset, bytes_max: usize) -> Result<Self, SegmentError> {
        let before = log.history().cleanliness();
        let lacked_below = log.lacks_below();
        let read = log.read_records(from.max(log.watermarks().log_start()), bytes_max)?;
        let cleanliness = combined(before, log.history().cleanliness());
        let lacks_below = lacked_below.max(log.lacks_below());
        Ok(Self { batches: read.slices.concat().into(), next: read.next_offset, cleanliness, lacks_below })
    }
}

impl HistoryCopy {
    /// Begins a copy that extends the history up to `end`, or continues an earlier one that can.
    pub fn up_to(log: &Arc<RaftLog>, end: Offset, earlier: Option<Self>) -> Self {
        let (version, contents) = log.history().current();
        let can_continue =
            |copy: &Self| copy.version == version && (copy.position < end || copy.offsets.end == end);
        match earlier.filter(can_continue) {
            Some(copy) => Self { offsets: copy.offsets.start..end, ..copy },
            None => Self::new(log, version, &contents, contents.end..end.max(contents.end)),
        }
    }

    /// Begins a copy of the first damaged file, if there is one.
    pub fn of_damaged_file(log: &Arc<RaftLog>) -> Option<Self> {
        let (version, contents) = log.history().current();
        let file = contents.files.iter().find(|file| file.damage().is_some())?;
        Some(Self::new(log, version, &contents, file.offsets()))
    }

    fn new(log: &Arc<RaftLog>, version: u64, kept: &Contents, offsets: Range<Offset>) -> Self {
        let cleanliness = if kept.end == Offset::ZERO { NOTHING } else { kept.cleanliness };
        Self {
            log: Arc::clone(log),
            version,
            position: offsets.start,
            offsets,
            lacks_below: Offset::ZERO,
            cleanliness,
            files: Vec::new(),
            writer: Writer::new(log),
        }
    }

    /// Begins again, and replaces the whole history. This is needed if no source is compatible with it.
    #[must_use]
    pub fn start_over(self) -> Self {
        let (version, contents) = self.log.history().current();
        Self::new(&self.log, version, &Contents::default(), Offset::ZERO..self.offsets.end.max(contents.end))
    }

    /// Returns the offsets that have yet to be copied.
    pub fn missing(&self) -> Range<Offset> {
        self.position..self.offsets.end
    }

    /// Returns whether the chunk's source has dropped tombstones whose values this copy may have.
    pub fn has_missed_tombstones_of(&self, chunk: &HistoryChunk) -> bool {
        chunk.cleanliness.tombstones_from > self.cleanliness.clean_below
    }

    /// Writes the chunk that was requested at the start of [`HistoryCopy::missing`]. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns [`HistoryError::Incompatible`] without a change, or an error of the disk or the batches.
    pub fn append(&mut self, chunk: HistoryChunk) -> Result<(), HistoryError> {
        let end = chunk.next.clamp(self.position, self.offsets.end);
        let tombstones_from =
            if mutant!(StaleHistoryKept) { Offset::ZERO } else { chunk.cleanliness.tombstones_from.min(end) };
        let cleanliness = combined(self.cleanliness, Cleanliness { tombstones_from, ..chunk.cleanliness });
        if cleanliness.tombstones_from > cleanliness.clean_below {
            return Err(HistoryError::Incompatible);
        }
        self.cleanliness = cleanliness;
        if chunk.lacks_below > self.position {
            self.lacks_below = self.lacks_below.max(chunk.lacks_below);
        }
        for batch in split_compacted_batches(chunk.batches) {
            let batch = batch?;
            let wanted = self.position..end;
            self.position = batch.next_offset().clamp(self.position, end);
            self.writer.append(batch, |record| wanted.contains(&record.offset))?;
            if self.writer.is_full() {
                self.files.extend(self.writer.finish()?);
            }
        }
        self.position = end;
        if self.missing().is_empty() {
            self.files.extend(self.writer.finish()?);
        }
        Ok(())
    }

    /// Lets a complete copy replace what was damaged. The next checkpoint makes this durable.
    ///
    /// # Errors
    /// Returns [`HistoryError::Outdated`] if the history has changed since the copy began.
    pub fn adopt(self) -> Result<(), HistoryError> {
        self.log.history().change(self.version, |contents| self.apply_to(contents)).map(drop)
    }

    /// Offers a complete copy to [`RaftLog::install_snapshot`] (C2), for as long as the caller keeps the result.
    ///
    /// # Errors
    /// Returns [`HistoryError::Outdated`] if the history has changed since the copy began.
    pub fn stage(self) -> Result<Arc<Contents>, HistoryError> {
        let mut state = self.log.history().state.lock();
        let mut contents = state.contents_of(self.version)?;
        self.apply_to(&mut contents);
        let staged = Arc::new(contents);
        state.staged = Arc::downgrade(&staged);
        Ok(staged)
    }

    fn apply_to(&self, contents: &mut Contents) {
        assert!(self.missing().is_empty() && self.writer.size() == 0, "only a complete copy takes effect");
        contents.replace(self.offsets.clone(), self.files.clone());
        let clean_below = self.cleanliness.clean_below.min(contents.end);
        contents.cleanliness = Cleanliness { clean_below, ..self.cleanliness };
        contents.erased_below = contents.erased_below.min(clean_below);
        contents.repeat_erasure_from(self.offsets.start);
    }
}

/// Returns what still holds if the records of two sources are mixed.
fn combined(one: Cleanliness, other: Cleanliness) -> Cleanliness {
    Cleanliness {
        clean_below: one.clean_below.min(other.clean_below),
        tombstones_from: one.tombstones_from.max(other.tombstones_from),
    }
}
