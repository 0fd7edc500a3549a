//! Decides when the disk counts as full. While it is full, the node rejects records.
//!
//! Producers cannot use the last [`DISK_RESERVE_BYTES`](limits::DISK_RESERVE_BYTES) of free space. The node
//! needs this space for checkpoints and deletions, which free space again.

use std::sync::atomic::Ordering;

use highwater_types::limits;

use super::Store;
use crate::journal::JournalOptions;

impl Store {
    /// Returns the size limits of the journal, or `None` if the store is read-only.
    pub fn journal_options(&self) -> Option<JournalOptions> {
        self.services.journal.get().map(|journal| *journal.options())
    }

    /// Returns whether produce requests are rejected for lack of space. `free_bytes` is the free space on the
    /// disk of the data directory.
    ///
    /// Requests are rejected while only the disk reserve is left. After a failed reservation, they are rejected
    /// until there is space for the reserve, another journal file and a batch of the maximum size.
    pub fn is_full(&self, free_bytes: u64) -> bool {
        let file_bytes = self.services.journal.get().map_or(0, |journal| journal.options().file_bytes);
        if free_bytes >= limits::DISK_RESERVE_BYTES + file_bytes + limits::BATCH_BYTES_MAX as u64 {
            self.services.lacks_room.store(false, Ordering::Relaxed);
            // A full journal disk may set the flag again at once, which says nothing about this disk.
            return false;
        }
        free_bytes <= limits::DISK_RESERVE_BYTES || self.services.lacks_room.load(Ordering::Relaxed)
    }

    /// Returns whether the journal has a disk of its own, and no further journal file fits there above the reserve. A disk
    /// that cannot be measured is not full. Blocks on disk I/O.
    pub fn is_journal_disk_full(&self) -> bool {
        let (Some(disk), Some(journal)) = (self.services.disk.journal_disk(), self.journal_options()) else {
            return false;
        };
        disk.free_bytes().is_ok_and(|free| free < limits::DISK_RESERVE_BYTES + journal.file_bytes)
    }
}
