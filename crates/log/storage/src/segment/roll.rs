//! Decides when a log rolls. Rolling seals the active segment and starts the next one.
//!
//! A log rolls in these cases:
//! - The next batch would make the active segment larger than `segment.bytes` or than [the disk
//!   allows](super::size_limit), or exceed the maximum number of offsets per segment.
//! - The segment's first batch is older than `segment.ms`.
//! - The next batch is `segment.ms` newer than the segment's first by their timestamps, and has not expired. A replica
//!   that copies a week of records in a minute would otherwise keep them in one segment, for another week.
//! - Retention has to remove the segment.
//! - The active segment is corrupt.
//!
//! A segment with staged batches does not roll, because that would cut them off (R27). Staging then pauses, so that
//! the next attempt succeeds.
//!
//! Before a new segment starts, its file gets enough space for all reservations. If the disk has no room for
//! the new file, the active segment instead grows beyond `segment.bytes`, into the space already reserved.

use std::sync::Arc;

use highwater_records::StampedBatch;
use highwater_types::{TimestampMs, mutant};

use super::disk_space::FIRST_BYTES;
use super::error::SegmentError;
use super::extent::Extent;
use super::open::list;
use super::segment_file::{Durable, LOG, Segment, parse_file_name};
use super::segmented_log::{Published, PublishedSegment, SegmentOptions, SegmentedLog, Writer};
use crate::FreeSpace;
use crate::disk::blocking_in_place;

/// Maximum number of offsets per segment. The index stores relative offsets in 32 bits.
pub(super) const SEGMENT_OFFSETS_MAX: i64 = u32::MAX as i64;

impl SegmentedLog {
    /// Seals the active segment if its first batch is older than `segment.ms`. Returns whether the segment was
    /// sealed. If the disk is full, the segment may stay active until a later call.
    pub fn roll_if_expired(&self, now: TimestampMs) -> Result<bool, SegmentError> {
        let mut writer = self.writer()?;
        match self.active() {
            Some(active) if is_expired(&writer, &active.extent, now) => {
                blocking_in_place(|| self.roll(&mut writer))
            }
            _ => Ok(false),
        }
    }

    /// Seals the active segment, so that retention can remove it. Returns whether the segment was sealed.
    ///
    /// The segment stays active if it is empty. It also stays active if it has staged batches, or if it has reserved
    /// space and the disk has no room for a new segment that could take over the reservations.
    pub fn seal_active(&self) -> Result<bool, SegmentError> {
        let mut writer = self.writer()?;
        match self.active() {
            Some(active) if active.extent.size > 0 => self.roll(&mut writer),
            _ => Ok(false),
        }
    }

    /// Returns whether staged batches have prevented a roll. It will soon be possible.
    pub(crate) fn is_roll_postponed(&self) -> bool {
        self.writer.lock().is_roll_postponed
    }

    /// Seals the active segment. If space is reserved, starts the next segment first and moves the
    /// reservations to it. Returns whether the segment was sealed.
    pub(crate) fn roll(&self, writer: &mut Writer) -> Result<bool, SegmentError> {
        if mutant!(StagedCutOff) {
            self.unstage_after(None);
        }
        if self.has_staged() {
            writer.is_roll_postponed = true;
            return Ok(false);
        }
        match self.write_buffer() {
            Err(SegmentError::NoSpace { .. }) => return Ok(false),
            written => written?,
        }
        let reserved = self.close_room();
        if reserved == 0 {
            self.seal(writer);
            return Ok(true);
        }
        match self.start_segment(writer, reserved, FreeSpace::All) {
            Ok(_) => Ok(true),
            Err(SegmentError::NoSpace { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns a segment with enough space for `batch`: the active one or, if that is full or expired, a new
    /// one.
    pub(super) fn segment_for(
        &self,
        writer: &mut Writer,
        batch: &StampedBatch,
        now: TimestampMs,
    ) -> Result<PublishedSegment, SegmentError> {
        let size = batch.size_in_bytes() as u64;
        let room = || self.close_room().max(size);
        let Some(active) = self.active() else {
            return self.start_segment(writer, room(), FreeSpace::All);
        };
        let extent = &active.extent;
        let is_beyond_span = writer.count_within_span(extent, [batch]) == 0;
        let timestamp = batch.header().max_timestamp;
        let has_expired = writer.options.retention_ms.is_some_and(|ms| timestamp.0.saturating_add(ms) < now.0);
        // Years of old records, which retention deletes together, need no segment for each period.
        if is_beyond_span && has_expired {
            writer.span_start = Some(timestamp);
        }
        let full = extent.size > 0
            && (extent.size + size > writer.segment_bytes()
                || batch.next_offset().0 - extent.base.0 > SEGMENT_OFFSETS_MAX
                || (is_beyond_span && !has_expired)
                || is_expired(writer, extent, now));
        if full {
            match self.start_segment(writer, room(), FreeSpace::All) {
                Err(SegmentError::NoSpace { .. }) => {}
                result => return result,
            }
        }
        self.grow(writer, &active, size, FreeSpace::All)?;
        Ok(active)
    }

    /// Creates the next segment's file with space for `bytes` bytes. Then seals the previous segment and
    /// publishes the new one as the active segment, both in one atomic step.
    pub(crate) fn start_segment(
        &self,
        writer: &mut Writer,
        bytes: u64,
        usable: FreeSpace,
    ) -> Result<PublishedSegment, SegmentError> {
        assert!(!self.has_staged(), "a new segment in {} would cut off staged batches", self.dir.display());
        // Do not create a file on a full disk.
        self.check_free(bytes.max(FIRST_BYTES), usable)?;
        self.write_buffer()?;
        self.make_directory(writer)?;
        let base = self.next_offset();
        let interval = writer.options.index_interval_bytes;
        let segment = Segment::new(
            Arc::clone(&self.disk),
            self.dir.clone(),
            base,
            interval,
            Arc::clone(&self.budget),
            Durable::default(),
        );
        segment.create_file()?;
        self.durability.name_created();
        let allocated = match self.allocate(&segment, 0, bytes, bytes.max(FIRST_BYTES), usable) {
            Ok(allocated) => allocated,
            Err(error) => {
                segment.close();
                segment.remove_files()?;
                return Err(error);
            }
        };
        let next = PublishedSegment { segment, extent: Extent::empty(base) };
        let sealed = {
            let mut published = self.published.write();
            let sealed = seal_last(&mut published);
            let end = published.segments.last().map_or(base, |last| last.extent.next);
            assert_eq!(base, end, "a segment starts where the previous one ends");
            published.segments.push(next.clone());
            sealed
        };
        if let Some(sealed) = sealed {
            give_back(&sealed, writer.allocated);
        }
        writer.earlier_bytes = self.size_bytes();
        writer.allocated = allocated;
        writer.indexed_at = Some(0);
        writer.span_start = None;
        writer.is_roll_postponed = false;
        Ok(next)
    }

    /// A sealed segment is whole in its file.
    fn write_buffer(&self) -> Result<(), SegmentError> {
        self.active().map_or(Ok(()), |active| active.segment.write_buffer())
    }

    /// Creates the partition's directory before the first file is created. Fails if the log is new but the
    /// directory already contains segments.
    fn make_directory(&self, writer: &mut Writer) -> Result<(), SegmentError> {
        if writer.dir_exists {
            return Ok(());
        }
        self.disk
            .create_dir_all(&self.dir)
            .map_err(|source| SegmentError::creating("create directory", &self.dir, source))?;
        let is_new = {
            let published = self.published.read();
            published.segments.is_empty() && published.detached.is_empty()
        };
        let names = list(&*self.disk, &self.dir)?;
        if is_new && names.iter().any(|name| parse_file_name(name).is_some()) {
            let directory = self.dir.clone();
            return Err(SegmentError::NotEmpty { directory });
        }
        writer.dir_exists = true;
        Ok(())
    }

    /// Seals the active segment. The next append starts a new one.
    fn seal(&self, writer: &mut Writer) {
        let sealed = seal_last(&mut self.published.write());
        if let Some(sealed) = sealed {
            give_back(&sealed, writer.allocated);
        }
        writer.allocated = 0;
        writer.indexed_at = None;
        writer.is_roll_postponed = false;
    }
}

impl Writer {
    /// Returns how many of the next batches may join the active segment, as far as their timestamps decide.
    pub(super) fn count_within_span<'a>(
        &mut self,
        extent: &Extent,
        batches: impl IntoIterator<Item = &'a StampedBatch>,
    ) -> usize {
        let (SegmentOptions { segment_ms, retention_ms, .. }, start) = (self.options, &mut self.span_start);
        let is_within = |batch: &&StampedBatch| {
            let timestamp = batch.header().max_timestamp;
            if retention_ms.is_none() || timestamp == TimestampMs::NONE {
                return true;
            }
            let earlier = Some(extent.max_timestamp()).filter(|earlier| *earlier != TimestampMs::NONE);
            timestamp.0.saturating_sub(start.get_or_insert(earlier.unwrap_or(timestamp)).0) < segment_ms
        };
        batches.into_iter().take_while(is_within).count()
    }
}

/// Returns whether the first batch is older than `segment.ms`. Returns `false` if the clock was set back to
/// before the batch was appended.
pub(super) fn is_expired(writer: &Writer, extent: &Extent, now: TimestampMs) -> bool {
    extent.size > 0
        && extent.created.is_some_and(|created| now.0.saturating_sub(created.0) >= writer.options.segment_ms)
}

/// Seals and returns the last segment if it is active.
fn seal_last(published: &mut Published) -> Option<PublishedSegment> {
    let last = published.segments.last_mut().filter(|last| !last.extent.sealed)?;
    last.extent.sealed = true;
    Some(last.clone())
}

/// Frees the blocks allocated beyond the end of a sealed segment's data. If this fails, they stay allocated
/// until the file is deleted.
fn give_back(sealed: &PublishedSegment, allocated: u64) {
    let size = sealed.extent.size;
    if allocated <= size {
        return;
    }
    let cut = sealed.segment.file().and_then(|file| {
        file.set_len(size)
            .map_err(|source| SegmentError::io("free space behind", sealed.segment.path(LOG), source))
    });
    if let Err(error) = cut {
        tracing::warn!(%error, "cannot free the unused disk space of a sealed segment");
    }
}
