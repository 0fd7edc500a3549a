//! Stage 6, complete: runs the completions of submissions and publishes the journal's progress.
//!
//! Invariant: the published [`Progress::next`] moves past a commit batch only after all its submissions have
//! completed. The progress never goes back.

use std::sync::Arc;

use highwater_types::mutant;
use parking_lot::Mutex;

use super::commit_batch::CommitBatch;
use super::error::JournalError;
use super::position::{Position, Progress};
use super::queue::SubmissionQueue;
use super::submission::Submission;

/// Callback that runs once if the journal fails.
pub(super) type OnFailure = Box<dyn Fn(&JournalError) + Send + Sync>;

pub(super) struct Completions {
    progress: Mutex<Progress>,
    queue: Arc<SubmissionQueue>,
    on_failure: OnFailure,
}

impl Completions {
    pub(super) fn new(progress: Progress, queue: Arc<SubmissionQueue>, on_failure: OnFailure) -> Self {
        Self { progress: Mutex::new(progress), queue, on_failure }
    }

    pub(super) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    /// Publishes the writer's progress. All submissions written so far must have completed.
    pub(super) fn publish(&self, progress: Progress) {
        let before = std::mem::replace(&mut *self.progress.lock(), progress);
        assert!(
            before.next.lsn <= progress.next.lsn && before.durable_lsn <= progress.durable_lsn,
            "the journal goes back from {before:?} to {progress:?}"
        );
    }

    /// Called after the write. Completes the submissions that need no sync and returns the rest.
    pub(super) fn after_write(&self, batch: CommitBatch, written: Position) -> Vec<Submission> {
        let (mut now, mut after_sync) = batch.split_by_sync();
        if mutant!(AckBeforeFsync) {
            now.append(&mut after_sync);
        }
        if mutant!(FlushReordered) {
            now.extend(after_sync.pop());
        }
        self.complete(now, written);
        after_sync
    }

    /// Called after the sync. Completes the submissions that were waiting for it.
    pub(super) fn after_sync(&self, waiting: Vec<Submission>, written: Position, durable_lsn: u64) {
        self.progress.lock().durable_lsn = durable_lsn;
        self.complete(waiting, written);
    }

    /// Poisons the journal: fails `waiting`, all queued submissions and all later ones.
    pub(super) fn fail(&self, waiting: Vec<Submission>, error: &JournalError) {
        let queued = self.queue.fail(error);
        (self.on_failure)(error);
        waiting.into_iter().chain(queued).for_each(|submission| (submission.done)(Err(error.clone())));
    }

    /// After a failure, waits for the direct writes that are under way, and fails their submissions too.
    pub(super) fn fail_direct_writes(&self, error: &JournalError) {
        self.queue.wait_for_direct_writes();
        self.fail_due(error);
    }

    pub(super) fn fail_due(&self, error: &JournalError) {
        self.queue.fail(error).into_iter().for_each(|submission| (submission.done)(Err(error.clone())));
    }

    fn complete(&self, submissions: Vec<Submission>, written: Position) {
        let published = self.progress().next;
        assert!(published.lsn <= written.lsn, "{published} was published before {written} completed");
        submissions.into_iter().for_each(|submission| (submission.done)(Ok(written)));
    }
}
