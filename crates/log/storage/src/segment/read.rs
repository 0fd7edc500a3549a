//! Reads batches, by offset for consumers and by Raft index for replication. Reads return slices of the
//! mapped files and hold no lock while scanning.

use highwater_records::StampedBatch;
use highwater_types::{Offset, RaftIndex, Term};

use super::byte_source::Wait;
use super::error::SegmentError;
use super::log_slices::{IndexedBatch, LogSlices};
use super::run_table::LocatedBatch;
use super::segment_view::SegmentView;
use super::segmented_log::SegmentedLog;

impl SegmentedLog {
    /// Reads whole batches, starting with the one that contains `from`. Returns only batches that end at or
    /// before `below`. The result is at most `bytes_max` bytes long, unless the first batch alone is larger. It
    /// may contain fewer batches than would fit. It is empty if `from` is at or after `below`, or is the log
    /// end offset.
    ///
    /// Checks headers against the run table (R5), and verifies every checksum. Being in the page cache proves nothing,
    /// because any program can read a damaged file back in. If a batch is corrupt or a sector is unreadable, marks the
    /// segment, and ends before that batch. Blocks on disk I/O.
    pub fn read(&self, from: Offset, below: Offset, bytes_max: usize) -> Result<LogSlices, SegmentError> {
        self.read_with(Wait::ForDisk, from, below, bytes_max)
    }

    /// Like [`read`](Self::read), for async workers. Returns `None` unless the batches are recent, in memory and
    /// intact.
    #[must_use]
    pub fn try_read(&self, from: Offset, below: Offset, bytes_max: usize) -> Option<LogSlices> {
        let is_in_last = self.published.read().segments.last().is_some_and(|last| from >= last.extent.base);
        is_in_last.then(|| self.read_with(Wait::Never, from, below, bytes_max).ok())?
    }

    fn read_with(
        &self,
        wait: Wait,
        from: Offset,
        below: Offset,
        bytes_max: usize,
    ) -> Result<LogSlices, SegmentError> {
        self.expect_readers(true);
        let mut out = LogSlices::empty(from);
        let Some(mut view) = self.published.read().view_of(from)? else {
            return Ok(out);
        };
        let mut at = from;
        while at < below && (out.is_empty() || out.bytes < bytes_max) {
            view.wait = wait;
            let read =
                || self.marking_damage(&view, |view| view.read(at, below, bytes_max.saturating_sub(out.bytes)));
            // Once the segment is marked, a read returns the batches before the damage.
            let part = read().or_else(|error| if error.is_damage() { read() } else { Err(error) });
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
        self.batches_with(Wait::ForDisk, from, below, bytes_max)
    }

    pub(crate) fn batches_with(
        &self,
        wait: Wait,
        from: RaftIndex,
        below: RaftIndex,
        bytes_max: usize,
    ) -> Result<Vec<IndexedBatch>, SegmentError> {
        let mut out = Vec::new();
        let mut bytes_left = bytes_max;
        let mut at = from;
        while let Some((view, first)) = self.view_of_index(at, below) {
            let view = SegmentView { wait, ..view };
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
