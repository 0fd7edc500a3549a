//! Reads batches, by offset for consumers and by Raft index for replication. Reads return slices of the
//! mapped files and hold no lock while scanning.

use highwater_records::StampedBatch;
use highwater_types::{Offset, RaftIndex, Term};

use super::error::SegmentError;
use super::log_slices::{IndexedBatch, LogSlices};
use super::run_table::LocatedBatch;
use super::segment_view::SegmentView;
use super::segmented_log::{PublishedSegment, SegmentedLog};

impl SegmentedLog {
    /// Reads whole batches, starting with the one that contains `from`. Returns only batches that end at or
    /// before `below`. The result is at most `bytes_max` bytes long, unless the first batch alone is larger. It
    /// may contain fewer batches than would fit. It is empty if `from` is at or after `below`, or is the log
    /// end offset.
    ///
    /// Checks headers against the run table (R5). Does not verify checksums, because consumers verify them, and
    /// [`read_ahead`](Self::read_ahead) verifies the data that it loads from disk. In a segment marked corrupt,
    /// this call verifies checksums itself, and the result ends before the corruption. May block on disk I/O.
    pub fn read(&self, from: Offset, below: Offset, bytes_max: usize) -> Result<LogSlices, SegmentError> {
        let mut out = LogSlices::empty(from);
        let Some(mut view) = self.published.read().view_of(from)? else {
            return Ok(out);
        };
        let mut at = from;
        while at < below && (out.is_empty() || out.bytes < bytes_max) {
            let part =
                self.marking_damage(&view, |view| view.read(at, below, bytes_max.saturating_sub(out.bytes)));
            let mut part = match part {
                Ok(part) => part,
                // Retention detached the segment during the read, so its files may be gone.
                Err(_) if self.is_detached(&view) && out.is_empty() => return Err(self.out_of_range(from)),
                Err(_) if self.is_detached(&view) => break,
                // The batches before the corruption are valid.
                Err(error) if error.is_damage() && !out.is_empty() => break,
                Err(error) => return Err(error),
            };
            // Only the first batch may exceed `bytes_max`.
            if !out.is_empty() && out.bytes + part.bytes > bytes_max {
                break;
            }
            let whole = part.next_offset == view.extent.next;
            part.slices.retain(|slice| !slice.is_empty());
            out.extend(part);
            if !whole {
                break;
            }
            at = view.extent.next;
            // If retention has just detached the next segment, the read ends early.
            match self.published.read().view_of(at) {
                Ok(Some(next)) => view = next,
                _ => break,
            }
        }
        Ok(out)
    }

    /// Returns whether to call [`read_ahead`](Self::read_ahead) before a [`read`](Self::read). This is unnecessary if the
    /// data has been in memory since it was written. May read a block of the index, but only one that is probably cached.
    #[must_use]
    pub fn needs_read_ahead(&self, from: Offset, bytes_max: usize) -> bool {
        let (mut at, mut bytes_left) = (from, bytes_max);
        loop {
            let found = {
                let published = self.published.read();
                // This process has written the end of the last segment recently, so it is in memory.
                let is_recent = |last: &PublishedSegment| at >= last.extent.base && at >= self.recovered_end;
                if published.segments.last().is_none_or(is_recent) {
                    return false;
                }
                let after = published.segments.partition_point(|segment| segment.extent.base <= at);
                published.segments[..after].last().cloned()
            };
            let Some(PublishedSegment { segment, extent }) = found else { return true };
            let Some(bytes) = segment.bytes_still_in_memory(extent.size, at, bytes_left) else { return true };
            bytes_left = bytes_left.saturating_sub(bytes);
            if bytes_left == 0 {
                return false;
            }
            // The read continues in the next segment.
            at = extent.next;
        }
    }

    /// Returns whether the last `bytes` bytes of the log are in memory, so that reading them does not block. Checks
    /// only the last segment, because the end of the previous one is hardly older. Might return `false` even if the
    /// data is in memory. Never blocks.
    pub(crate) fn is_end_in_memory(&self, bytes: u64) -> bool {
        let last = self.published.read().segments.last().cloned();
        last.is_some_and(|last| last.segment.is_end_in_memory(last.extent.size, bytes))
    }

    /// Loads the pages that a later [`read`](Self::read) needs into memory, so that the read does not block.
    /// Also verifies checksums. Blocks on disk I/O.
    ///
    /// Does not fail if a batch is corrupt or a sector is unreadable. Instead, marks the segment as corrupt,
    /// and the later read returns the valid batches before the corruption. Without this call, reading an
    /// unreadable sector would raise SIGBUS (R7).
    pub fn read_ahead(&self, from: Offset, below: Offset, bytes_max: usize) -> Result<(), SegmentError> {
        let (mut at, mut bytes_left) = (from, bytes_max);
        loop {
            let view = self.published.read().view_of(at)?;
            let Some(view) = view.filter(|_| at < below) else { return Ok(()) };
            match self.marking_damage(&view, |view| view.read_ahead(at, bytes_left)) {
                Err(error) if error.is_damage() => return Ok(()),
                loaded => bytes_left = bytes_left.saturating_sub(loaded?),
            }
            if bytes_left == 0 {
                return Ok(());
            }
            // The read continues in the next segment.
            at = view.extent.next;
        }
    }

    /// Returns the batch with this Raft index, together with its term. The batch's checksum has been
    /// verified. Returns `None` if the entry is not a batch or has been removed by retention.
    pub fn batch_at_index(&self, index: RaftIndex) -> Result<Option<(StampedBatch, Term)>, SegmentError> {
        let found = self.batches_at_indexes(index, index.next(), 0)?;
        Ok(found.into_iter().next().map(|found| (found.batch, found.term)))
    }

    /// Returns the batches with Raft indexes in `from .. below`, in order. Their checksums have been verified.
    /// The result is at most `bytes_max` bytes long, unless the first batch alone is larger. It has gaps only
    /// where an entry is not a batch. Returns nothing if retention removes any of these batches during the
    /// call.
    pub fn batches_at_indexes(
        &self,
        from: RaftIndex,
        below: RaftIndex,
        bytes_max: usize,
    ) -> Result<Vec<IndexedBatch>, SegmentError> {
        let mut out = Vec::new();
        let mut bytes_left = bytes_max;
        let mut at = from;
        while let Some((view, first)) = self.view_of_index(at, below) {
            let mut full = false;
            let mut last = None;
            let walked = self.marking_damage(&view, |view| {
                view.batches_from(first.ordinal, |ordinal, batch| {
                    let Some((index, term)) = view.entry_at(ordinal).filter(|(index, _)| *index < below) else {
                        full = true;
                        return false;
                    };
                    let size = batch.size_in_bytes();
                    if !out.is_empty() && size > bytes_left {
                        full = true;
                        return false;
                    }
                    bytes_left = bytes_left.saturating_sub(size);
                    out.push(IndexedBatch { index, term, batch });
                    last = Some(index);
                    // Stop here if the next batch will not be returned, to avoid reading it.
                    full = bytes_left == 0 || index.next() >= below;
                    !full
                })
            });
            match walked {
                // Retention has removed this segment and all batches before it.
                Err(_) if self.is_detached(&view) => return Ok(Vec::new()),
                // The batches before the corruption are valid.
                Err(error) if error.is_damage() && !out.is_empty() => return Ok(out),
                result => result?,
            }
            match last {
                Some(last) if !full => at = last.next(),
                _ => break,
            }
        }
        Ok(out)
    }

    /// Returns whether retention has removed the view's segment from the log.
    pub(crate) fn is_detached(&self, view: &SegmentView) -> bool {
        self.start_offset() > view.extent.base
    }

    fn out_of_range(&self, offset: Offset) -> SegmentError {
        let published = self.published.read();
        let (start, next) = (published.start_offset(), published.runs.next_offset());
        SegmentError::OutOfRange { offset, start, next }
    }

    /// Returns the location of the first batch whose Raft index is in `from .. below`, along with a view of
    /// its segment.
    fn view_of_index(&self, from: RaftIndex, below: RaftIndex) -> Option<(SegmentView, LocatedBatch)> {
        let published = self.published.read();
        let index = published.runs.next_batch_index(from).filter(|index| *index < below)?;
        let located = published.runs.locate(index)?;
        let at = published.segments.binary_search_by_key(&located.run.segment, |segment| segment.extent.base);
        at.ok().map(|at| (published.view(&published.segments[at]), located))
    }
}
