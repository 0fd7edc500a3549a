//! Reserves disk space for the active segment before an entry is proposed to Raft, so that appending a
//! committed batch never fails on a full disk (R3).
//!
//! File blocks are allocated in advance, starting with 64 KiB and doubling up to `segment.bytes`. Sealing a
//! segment frees its unused blocks.
//!
//! Invariant: `size ≤ allocated` for the active segment. A reservation succeeds only if it fits between the two.

use std::path::Path;
use std::sync::Arc;

use highwater_types::limits::{DISK_RESERVE_BYTES, SEGMENT_FIRST_ALLOCATION_BYTES};

use super::error::SegmentError;
use super::segment_file::{LOG, Segment};
use super::segmented_log::{PublishedSegment, SegmentedLog, Writer};
use crate::FreeSpace;
use crate::disk::{Disk, blocking_in_place, is_no_space};

/// Minimum number of bytes to allocate for a new file, and minimum mapping length of the active segment.
pub(crate) const FIRST_BYTES: u64 = SEGMENT_FIRST_ALLOCATION_BYTES;

/// The reservations of a log. They have a lock of their own, because the writer holds its lock during I/O.
#[derive(Default)]
pub(crate) struct Room {
    /// Bytes reserved for future appends.
    reserved: u64,
    /// Bytes that are known to be allocated after the end of the active segment. Only the writer changes this.
    allocated: u64,
}

impl SegmentedLog {
    /// Reserves another `bytes` bytes. Appends of that total size then succeed even if the disk fills up. Each
    /// append uses up part of the reservation. Call [`release`](Self::release) for bytes that will not be
    /// appended. The first reservation creates the first file.
    ///
    /// Fails with [`SegmentError::NoSpace`], and reserves nothing, if this would leave less than
    /// [`DISK_RESERVE_BYTES`] of free space.
    pub fn reserve(&self, bytes: u64) -> Result<(), SegmentError> {
        self.reserve_in(bytes, FreeSpace::AboveReserve)
    }

    pub(crate) fn reserve_in(&self, bytes: u64, usable: FreeSpace) -> Result<(), SegmentError> {
        if self.try_reserve(bytes) {
            return Ok(());
        }
        blocking_in_place(|| {
            let mut writer = self.writer()?;
            // Others may reserve the new space first.
            while !self.try_reserve(bytes) {
                let reserved = self.reserved_bytes() + bytes;
                match self.active() {
                    Some(active) => self.grow(&mut writer, &active, reserved, usable)?,
                    None => drop(self.start_segment(&mut writer, reserved, usable)?),
                }
                self.update_room(&writer, 0);
            }
            Ok(())
        })
    }

    fn try_reserve(&self, bytes: u64) -> bool {
        let mut room = self.room.lock();
        let fits = room.reserved + bytes <= room.allocated;
        if fits {
            room.reserved += bytes;
        }
        fits
    }

    /// Returns whether [`reserve`](Self::reserve) would succeed without the disk.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        let room = self.room.lock();
        bytes == 0 || room.reserved + bytes <= room.allocated
    }

    /// Releases reserved space that no append will use.
    pub fn release(&self, bytes: u64) {
        let mut room = self.room.lock();
        room.reserved = room.reserved.saturating_sub(bytes);
    }

    /// Returns the number of bytes reserved but not yet appended.
    #[must_use]
    pub fn reserved_bytes(&self) -> u64 {
        self.room.lock().reserved
    }

    /// Lets further reservations wait for the writer, who is about to leave the active segment. Returns the reserved
    /// bytes.
    pub(super) fn close_room(&self) -> u64 {
        let mut room = self.room.lock();
        room.allocated = 0;
        room.reserved
    }

    /// Publishes the space after the active segment's end, and ends the reservation of `appended` bytes.
    pub(super) fn update_room(&self, writer: &Writer, appended: u64) {
        let size = self.published.read().active().map(|active| active.extent.size);
        let allocated = writer.allocated;
        assert!(
            size <= Some(allocated),
            "the active segment has {size:?} bytes, but {allocated} are allocated"
        );
        let mut room = self.room.lock();
        room.allocated = size.map_or(0, |size| allocated - size);
        room.reserved = room.reserved.saturating_sub(appended);
    }

    pub(crate) fn active(&self) -> Option<PublishedSegment> {
        self.published.read().active().cloned()
    }

    /// Ensures that the active segment's file has space for another `bytes` bytes.
    pub(crate) fn grow(
        &self,
        writer: &mut Writer,
        active: &PublishedSegment,
        bytes: u64,
        usable: FreeSpace,
    ) -> Result<(), SegmentError> {
        let needed = active.extent.size + bytes;
        if needed <= writer.allocated {
            return Ok(());
        }
        let doubled =
            writer.allocated.saturating_mul(2).clamp(FIRST_BYTES, writer.segment_bytes().max(FIRST_BYTES));
        // One partition must not take the reserve from all others, nor get space there for later records.
        let is_last_room = matches!(usable, FreeSpace::MostOfReserve | FreeSpace::AlmostAll);
        let wanted = if is_last_room { needed } else { needed.max(doubled) };
        writer.allocated = self.allocate(&active.segment, writer.allocated, needed, wanted, usable)?;
        Ok(())
    }

    /// Allocates a total of `wanted` bytes for a file. If the disk does not have that much space, allocates
    /// only `needed` bytes. Returns the new total.
    pub(super) fn allocate(
        &self,
        segment: &Arc<Segment>,
        allocated: u64,
        needed: u64,
        wanted: u64,
        usable: FreeSpace,
    ) -> Result<u64, SegmentError> {
        let file = segment.file()?;
        let mut refusal = None;
        for length in [wanted, needed] {
            let more = length.saturating_sub(allocated);
            match self.check_free(more, usable) {
                Err(SegmentError::NoSpace { needed, free, reserve }) => {
                    refusal = Some(SegmentError::NoSpace { needed, free, reserve });
                    continue;
                }
                result => result?,
            }
            match file.allocate(allocated..length) {
                Ok(()) => return Ok(length),
                Err(error) if is_no_space(&error) => refusal = Some(no_space(&*self.disk, more, usable)),
                Err(source) => {
                    return Err(SegmentError::io("allocate space for", segment.path(LOG), source));
                }
            }
        }
        Err(refusal.unwrap_or_else(|| no_space(&*self.disk, needed, usable)))
    }

    pub(super) fn check_free(&self, bytes: u64, usable: FreeSpace) -> Result<(), SegmentError> {
        check_free(&*self.disk, &self.dir, bytes, usable)
    }
}

/// Checks that `bytes` more bytes fit on the disk, for a file at `path`.
pub(crate) fn check_free(
    disk: &dyn Disk,
    path: &Path,
    bytes: u64,
    usable: FreeSpace,
) -> Result<(), SegmentError> {
    match usable.shortage(disk, bytes) {
        Ok(None) => Ok(()),
        Ok(Some(_)) => Err(no_space(disk, bytes, usable)),
        Err(source) => Err(SegmentError::io("measure the free space of", path, source)),
    }
}

/// Creates the error to return if `needed` bytes do not fit on the disk.
pub(super) fn no_space(disk: &dyn Disk, needed: u64, usable: FreeSpace) -> SegmentError {
    let free = disk.free_bytes().unwrap_or_default();
    SegmentError::NoSpace { needed, free, reserve: usable.spared(DISK_RESERVE_BYTES) }
}
