//! Size limits for the journal.

use highwater_types::limits;

use super::frame::FIRST_COMMIT_BATCH_POSITION;

/// Size limits for the journal.
#[derive(Debug, Clone, Copy)]
pub struct JournalOptions {
    /// Size of a journal file.
    pub file_bytes: u64,
    /// Minimum size of the journal file created on each start. A small file lets the node start quickly.
    pub first_file_bytes: u64,
    /// Total size of live files at which a checkpoint becomes due.
    pub checkpoint_bytes: u64,
    /// Maximum total size of the live files. Once they reach it, appends wait for a checkpoint.
    pub bytes_max: u64,
    /// Space reserved for votes, log start changes and deletes (R3).
    pub reserve_bytes: u64,
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self {
            file_bytes: limits::JOURNAL_FILE_BYTES,
            first_file_bytes: limits::JOURNAL_FIRST_FILE_BYTES,
            checkpoint_bytes: limits::JOURNAL_CHECKPOINT_BYTES,
            bytes_max: limits::JOURNAL_BYTES_MAX,
            reserve_bytes: limits::JOURNAL_RESERVE_BYTES,
        }
    }
}

/// Below this size, two journal files of the default size and the disk's reserves would leave no room for records.
const SMALL_DISK_BYTES: u64 = 1 << 30;

impl JournalOptions {
    /// Lowers the sizes for a disk of `total_bytes`, so that the journal keeps one small file and one spare.
    #[must_use]
    pub fn fitted_to(self, total_bytes: u64) -> Self {
        if total_bytes >= SMALL_DISK_BYTES {
            return self;
        }
        Self {
            file_bytes: self.file_bytes.min(limits::JOURNAL_FILE_BYTES_MIN),
            checkpoint_bytes: self.checkpoint_bytes.min(limits::JOURNAL_FILE_BYTES_MIN / 2),
            ..self
        }
    }

    /// Returns the maximum size of a commit batch, in bytes. A larger submission gets a commit batch of its
    /// own.
    pub(crate) fn commit_batch_bytes_max(&self) -> u64 {
        (limits::JOURNAL_GROUP_BYTES_MAX as u64).min(self.file_bytes / 4)
    }

    /// Returns the size from which the bytes of a commit batch decide how long its sync takes: by default 256 KiB.
    pub(super) fn large_commit_bytes(&self) -> usize {
        usize::try_from(self.file_bytes / 256).unwrap_or(usize::MAX)
    }

    /// Returns the space that is always kept for a start: by default 192 MiB. A start copies what was written since the
    /// last checkpoint before it can free any space.
    pub(crate) fn start_reserve_bytes(&self) -> u64 {
        self.checkpoint_bytes + self.file_bytes
    }

    /// Returns the maximum unused space at the end of a file. A commit batch that does not fit goes into the
    /// next file, because commit batches are never split. The unused space is therefore smaller than the
    /// largest commit batch, which contains a single record batch of the maximum size.
    pub(super) fn waste_max(&self) -> u64 {
        self.file_bytes / 4 + FIRST_COMMIT_BATCH_POSITION
    }
}
