//! The node's write-ahead journal, shared by all its Raft groups. It makes entries and votes durable.
//!
//! An append passes through six stages, each in its own file. `commit_loop.rs` drives the stages, and no
//! stage calls an earlier one.
//!
//! | stage | file |
//! | --- | --- |
//! | submit: a Raft group queues frames | `submission.rs`, with `queue.rs` |
//! | bypass: other threads write large record batches to their segments, and leave pointers | `direct_writes.rs` |
//! | batch: the commit loop groups queued submissions into one commit batch | `commit_batch.rs` |
//! | write: one vectored write appends the commit batch to the journal file | `write.rs`, with `compression.rs` |
//! | sync: one `fdatasync` makes it durable | `sync.rs` |
//! | complete: the callbacks of the submissions run in order | `completions.rs` |
//!
//! With `durability=memory`, a submission is acknowledged after the write, before the sync. Batching needs no timer,
//! because submissions for the next commit batch accumulate in the queue while the disk syncs the current one.
//!
//! Only the commit loop writes the journal, so the order of its steps gives these guarantees:
//! - The log sequence numbers (LSNs) of commit batches have no gaps. `write.rs` asserts that `durable ≤ written`.
//! - Completions of a Raft group run in submission order (R15).
//! - A failed write or sync ends the loop: all pending and later submissions fail, and nothing more is written (R2).
//!
//! A file is recycled only through [`Journal::recycle_before`], when no checkpoint needs any of its commit batches.

mod backlog;
mod batch_pointer;
mod checksum;
mod commit_batch;
mod commit_loop;
mod completions;
mod compression;
mod current_file;
mod direct_writes;
mod disk_rate;
mod error;
pub mod file_name;
pub mod frame;
mod metrics;
mod options;
mod position;
mod queue;
mod recovery_file;
pub mod scan;
mod space;
mod spare_files;
mod submission;
mod sync;
mod timing;
mod write;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::{Mutex, MutexGuard};

pub use batch_pointer::BatchPointer;
pub use direct_writes::DirectTarget;
pub use error::JournalError;
pub use options::JournalOptions;
pub use position::{Position, Progress, ResumePoint};
pub use recovery_file::RecoveryFile;
pub use space::Capacity;
pub use submission::{Completion, Submission};
pub use timing::DiskDelay;

pub(crate) use backlog::{Backlog, Checkpointed};
pub(crate) use submission::completion;

use self::commit_loop::Running;
use self::completions::Completions;
use self::metrics::JournalMetrics;
use self::queue::SubmissionQueue;
use self::space::JournalSpace;

/// A running journal.
pub struct Journal {
    queue: Arc<SubmissionQueue>,
    completions: Arc<Completions>,
    space: Arc<JournalSpace>,
    metrics: Arc<JournalMetrics>,
    may_compress: Arc<AtomicBool>,
    may_write_directly: Arc<AtomicBool>,
    running: Mutex<Option<Running>>,
}

impl Journal {
    /// Reserves `bytes` bytes of journal space. Call [`Journal::release`] once the data has been written or
    /// discarded.
    pub fn reserve(&self, bytes: u64, usable: crate::FreeSpace) -> Capacity {
        self.space.reserve(bytes, usable)
    }

    /// Releases space reserved with [`Journal::reserve`].
    pub fn release(&self, bytes: u64) {
        self.space.release(bytes);
    }

    /// Returns a future that completes when more journal space might be available. The future does not miss
    /// changes made between this call and its first poll. Cancel-safe.
    pub fn room_changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.space.changed()
    }

    /// Waits until a checkpoint is due. Cancel-safe.
    pub async fn checkpoint_due(&self) {
        self.space.checkpoint_due().await;
    }

    pub(crate) fn allow_compression(&self) {
        self.may_compress.store(true, Relaxed);
    }

    pub(crate) fn allow_direct_writes(&self) {
        self.may_write_directly.store(true, Relaxed);
    }

    /// Requests a checkpoint.
    pub(crate) fn request_checkpoint(&self) {
        self.space.request_checkpoint();
    }

    /// Called after segments have been detached. Their files are deleted only after the next checkpoint, so
    /// this call requests a checkpoint if the disk is full.
    pub fn space_detached(&self) {
        self.space.request_checkpoint_if_full();
    }

    /// Returns the journal's progress. Pending and future submissions are written at or after
    /// [`Progress::next`].
    pub fn progress(&self) -> Progress {
        self.completions.progress()
    }

    /// Returns the number of bytes written since the journal was opened, and whether the journal has reached
    /// its maximum size ([`bytes_max`](JournalOptions::bytes_max)). If it has, appends must wait.
    pub(crate) fn written(&self) -> (u64, bool) {
        self.space.written()
    }

    pub(crate) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.space.backlog()
    }

    /// Call this once a checkpoint is durable. Blocks on disk I/O.
    pub(crate) fn end_checkpoint(&self, checkpoint: &Checkpointed) -> io::Result<()> {
        self.space.end_checkpoint(checkpoint)
    }

    /// Returns the total size of the live files, and of the direct writes since the last checkpoint.
    pub(crate) fn live_bytes(&self) -> u64 {
        self.space.live_bytes()
    }

    pub(crate) fn delay(&self) -> DiskDelay {
        let delay = self.metrics.timing.delay();
        DiskDelay { stalled: delay.stalled.max(self.space.busy_for()).max(self.queue.stalled_for()), ..delay }
    }

    pub(crate) fn metrics(&self) -> &JournalMetrics {
        &self.metrics
    }

    /// Returns the journal's size limits.
    pub fn options(&self) -> &JournalOptions {
        self.space.options()
    }

    /// Recycles all journal files older than the one that contains `replay_from`. Call this once a checkpoint
    /// with this replay position is durable. The file that contains `replay_from` is always kept, even if
    /// `replay_from` is at its end and replay starts with the next file.
    pub fn recycle_before(&self, replay_from: Position) -> io::Result<()> {
        self.space.recycle_before(replay_from.generation)
    }

    /// Prepares a file of zeros without disturbing producers, unless there is one. Blocks for about two seconds.
    pub(crate) fn prepare_blank_file(&self) -> io::Result<()> {
        self.space.prepare_blank_file(spare_files::Pace::Gentle)
    }

    /// Deletes the recycled files, and lets the next commit batch begin a file of zeros. Blocks on disk I/O.
    pub(crate) fn request_blank_file(&self) -> io::Result<()> {
        self.space.request_blank_file()
    }

    /// Lets [`Journal::recycle_before`] delete the files before this generation.
    pub(crate) fn erase_before(&self, generation: u64) {
        self.space.files().erase_before = generation;
    }

    pub(crate) fn is_erased(&self) -> bool {
        let files = self.space.files();
        files.erased_before >= files.erase_before
    }

    /// Writes all queued submissions, then stops the journal. Later submissions fail with
    /// [`JournalError::Closed`].
    pub async fn close(&self) {
        self.begin_close();
        let running = self.running.lock().take();
        if let Some(running) = running {
            running.join().await;
        }
    }

    fn begin_close(&self) {
        self.queue.close();
        self.space.close();
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.begin_close();
    }
}
