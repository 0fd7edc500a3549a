//! Removes old segments from the log and then deletes their files. The caller decides which segments are old.
//!
//! Removal has two steps. First, the segment is detached from the log. Its files are kept, because a crash
//! before the next durable checkpoint would bring the segment back. Once that checkpoint is durable, the files
//! are deleted. Readers' slices remain valid after both steps.

use highwater_types::Offset;

use super::error::SegmentError;
use super::run_table::RunTable;
use super::segmented_log::{Detached, Published, SegmentedLog};
use super::sync_segments::CheckpointMark;

impl SegmentedLog {
    /// Detaches the segments that end at or before `offset`. Returns the number of detached segments. Their
    /// files are kept until [`delete_detached`](Self::delete_detached) is called.
    ///
    /// The active segment has to be sealed before it is detached. If it [cannot be sealed](Self::seal_active) now, it
    /// stays in the log.
    pub fn detach_before(&self, offset: Offset) -> Result<usize, SegmentError> {
        let mut writer = self.writer()?;
        let is_unneeded =
            self.active().is_some_and(|active| active.extent.size > 0 && active.extent.next <= offset);
        // Staged batches keep their segment in use. Trying to roll would only pause the direct writes.
        if is_unneeded && !self.has_staged() {
            self.roll(&mut writer)?;
        }
        let mut published = self.published.write();
        let count = published
            .segments
            .iter()
            .take_while(|segment| segment.extent.sealed && segment.extent.next <= offset)
            .count();
        published.detach(count);
        let start = published.start_offset();
        if count > 0 {
            published.runs.drop_before(start);
        }
        Ok(count)
    }

    /// Detaches all segments and restarts the log at `start`, which must be at or after the log end offset.
    /// Used when a follower installs a snapshot. Reservations remain valid, but have no allocated disk space
    /// until the next segment starts.
    ///
    /// # Panics
    /// Panics if `start` is before the log end offset, because offsets never decrease.
    pub fn reset(&self, start: Offset) -> Result<(), SegmentError> {
        let mut writer = self.writer()?;
        let mut published = self.published.write();
        let next = published.runs.next_offset();
        assert!(start >= next, "a log that reaches {next} cannot continue at {start}");
        let empty_here = published.segments.last().is_some_and(|last| last.extent.base == start);
        let count = published.segments.len() - usize::from(empty_here);
        published.detach(count);
        published.runs = RunTable::new(start);
        if !empty_here {
            // Their file stays until a checkpoint, and nothing writes to it any more.
            self.unstage_after(None);
            self.close_room();
            writer.allocated = 0;
            writer.indexed_at = None;
        }
        Ok(())
    }

    /// Deletes the files of segments that were detached before the checkpoint identified by `mark` was
    /// captured. Returns the number of these segments. Call this only once the checkpoint is durable, because a
    /// crash before that would bring the segments back.
    pub fn delete_detached(&self, mark: CheckpointMark) -> Result<usize, SegmentError> {
        let due: Vec<Detached> = {
            let mut published = self.published.write();
            published.deleted.retain(|deleted| deleted.segment.is_pinned());
            published.detached.extract_if(.., |detached| detached.checkpoints < mark.0).collect()
        };
        let count = due.len();
        let mut due = due.into_iter();
        while let Some(detached) = due.next() {
            detached.segment.segment.close();
            let removed = detached.segment.segment.remove_files();
            let mut published = self.published.write();
            if let Err(error) = removed {
                published.detached.push(detached);
                published.detached.extend(due);
                return Err(error);
            }
            if detached.segment.segment.is_pinned() {
                published.deleted.push(detached.segment);
            }
        }
        Ok(count)
    }

    /// Returns the disk space still used by segments that have been removed from the log, in bytes. These are
    /// detached segments waiting for a checkpoint, and deleted segments still referenced by readers' slices.
    #[must_use]
    pub fn detached_bytes(&self) -> u64 {
        let mut published = self.published.write();
        published.deleted.retain(|deleted| deleted.segment.is_pinned());
        let waiting = published.detached.iter().map(|detached| detached.segment.extent.size);
        waiting.chain(published.deleted.iter().map(|deleted| deleted.extent.size)).sum()
    }

    /// Returns the part of [`detached_bytes`](Self::detached_bytes) that is held by readers' slices.
    #[must_use]
    pub fn pinned_bytes(&self) -> u64 {
        let published = self.published.read();
        let waiting = published.detached.iter().map(|detached| &detached.segment);
        let pinned = waiting.chain(&published.deleted).filter(|segment| segment.segment.is_pinned());
        pinned.map(|segment| segment.extent.size).sum()
    }
}

impl Published {
    /// Detaches the first `count` segments.
    fn detach(&mut self, count: usize) {
        for segment in self.segments.drain(..count) {
            segment.segment.close();
            self.detached.push(Detached { segment, checkpoints: self.checkpoints });
        }
    }
}
