//! Counts the *backlog*: the bytes that a start would replay, because no durable checkpoint contains them. Decides from it
//! when a checkpoint is due, and when producers must wait for one. Does no I/O.
//!
//! A checkpoint writes all state, however little has changed. An expensive one is therefore followed by a longer
//! interval. A start copies the backlog before it frees any space (R28), so the disk's reserve grows with the backlog.
//!
//! Invariant: `durable ≤ written`, for each count.

use highwater_types::limits;

use super::options::JournalOptions;

/// Bytes of records for each byte that a checkpoint costs. Checkpoints then add 2% to the writes.
const SPACING_FACTOR: u64 = 50;
/// Longest interval, as a multiple of `journal.checkpoint_bytes`. The interval is what a start after a crash replays.
const SPACING_MAX_FACTOR: u64 = 4;
/// What the sync of a partition writes besides its records: its last page, once more.
const PARTITION_COST_BYTES: u64 = 4 << 10;
/// The reserve is this multiple of a recent backlog, so that the next checkpoint can take much longer than the last.
const RESERVE_FACTOR: u64 = 3;

pub(crate) struct Backlog {
    options: JournalOptions,
    written: Totals,
    /// When the newest durable checkpoint was captured.
    durable: Totals,
    /// When the newest checkpoint was captured, or became due.
    requested: Totals,
    /// Entries that were not applied when the newest durable checkpoint was captured.
    tail_bytes: u64,
    /// Direct writes whose pointers are not written yet.
    staged_bytes: u64,
    /// Bytes that the reserve lets a start copy.
    covered_bytes: u64,
    /// Largest backlog of the recent checkpoints. It decays with each.
    peak_bytes: u64,
    /// Interval that the cost of the last checkpoint calls for, or 0 if the usual one suffices.
    spacing_bytes: u64,
    /// The newest file that has made a checkpoint due.
    generation: u64,
    /// Whether the backlog before the newest durable checkpoint had direct writes.
    had_direct_writes: bool,
}

/// What the journal has taken since it was opened.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Totals {
    /// Includes `direct_bytes`, and what compression has saved.
    pub(crate) bytes: u64,
    pub(super) direct_bytes: u64,
    pub(super) frames: u64,
}

/// A checkpoint that has become durable.
pub(crate) struct Checkpointed {
    /// The result of [`Backlog::begin_checkpoint`].
    pub(crate) captured: Totals,
    /// Size of the entries that were not applied yet.
    pub(crate) tail_bytes: u64,
    /// Size of both copies.
    pub(crate) written_bytes: u64,
    pub(crate) synced_partitions: u64,
}

impl Backlog {
    pub(super) fn new(options: JournalOptions) -> Self {
        let none = Totals::default();
        Self {
            options,
            written: none,
            durable: none,
            requested: none,
            tail_bytes: 0,
            staged_bytes: 0,
            covered_bytes: options.start_reserve_bytes(),
            peak_bytes: 0,
            spacing_bytes: 0,
            generation: 0,
            had_direct_writes: false,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.written.bytes - self.durable.bytes + self.tail_bytes
    }

    /// Returns the part of the backlog that takes no room in the journal's files.
    pub(super) fn direct_bytes(&self) -> u64 {
        self.written.direct_bytes - self.durable.direct_bytes
    }

    pub(super) fn written_bytes(&self) -> u64 {
        self.written.bytes
    }

    /// Returns the interval that the cost of a checkpoint calls for, or 0 if the usual one suffices.
    pub(crate) fn spacing_bytes(&self) -> u64 {
        self.spacing_bytes.min(self.covered_bytes / 2)
    }

    /// Returns whether a start could copy another direct write. An eighth is left for that, and for the ends of files.
    pub(super) fn has_reserve(&self) -> bool {
        self.bytes() + self.staged_bytes <= self.covered_bytes / 8 * 7
    }

    /// Counts a direct write until its pointers are written. Returns false if a start could not copy it.
    pub(super) fn try_stage(&mut self, bytes: u64) -> bool {
        let has_reserve = self.has_reserve();
        self.staged_bytes += if has_reserve { bytes } else { 0 };
        has_reserve
    }

    /// Stops counting bytes that go to the journal after all.
    pub(super) fn unstage(&mut self, bytes: u64) {
        self.staged_bytes -= bytes;
    }

    /// Returns whether producers must wait for a checkpoint. Their batches would otherwise go through the journal, and
    /// double the load of a disk that is already behind.
    pub(super) fn must_wait(&self) -> bool {
        !self.has_reserve() && self.is_mostly_direct()
    }

    /// Returns whether commits have lately been large, or a checkpoint is late. Zeros would then take the place of records.
    pub(super) fn is_disk_busy(&self) -> bool {
        self.had_direct_writes || self.direct_bytes() > 0 || self.bytes() > self.options.checkpoint_bytes
    }

    /// Uncommitted tails count against this. No checkpoint frees them, so they must not make anyone wait.
    fn is_mostly_direct(&self) -> bool {
        self.direct_bytes() > self.bytes() / 2
    }

    /// Returns whether the running checkpoint should sync many files at once. That delays commits, unless direct writes
    /// have left little to sync. But a checkpoint that falls behind makes the journal prepare further files.
    pub(crate) fn should_hurry(&self, captured: Totals) -> bool {
        self.is_mostly_direct()
            || !self.has_reserve()
            || self.written.bytes - captured.bytes >= self.options.file_bytes / 2
    }

    /// Returns whether a checkpoint has become due. `recycling` is the generation of the current file, if a checkpoint
    /// should recycle the files before it.
    pub(super) fn note_written(&mut self, written: Totals, recycling: Option<u64>) -> bool {
        self.unstage(written.direct_bytes - self.written.direct_bytes);
        self.written = written;
        let JournalOptions { file_bytes, checkpoint_bytes, .. } = self.options;
        let (bytes, spacing) = (written.bytes - self.requested.bytes, self.spacing_bytes());
        let is_long = match written.direct_bytes > self.requested.direct_bytes {
            true => bytes >= file_bytes.max(checkpoint_bytes.saturating_sub(file_bytes)),
            false => recycling.is_some_and(|generation| generation != self.generation),
        };
        let frames_max = limits::JOURNAL_CHECKPOINT_FRAMES * (spacing / checkpoint_bytes).max(1);
        let is_due = (is_long && bytes >= spacing) || written.frames - self.requested.frames >= frames_max;
        if is_due {
            self.requested = written;
            self.generation = recycling.unwrap_or(self.generation);
        }
        is_due
    }

    /// Call this before the logs are captured.
    pub(crate) fn begin_checkpoint(&mut self) -> Totals {
        self.requested = self.written;
        self.written
    }

    /// Returns how many bytes the reserve should cover from now on.
    pub(super) fn end_checkpoint(&mut self, checkpoint: &Checkpointed) -> u64 {
        let Checkpointed { captured, tail_bytes, written_bytes, synced_partitions } = *checkpoint;
        assert!(
            captured.bytes <= self.written.bytes,
            "{captured:?} is durable, but only {:?} is written",
            self.written
        );
        let JournalOptions { file_bytes, checkpoint_bytes, bytes_max, .. } = self.options;
        self.had_direct_writes = self.direct_bytes() > 0;
        self.peak_bytes = self.bytes().max(self.peak_bytes / 8 * 7);
        (self.durable, self.tail_bytes) = (captured, tail_bytes);
        let spacing = (written_bytes + synced_partitions * PARTITION_COST_BYTES) * SPACING_FACTOR;
        let spacing = spacing.min(checkpoint_bytes.saturating_mul(SPACING_MAX_FACTOR));
        self.spacing_bytes = if spacing > file_bytes { spacing } else { 0 };
        (self.peak_bytes * RESERVE_FACTOR).max(self.spacing_bytes * 2).min(bytes_max) / file_bytes * file_bytes
    }

    pub(super) fn set_covered(&mut self, bytes: u64) {
        self.covered_bytes = bytes;
    }
}
