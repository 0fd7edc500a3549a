//! Keeps disk space from other programs, so that the node can start and take checkpoints after they have filled the disk.
//!
//! The space is allocated to a file whose length stays 0, so a copy of the data directory does not grow by it. The node's own
//! producers never fill the disk: they stop at [`DISK_RESERVE_BYTES`].
//!
//! In the data directory, empty files keep inodes in the same way.
//!
//! A journal directory has a reserve of its own, because a start writes to both disks.

use std::io;
use std::path::Path;

use highwater_types::limits::DISK_RESERVE_BYTES;

use super::layout::{EXTRA_RESERVE, INODE_RESERVE, RESERVE};
use crate::disk::Disk;
use crate::journal::JournalOptions;

/// The reserve takes at most this fraction of a small disk.
const DISK_DIVISOR: u64 = 8;
/// Enough for a start, or for a checkpoint that lets dozens of partitions delete segments. Each of those has four files.
const KEPT_INODES: u64 = 64;

/// Returns the space that a start can need: it copies the journal since the last checkpoint before it frees the old files.
fn needed_bytes(disk: &dyn Disk, journal: &JournalOptions) -> io::Result<u64> {
    Ok(journal.start_reserve_bytes().min(disk.total_bytes()? / DISK_DIVISOR))
}

/// Allocates the reserve, but leaves at least half of the free space.
///
/// # Errors
/// Returns an error if the file cannot be created or extended.
pub fn fill(disk: &dyn Disk, journal: &JournalOptions) -> io::Result<()> {
    for disk in std::iter::once(disk).chain(disk.journal_disk().map(|other| &**other)) {
        allocate(disk, RESERVE, needed_bytes(disk, journal)?.min(disk.free_bytes()? / 2))?;
    }
    fill_inodes(disk)
}

fn fill_inodes(disk: &dyn Disk) -> io::Result<()> {
    let folder = Path::new(INODE_RESERVE);
    // Taking the last inodes above the disk's own reserve would make it full.
    let can_spare = |free: u64| free >= crate::full_disk::INODE_RESERVE + 2 * KEPT_INODES;
    if !disk.free_inodes()?.is_some_and(can_spare) || disk.exists(&folder.join(KEPT_INODES.to_string()))? {
        return Ok(());
    }
    disk.create_dir_all(folder)?;
    for file in (1..=KEPT_INODES).map(|number| folder.join(number.to_string())) {
        if !disk.exists(&file)? {
            disk.create(&file)?;
        }
    }
    Ok(())
}

/// A file system whose inodes were already used up when the node started looks like one that does not count them.
fn release_inodes_if_short(disk: &dyn Disk) -> io::Result<bool> {
    let folder = Path::new(INODE_RESERVE);
    let is_short = disk.free_inodes()?.is_none_or(|free| free < KEPT_INODES) && disk.exists(folder)?;
    if is_short {
        disk.remove_dir_all(folder)?;
    }
    Ok(is_short)
}

/// Frees a reserve if less is free than a start can need. Returns whether it has freed anything.
///
/// # Errors
/// Returns an error if the disk cannot be measured, or the file cannot be removed.
pub fn release_if_short(disk: &dyn Disk, journal: &JournalOptions) -> io::Result<bool> {
    let is_other_freed = disk.journal_disk().map_or(Ok(false), |other| release_if_short(&**other, journal))?;
    let are_bytes_freed = disk.free_bytes()? < needed_bytes(disk, journal)? && release(disk, RESERVE)?;
    Ok(release_inodes_if_short(disk)? || are_bytes_freed || is_other_freed)
}

/// Keeps up to `bytes` in addition to the reserve, if the disk can spare them. Returns how many it has kept.
pub(crate) fn fill_extra(disk: &dyn Disk, bytes: u64, journal: &JournalOptions) -> io::Result<u64> {
    // On a full disk, this would otherwise hold on to what a deletion has freed.
    let spare_bytes = disk.free_bytes()?.saturating_sub(DISK_RESERVE_BYTES) / DISK_DIVISOR;
    let bytes = bytes.min(spare_bytes) / journal.file_bytes * journal.file_bytes;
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
    file.allocate(0..bytes)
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
