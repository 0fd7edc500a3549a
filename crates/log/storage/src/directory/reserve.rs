//! Keeps disk space from other programs, so that the node can start and take checkpoints after they have filled the disk.
//!
//! The space is allocated to a file whose length stays 0, so a copy of the data directory does not grow by it. The node's own
//! producers never fill the disk: they stop at [`DISK_RESERVE_BYTES`](highwater_types::limits::DISK_RESERVE_BYTES).
//!
//! A journal directory has a reserve of its own, because a start writes to both disks.

use std::io;
use std::path::Path;

use super::layout::{EXTRA_RESERVE, RESERVE};
use crate::disk::Disk;
use crate::journal::JournalOptions;

/// The reserve takes at most this fraction of a small disk.
const DISK_DIVISOR: u64 = 8;

/// Returns the space that a start can need: it copies the journal since the last checkpoint before it frees the old files.
fn needed_bytes(disk: &dyn Disk, journal: &JournalOptions) -> io::Result<u64> {
    Ok(journal.start_reserve_bytes().min(disk.total_bytes()? / DISK_DIVISOR))
}

/// Allocates the reserve, but leaves at least half of the free space.
///
/// # Errors
/// Returns an error if the file cannot be created or extended.
pub fn fill(disk: &dyn Disk, journal: &JournalOptions) -> io::Result<()> {
    allocate(disk, RESERVE, needed_bytes(disk, journal)?.min(disk.free_bytes()? / 2))?;
    disk.journal_disk().map_or(Ok(()), |other| fill(&**other, journal))
}

/// Frees the reserve if less space is free than a start can need. Returns whether it has freed anything.
///
/// # Errors
/// Returns an error if the disk cannot be measured, or the file cannot be removed.
pub fn release_if_short(disk: &dyn Disk, journal: &JournalOptions) -> io::Result<bool> {
    let is_other_freed = disk.journal_disk().map_or(Ok(false), |other| release_if_short(&**other, journal))?;
    if disk.free_bytes()? >= needed_bytes(disk, journal)? {
        return Ok(is_other_freed);
    }
    Ok(release(disk, RESERVE)? || is_other_freed)
}

/// Keeps up to `bytes` in addition to the reserve, if the disk can spare them. Returns how many it has kept.
pub(crate) fn fill_extra(disk: &dyn Disk, bytes: u64, journal: &JournalOptions) -> io::Result<u64> {
    let bytes = bytes.min(disk.free_bytes()? / DISK_DIVISOR) / journal.file_bytes * journal.file_bytes;
    if bytes > 0 {
        allocate(disk, EXTRA_RESERVE, bytes)?;
    }
    Ok(bytes)
}

/// Frees what [`fill_extra`] has kept.
pub(crate) fn release_extra(disk: &dyn Disk) -> io::Result<()> {
    release(disk, EXTRA_RESERVE).map(drop)
}

fn allocate(disk: &dyn Disk, name: &str, bytes: u64) -> io::Result<()> {
    let path = Path::new(name);
    let file = if disk.exists(path)? { disk.open(path)? } else { disk.create(path)? };
    file.allocate(bytes)
}

fn release(disk: &dyn Disk, name: &str) -> io::Result<bool> {
    if !disk.exists(Path::new(name))? {
        return Ok(false);
    }
    disk.remove_file(Path::new(name))?;
    // Some file systems hand the blocks out again only once the removal is durable.
    disk.sync_dir(Path::new(""))?;
    Ok(true)
}
