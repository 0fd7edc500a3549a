//! Appends committed batches.
//!
//! All batches that fit in the active segment are written with a single vectored write, without copying, and
//! then published together. A failed write publishes nothing, and a retry writes to the same position. Staged
//! batches are only published. An async worker can publish those, and put small ones into the write buffer.

use std::io::IoSlice;
use std::sync::atomic::Ordering::Relaxed;

use highwater_records::StampedBatch;
use highwater_types::{FilePosition, RaftIndex, Term, TimestampMs};

use super::batch_scanner::BatchLocation;
use super::damaged_segments::mark_damaged;
use super::error::{Damage, SegmentError};
use super::extent::Extent;
use super::roll::{SEGMENT_OFFSETS_MAX, is_expired};
use super::run_table::RunBatch;
use super::segment_file::LOG;
use super::segmented_log::{PublishedSegment, SegmentedLog, Writer};
use super::write_buffer::BufferedBatch;
use crate::FreeSpace;

/// Maximum number of batches in one vectored write. Each batch has two parts, and the kernel accepts at most
/// 1024 parts.
const BATCHES_PER_WRITE_MAX: usize = 512;

/// A committed batch to append.
#[derive(Debug, Clone, Copy)]
pub struct Append<'a> {
    /// The batch, stamped with its base offset and leader epoch.
    pub batch: &'a StampedBatch,
    /// Raft index of the batch.
    pub index: RaftIndex,
    /// Term of the batch. Must equal the batch's leader epoch.
    pub term: Term,
}

/// The result of [`SegmentedLog::try_append`].
pub(crate) struct AppendedInMemory {
    pub(crate) count: usize,
    /// Whether nobody has arranged yet for the node's write buffers to be written.
    pub(crate) needs_timer: bool,
}

impl SegmentedLog {
    /// Appends a single batch. See [`append_all`](Self::append_all).
    pub fn append(
        &self,
        batch: &StampedBatch,
        index: RaftIndex,
        term: Term,
        now: TimestampMs,
    ) -> Result<(), SegmentError> {
        self.append_all(&[Append { batch, index, term }], now)
    }

    /// Appends batches, which must be contiguous and start at the log end offset. `now` is the wall-clock time,
    /// used for `segment.ms`. The batches are readable on return. They become durable with the first checkpoint
    /// that is captured after this call. Until then, recovery restores them from the journal.
    ///
    /// After an error, the batches before the failed one may have been appended (see
    /// [`next_offset`](Self::next_offset)), and the remaining ones can be retried. Batches with
    /// [reserved](Self::reserve) space always fit. Others may fail with [`SegmentError::NoSpace`].
    pub fn append_all(&self, batches: &[Append<'_>], now: TimestampMs) -> Result<(), SegmentError> {
        let mut writer = self.writer()?;
        self.check_contiguous(batches)?;
        let mut rest = batches;
        while let Some(first) = rest.first() {
            if let count @ 1.. = self.count_staged(rest)? {
                self.publish_staged(&mut writer, &rest[..count], now)?;
                rest = &rest[count..];
                continue;
            }
            let active = self.segment_for(&mut writer, first.batch, now)?;
            let count = batches_that_fit(&mut writer, &active.extent, rest).max(1);
            let (group, after) = rest.split_at(count);
            match self.write_group(&mut writer, &active, group, now) {
                Ok(()) => rest = after,
                Err(error) => self.leave_damaged(&mut writer, &active, error)?,
            }
        }
        Ok(())
    }

    /// Like [`append_all`](Self::append_all), for async workers. Appends only the first batches, for as long as they need no
    /// disk. Returns `None` if that is none of them.
    pub(crate) fn try_append(&self, batches: &[Append<'_>], now: TimestampMs) -> Option<AppendedInMemory> {
        let mut writer = self.writer.try_lock().filter(|writer| !writer.read_only)?;
        let active =
            self.active().filter(|active| active.segment.is_loaded() && !active.segment.damage().is_set())?;
        self.check_contiguous(batches).ok()?;
        if let count @ 1.. = self.count_staged(batches).ok()? {
            self.publish_staged(&mut writer, &batches[..count], now).ok()?;
            return Some(AppendedInMemory { count, needs_timer: false });
        }
        let (Extent { size, .. }, bytes, buffer) =
            (active.extent, total_bytes(batches), active.segment.buffer());
        let fits = size > 0
            && size + bytes <= writer.allocated
            && buffer.has_room(bytes)
            && !is_expired(&writer, &active.extent, now)
            && batches_that_fit(&mut writer, &active.extent, batches) == batches.len();
        if !fits || batches.iter().any(|append| append.batch.is_stand_in()) {
            return None;
        }
        self.index_group(&mut writer, &active, batches, now).ok()?;
        let copies = self.locate_next(&active.extent, batches).zip(batches);
        let copies = copies.map(|(at, append)| BufferedBatch { at, bytes: append.batch.to_bytes() });
        let needs_timer = buffer.push(&active.segment, copies);
        self.publish(&active, batches, now);
        self.update_room(&writer, bytes);
        Some(AppendedInMemory { count: batches.len(), needs_timer })
    }

    /// Checks that the batches are contiguous and start at the log end offset. Called before the write.
    fn check_contiguous(&self, batches: &[Append<'_>]) -> Result<(), SegmentError> {
        let (mut next_offset, mut last) = {
            let published = self.published.read();
            (published.runs.next_offset(), published.runs.last_entry())
        };
        for Append { batch, index, term } in batches {
            let follows = batch.base_offset() == next_offset
                && i64::from(batch.partition_leader_epoch().0) == i64::try_from(term.0).unwrap_or(i64::MAX)
                && last.is_none_or(|(last_index, last_term)| *index > last_index && *term >= last_term);
            if !follows {
                return Err(SegmentError::NotContiguous {
                    base_offset: batch.base_offset(),
                    index: *index,
                    term: *term,
                    next_offset,
                    last_index: last.map(|(index, _)| index),
                    last_term: last.map(|(_, term)| term),
                });
            }
            next_offset = batch.next_offset();
            last = Some((*index, *term));
        }
        Ok(())
    }

    /// Handles a failed append. If the append found the active segment to be corrupt while rebuilding its
    /// index, seals the segment and starts the next one. New batches then need not wait for the repair. Returns
    /// any other error.
    fn leave_damaged(
        &self,
        writer: &mut Writer,
        active: &PublishedSegment,
        error: SegmentError,
    ) -> Result<(), SegmentError> {
        match error {
            SegmentError::Corrupt { file, position, damage } if file == active.segment.path(LOG) => {
                self.start_segment(writer, self.close_room(), FreeSpace::All)?;
                mark_damaged(active, position, &damage);
                Ok(())
            }
            other => Err(other),
        }
    }

    /// Writes `group`, whose batches all fit in the active segment, then indexes and publishes it.
    fn write_group(
        &self,
        writer: &mut Writer,
        active: &PublishedSegment,
        group: &[Append<'_>],
        now: TimestampMs,
    ) -> Result<(), SegmentError> {
        let bytes = total_bytes(group);
        self.grow(writer, active, bytes, FreeSpace::All)?;
        self.write(active, group, active.extent.size)?;
        self.index_group(writer, active, group, now)?;
        self.publish(active, group, now);
        self.update_room(writer, bytes);
        if let Some(place) = group.iter().position(|append| append.batch.is_stand_in()) {
            let position = FilePosition(active.extent.size + total_bytes(&group[..place]));
            let lost = group[place].batch;
            mark_damaged(
                active,
                position,
                &Damage::Lost { first: lost.base_offset(), last: lost.last_offset() },
            );
        }
        Ok(())
    }

    pub(super) fn write(
        &self,
        active: &PublishedSegment,
        batches: &[Append<'_>],
        position: u64,
    ) -> Result<(), SegmentError> {
        let parts = batches.iter().map(|append| append.batch.parts());
        let parts: Vec<_> = parts.flat_map(|(head, body)| [IoSlice::new(head), IoSlice::new(body)]).collect();
        active.segment.write(&parts, position)?;
        if let Some(range) = active.segment.take_finished(active.extent.size)
            && !self.has_readers.load(Relaxed)
        {
            self.budget.unread_pages.add(&active.segment, range, &self.has_readers);
        }
        Ok(())
    }

    /// Indexes and publishes batches that are already in the active segment. They must stay there, even if the segment
    /// has expired or turns out to be corrupt.
    fn publish_staged(
        &self,
        writer: &mut Writer,
        group: &[Append<'_>],
        now: TimestampMs,
    ) -> Result<(), SegmentError> {
        let active = self.active().expect("a segment with staged batches is active");
        writer.is_roll_postponed |= is_expired(writer, &active.extent, now);
        match self.index_group(writer, &active, group, now) {
            Err(SegmentError::Corrupt { file, position, damage }) if file == active.segment.path(LOG) => {
                mark_damaged(&active, position, &damage);
            }
            other => other?,
        }
        self.publish(&active, group, now);
        self.note_published(group[group.len() - 1].index);
        self.update_room(writer, total_bytes(group));
        Ok(())
    }

    /// Adds an index entry whenever at least `index_interval_bytes` have been written since the last one.
    fn index_group(
        &self,
        writer: &mut Writer,
        active: &PublishedSegment,
        group: &[Append<'_>],
        now: TimestampMs,
    ) -> Result<(), SegmentError> {
        let mut extent = active.extent;
        for (at, append) in self.locate_next(&active.extent, group).zip(group) {
            let position = at.position;
            let due =
                writer.indexed_at.is_none_or(|last| position - last >= writer.options.index_interval_bytes);
            if due && position > 0 {
                let runs = self.published.read().runs.runs_in(extent.base).to_vec();
                let newest = extent.max_timestamp();
                active.segment.with_index(&active.extent, &runs, |index| index.push(at, newest))?;
                writer.indexed_at = Some(position);
            }
            extend(&mut extent, append.batch, now);
        }
        Ok(())
    }

    /// Returns the places that the batches get in the active segment.
    fn locate_next<'a>(
        &self,
        extent: &Extent,
        group: &'a [Append<'a>],
    ) -> impl Iterator<Item = BatchLocation> + use<'a> {
        let last = self.published.read().runs.runs_in(extent.base).last().map(|run| run.ordinal + run.batches);
        (last.unwrap_or(0)..).zip(group).scan(extent.size, |end, (ordinal, Append { batch, .. })| {
            let position = std::mem::replace(end, *end + batch.size_in_bytes() as u64);
            Some(BatchLocation { offset: batch.base_offset(), position, ordinal })
        })
    }

    fn publish(&self, active: &PublishedSegment, group: &[Append<'_>], now: TimestampMs) {
        let mut published = self.published.write();
        let published = &mut *published;
        let last = published.segments.last_mut().filter(|last| !last.extent.sealed);
        let extent = &mut last.expect("the writer's lock keeps the segment active").extent;
        assert_eq!(*extent, active.extent, "only the holder of the writer's lock publishes");
        for append in group {
            published.runs.push(RunBatch {
                index: append.index,
                term: append.term,
                base_offset: append.batch.base_offset(),
                next_offset: append.batch.next_offset(),
                segment: extent.base,
                position: FilePosition(extent.size),
            });
            extend(extent, append.batch, now);
        }
    }
}

pub(super) fn total_bytes(batches: &[Append<'_>]) -> u64 {
    batches.iter().map(|append| append.batch.size_in_bytes() as u64).sum()
}

fn extend(extent: &mut Extent, batch: &StampedBatch, now: TimestampMs) {
    let header = batch.header();
    extent.extend(
        header.base_offset,
        header.next_offset(),
        header.size_in_bytes as u64,
        header.max_timestamp,
        now,
    );
}

/// Returns how many of `batches` can be appended to the active segment with one write.
fn batches_that_fit(writer: &mut Writer, extent: &Extent, batches: &[Append<'_>]) -> usize {
    let mut size = extent.size;
    let fits = batches.iter().take(BATCHES_PER_WRITE_MAX).take_while(|append| {
        size += append.batch.size_in_bytes() as u64;
        size <= writer.segment_bytes() && append.batch.next_offset().0 - extent.base.0 <= SEGMENT_OFFSETS_MAX
    });
    let fitting = &batches[..fits.count()];
    writer.count_within_span(extent, fitting.iter().map(|append| append.batch))
}
