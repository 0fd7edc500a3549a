//! Writes batches to their final place before they are committed, so that the journal need only point to them.
//!
//! ```text
//! active segment:  ├─ published ─┼─ staged ─┼─ allocated ─┤
//! ```
//!
//! Readers never see a *staged* batch. Applying it publishes it without another write.
//!
//! Invariants:
//! - Staged batches follow the published ones without a gap, all in the active segment.
//! - A staged batch may be the only copy of an acknowledged entry. It is neither overwritten nor cut off until it is
//!   published, or its removal from the log or a copy in the journal is durable (R27).

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_types::{FilePosition, Offset, RaftIndex, Term, mutant};

use super::append_batches::{Append, total_bytes};
use super::error::SegmentError;
use super::roll::SEGMENT_OFFSETS_MAX;
use super::segment_file::Segment;
use super::segmented_log::{PublishedSegment, SegmentedLog, Writer};
use super::sparse_index::Seek;
use super::sync_segments::Durability;
use crate::FreeSpace;

/// The staged batches of a log, in order.
#[derive(Default)]
pub(crate) struct Staging(VecDeque<Staged>);

#[derive(Clone, Copy)]
struct Staged {
    index: RaftIndex,
    term: Term,
    next_offset: Offset,
    /// Position after the batch.
    end: u64,
}

/// Consecutive batches in a segment's file. They are not durable until the journal syncs them.
pub struct StagedBatches {
    segment: Arc<Segment>,
    position: FilePosition,
    durability: Arc<Durability>,
}

impl StagedBatches {
    /// Returns the base offset of the segment.
    pub(crate) fn segment(&self) -> Offset {
        self.segment.base()
    }

    /// Returns the position of the first batch.
    pub(crate) fn position(&self) -> FilePosition {
        self.position
    }

    /// Syncs the file and its name. Blocks on disk I/O. Unless an error is transient, the process must exit (R2).
    pub(crate) fn sync(&self) -> Result<(), SegmentError> {
        self.durability.guard(|| {
            self.segment.sync_batches()?;
            if mutant!(PointerBeforeName) { Ok(()) } else { self.durability.sync_names() }
        })
    }
}

impl SegmentedLog {
    /// Returns the offset after the staged batches, or after the published ones if none is staged.
    pub(crate) fn staged_end(&self) -> Offset {
        let last = self.staging.lock().0.back().copied();
        last.map_or_else(|| self.next_offset(), |last| last.next_offset)
    }

    /// Puts `batches` into the active segment, unless they are there. `earlier` are the batches between
    /// [`staged_end`](Self::staged_end) and them. Returns `None` if they do not belong into this segment, or cannot be
    /// written now. Blocks on disk I/O.
    pub(crate) fn stage(&self, earlier: &[Append<'_>], batches: &[Append<'_>]) -> Option<StagedBatches> {
        // The group's acknowledgements wait for this call, and the writer may be rebuilding an index.
        let mut writer = self.writer.try_lock_patiently().filter(|writer| !writer.read_only)?;
        let active = self.active().filter(|active| !active.segment.damage().is_set())?;
        let (first, extent) = (batches.first()?, active.extent);
        let all = || earlier.iter().chain(batches).copied();
        if !all().is_sorted_by(|before, after| before.batch.next_offset() == after.batch.base_offset()) {
            return None;
        }
        // A replica with a slow disk applies entries that the others have committed before it has stored them.
        let (published, new): (Vec<Append<'_>>, Vec<Append<'_>>) =
            all().partition(|append| append.batch.base_offset() < extent.next);
        if published
            .last()
            .is_some_and(|last| self.locate(last.index).is_none_or(|at| at.run.term != last.term))
        {
            return None;
        }
        let position = match first.batch.base_offset() < extent.next {
            true => {
                // The pointers lead into the file.
                active.segment.write_buffer().ok()?;
                let position = self.position_of(&active, first.batch.base_offset())?;
                if !new.is_empty() {
                    self.write_staged(&mut writer, &active, &new)?;
                }
                position
            }
            false => self.write_staged(&mut writer, &active, &new)? - total_bytes(batches),
        };
        let (position, durability) = (FilePosition(position), Arc::clone(&self.durability));
        Some(StagedBatches { segment: active.segment, position, durability })
    }

    /// Finds a published batch in the active segment.
    fn position_of(&self, active: &PublishedSegment, base_offset: Offset) -> Option<u64> {
        if base_offset < active.extent.base {
            return None;
        }
        let view = self.published.read().view(active);
        let mut scan = view.scan_from(Seek::Offset(base_offset)).ok()?;
        let mut scanned = std::iter::from_fn(|| scan.scanner.next().ok()?);
        scanned.find(|found| found.header.base_offset == base_offset).map(|found| found.at.position)
    }

    /// Writes batches behind the staged ones, and returns the position after them. Ignores the reason for a failure,
    /// because applying the batches then meets it again.
    fn write_staged(&self, writer: &mut Writer, active: &PublishedSegment, new: &[Append<'_>]) -> Option<u64> {
        let extent = active.extent;
        let last = self.staging.lock().0.back().copied();
        let (offset, start) = last.map_or((extent.next, extent.size), |last| (last.next_offset, last.end));
        assert!(
            offset >= extent.next && start >= extent.size,
            "staging offset {offset} at position {start} would overwrite a part of {extent:?}"
        );
        let end = start + total_bytes(new);
        let fits = end <= writer.segment_bytes()
            && new.last()?.batch.next_offset().0 - extent.base.0 <= SEGMENT_OFFSETS_MAX
            && writer.count_within_span(&extent, new.iter().map(|append| append.batch)) == new.len();
        if writer.is_roll_postponed || !fits || new.first()?.batch.base_offset() != offset {
            return None;
        }
        self.grow(writer, active, end - extent.size, FreeSpace::AboveReserve).ok()?;
        self.write(active, new, start).ok()?;
        let mut end = start;
        self.staging.lock().0.extend(new.iter().map(|&Append { batch, index, term }| {
            end += batch.size_in_bytes() as u64;
            Staged { index, term, next_offset: batch.next_offset(), end }
        }));
        Some(end)
    }

    /// Returns how many of the next batches to publish are staged.
    ///
    /// # Errors
    /// Returns [`SegmentError::PlaceInUse`] if another batch is staged where the first one belongs.
    pub(super) fn count_staged(&self, batches: &[Append<'_>]) -> Result<usize, SegmentError> {
        let staging = self.staging.lock();
        let pairs = staging.0.iter().zip(batches);
        let count = pairs
            .take_while(|(staged, append)| (staged.index, staged.term) == (append.index, append.term))
            .count();
        match staging.0.front() {
            Some(other) if count == 0 => Err(SegmentError::PlaceInUse { index: other.index, term: other.term }),
            _ => Ok(count),
        }
    }

    /// Forgets the staged batches up to and including `last`, which are published now.
    pub(super) fn note_published(&self, last: RaftIndex) {
        self.staging.lock().0.retain(|staged| staged.index > last);
    }

    /// Frees the places of the staged batches after `index`, or of all if it is `None`. The journal must no longer
    /// point to them. Never blocks.
    pub(crate) fn unstage_after(&self, index: Option<RaftIndex>) {
        self.staging.lock().0.retain(|staged| Some(staged.index) <= index);
    }

    /// Frees all places if the journal now has the batches up to and including `last`, and no later one is staged.
    pub(crate) fn unstage_if_copied(&self, last: RaftIndex) {
        let mut staging = self.staging.lock();
        if staging.0.back().is_some_and(|newest| newest.index <= last) {
            staging.0.clear();
        }
    }

    pub(crate) fn has_staged(&self) -> bool {
        !self.staging.lock().0.is_empty()
    }
}
