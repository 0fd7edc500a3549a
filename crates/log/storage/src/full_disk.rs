//! Decides whether something still fits on the disk, and when the disk counts as full. No other file does.
//!
//! ```text
//! free:  0 ─────────── 1/16 ─────────────── 1/3 ─────────────── DISK_RESERVE_BYTES ───────────▶
//!        committed     entries before a     entries that a      new records, and the files
//!        entries, and  deletion that has    follower must take  that are made of records
//!        checkpoints   been carried out     for a commit
//! ```
//!
//! Inodes have a reserve that is divided in the same way. The node needs both reserves to free space again (R3).

use std::io;
use std::sync::atomic::Ordering;

use highwater_types::limits::{BATCH_BYTES_MAX, DISK_RESERVE_BYTES};

use crate::Store;
use crate::disk::Disk;

/// A checkpoint needs an inode for each snapshot that it writes, so one for each partition that it lets the node shorten.
pub(crate) const INODE_RESERVE: u64 = 384;

/// The part of the disk's free space that a write may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum FreeSpace {
    /// All but the reserve. For whatever can still be refused.
    #[default]
    AboveReserve,
    /// All but a third of the reserve. For entries that their leader has accepted, and cannot commit without this node.
    MostOfReserve,
    /// All but a sixteenth of it. For such entries on a follower that has deleted records ahead of its log. It has just taken
    /// the checkpoints for that, and the leader frees nothing until the entries are stored.
    AlmostAll,
    /// All of it. For committed entries, which must be applied.
    All,
}

/// What a disk lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// Free space.
    Bytes,
    /// Entries in its table of files, although it has free space.
    Inodes,
}

impl FreeSpace {
    /// Returns what the disk lacks for `bytes` more bytes, or `None` if they fit. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk cannot be measured.
    pub fn shortage(self, disk: &dyn Disk, bytes: u64) -> io::Result<Option<Shortage>> {
        if disk.free_bytes()? < bytes.saturating_add(self.spared(DISK_RESERVE_BYTES)) {
            return Ok(Some(Shortage::Bytes));
        }
        let is_short = disk.free_inodes()?.is_some_and(|free| free < self.spared(INODE_RESERVE));
        Ok(is_short.then_some(Shortage::Inodes))
    }

    /// Returns how much of a reserve must stay free.
    pub(crate) fn spared(self, reserve: u64) -> u64 {
        match self {
            Self::AboveReserve => reserve,
            Self::MostOfReserve => reserve / 3,
            Self::AlmostAll => reserve / 16,
            Self::All => 0,
        }
    }
}

impl Store {
    /// Returns what the disk of the data directory lacks, if it counts as full. A disk that cannot be measured does not.
    /// Blocks on disk I/O.
    ///
    /// It is full while only its reserve is left. After a failed reservation, it stays full until another journal file and
    /// the largest batch fit too, so that it does not go back and forth with each deleted segment.
    pub fn shortage(&self) -> Option<Shortage> {
        let (disk, lacks_room) = (&*self.services.disk, &self.services.lacks_room);
        let ample_bytes =
            self.journal_options().map_or(0, |journal| journal.file_bytes) + BATCH_BYTES_MAX as u64;
        let Some(shortage) = FreeSpace::AboveReserve.shortage(disk, ample_bytes).ok()? else {
            // A full journal disk may set the flag again at once, which says nothing about this disk.
            lacks_room.store(false, Ordering::Relaxed);
            return None;
        };
        match lacks_room.load(Ordering::Relaxed) {
            true => Some(shortage),
            false => FreeSpace::AboveReserve.shortage(disk, 1).ok()?,
        }
    }

    /// Like [`Store::shortage`], if the journal has a disk of its own. That is full if no further journal file fits.
    pub fn journal_shortage(&self) -> Option<Shortage> {
        let (disk, journal) = (self.services.disk.journal_disk()?, self.journal_options()?);
        FreeSpace::AboveReserve.shortage(&**disk, journal.file_bytes).ok()?
    }
}
