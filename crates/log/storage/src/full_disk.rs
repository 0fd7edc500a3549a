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
use std::time::Duration;

use highwater_types::limits::{BATCH_BYTES_MAX, DISK_RESERVE_BYTES};

use crate::Store;
use crate::disk::Disk;

/// A checkpoint needs an inode for each snapshot that it writes, so one for each partition that it lets the node shorten.
pub(crate) const INODE_RESERVE: u64 = 384;

/// A disk on which no reservation has failed for this long needs to free only a part of its size to count as free again.
const REFUSAL_LASTS: Duration = Duration::from_secs(10);
const SMALL_DISK_DIVISOR: u64 = 8;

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
    /// the largest batch fit too, so that it does not go back and forth with each deleted segment. A small disk may
    /// never have that much room.
    pub fn shortage(&self) -> Option<Shortage> {
        let (disk, refused_at) = (&*self.services.disk, *self.services.refused_at.lock());
        let Some(refused_at) = refused_at else { return FreeSpace::AboveReserve.shortage(disk, 1).ok()? };
        let mut ample_bytes =
            self.journal_options().map_or(0, |journal| journal.file_bytes) + BATCH_BYTES_MAX as u64;
        if refused_at.elapsed() > REFUSAL_LASTS {
            let usable_bytes = disk.total_bytes().ok()?.saturating_sub(DISK_RESERVE_BYTES);
            ample_bytes = ample_bytes.min(usable_bytes / SMALL_DISK_DIVISOR).max(1);
        }
        let shortage = FreeSpace::AboveReserve.shortage(disk, ample_bytes).ok()?;
        if shortage.is_none() {
            // A full journal disk may refuse again at once, which says nothing about this disk.
            *self.services.refused_at.lock() = None;
        }
        shortage
    }

    /// Like [`Store::shortage`], if the journal has a disk of its own. That is full if no further journal file fits.
    pub fn journal_shortage(&self) -> Option<Shortage> {
        let (disk, journal) = (self.services.disk.journal_disk()?, self.journal_options()?);
        FreeSpace::AboveReserve.shortage(&**disk, journal.file_bytes).ok()?
    }
}
