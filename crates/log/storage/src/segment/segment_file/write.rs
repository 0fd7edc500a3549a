//! Writes a segment's log file, and tells the page cache what to write and to free.
//!
//! A write starts with the batches in the [write buffer](crate::segment::write_buffer), so the file has no gap.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{LOG, Segment};
use crate::FreeSpace;
use crate::disk::{DiskFile, is_no_space};
use crate::segment::disk_space::no_space;
use crate::segment::error::SegmentError;

/// Number of appended bytes after which early writeback starts. Without early writeback, a checkpoint would
/// write all appended data at once and delay the journal's syncs by hundreds of milliseconds.
const SEND_BYTES: u64 = 1 << 20;
/// The largest unit in which the kernel caches a file. It frees only whole ones.
const FOLIO_BYTES: u64 = 2 << 20;

/// How far the page cache has been told to write a log file, and how far [`Segment::take_finished`] has come.
pub(super) struct Writeback {
    sent_bytes: u64,
    finished_bytes: u64,
}

impl Writeback {
    pub(super) fn after(size: u64) -> Self {
        Self { sent_bytes: size, finished_bytes: size }
    }
}

impl Segment {
    /// Writes `parts` at `position`, which must be after all published data.
    pub(crate) fn write(self: &Arc<Self>, parts: &[IoSlice<'_>], position: u64) -> Result<(), SegmentError> {
        self.write_locked(&mut self.writing.lock(), || self.file(), Some((parts, position)))
    }

    /// Writes the buffered batches, if there are any.
    pub(crate) fn write_buffer(self: &Arc<Self>) -> Result<(), SegmentError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.write_locked(&mut self.writing.lock(), || self.file(), None)
    }

    /// Like [`Segment::write_buffer`], for a caller that cannot know whether the log still exists. Another one may have a
    /// file of this name.
    pub(crate) fn write_buffer_if_open(&self) {
        self.write_to_open_file(&mut self.writing.lock());
    }

    pub(super) fn write_to_open_file(&self, writeback: &mut Writeback) {
        let file = self.resident.lock().file.clone();
        if let Some(file) = file.filter(|_| !self.buffer.is_empty()) {
            // The next write or checkpoint meets a failure again.
            let _ = self.write_locked(writeback, || Ok(file), None);
        }
    }

    fn write_locked(
        &self,
        writeback: &mut Writeback,
        file: impl FnOnce() -> Result<Arc<dyn DiskFile>, SegmentError>,
        appended: Option<(&[IoSlice<'_>], u64)>,
    ) -> Result<(), SegmentError> {
        let buffered = self.buffer.batches();
        let first = buffered.list().first().map(|first| first.at.position);
        let Some(start) = first.or(appended.map(|(_, position)| position)) else { return Ok(()) };
        let buffer_end = buffered.list().last().map_or(start, |last| last.end());
        let (parts, position) = appended.unwrap_or((&[], buffer_end));
        assert_eq!(position, buffer_end, "a write to segment {} does not follow its buffer", self.base);
        let buffered_parts = buffered.list().iter().map(|batch| IoSlice::new(&batch.bytes));
        let mut parts: Vec<_> = buffered_parts.chain(parts.iter().copied()).collect();
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        // Incrementing `changes` before the write marks the segment dirty, so its descriptor stays open until a
        // sync.
        self.changes.fetch_add(1, Ordering::AcqRel);
        let written = file().map(|file| (file.write_all_at(&mut parts, start), file));
        self.changes.fetch_add(1, Ordering::AcqRel);
        let (written, file) = written?;
        written.map_err(|source| match is_no_space(&source) {
            // Without `fallocate` support, a full disk is not detected until this write.
            true => no_space(&*self.disk, bytes, FreeSpace::All),
            false => SegmentError::io("write", self.path(LOG), source),
        })?;
        self.buffer.note_written(buffer_end);
        if start.saturating_sub(writeback.sent_bytes) >= SEND_BYTES {
            file.start_writeback(writeback.sent_bytes..start);
            writeback.sent_bytes = start;
        }
        Ok(())
    }

    /// Returns the whole folios within the first `published` bytes that are on their way to the disk, each only once.
    pub(crate) fn take_finished(&self, published: u64) -> Option<Range<u64>> {
        let mut writeback = self.writing.lock();
        let end = published.min(writeback.sent_bytes) / FOLIO_BYTES * FOLIO_BYTES;
        (end > writeback.finished_bytes).then(|| std::mem::replace(&mut writeback.finished_bytes, end)..end)
    }

    /// Frees the pages of a published range, unless the segment has been closed.
    pub(crate) fn drop_from_cache(&self, range: Range<u64>) {
        if let Some(file) = &self.resident.lock().file {
            file.drop_from_cache(range);
        }
    }
}
