//! Stage 1, submit: Raft groups queue frames for writing.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use highwater_types::RaftGroupId;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;

use super::Journal;
use super::direct_writes::DirectTarget;
use super::error::JournalError;
use super::frame::Frame;
use super::position::Position;

/// Callback that runs once, when a submission has completed or failed.
pub type Completion = Box<dyn FnOnce(Result<Position, JournalError>) + Send>;

/// The changes to one Raft group that become durable together.
pub struct Submission {
    /// Raft group that the changes belong to.
    pub group: RaftGroupId,
    /// Encoded changes, in order.
    pub frames: Vec<Frame>,
    /// `true` to acknowledge the submission after the sync, `false` to acknowledge it as soon as it is in the
    /// page cache.
    pub sync: bool,
    /// Called once, on the thread that writes or rejects the submission. Must not block.
    pub done: Completion,
    /// The log whose segments may take the record batches instead of the journal.
    pub direct_target: Option<Weak<dyn DirectTarget>>,
}

impl Submission {
    pub(super) fn len(&self) -> usize {
        self.frames.iter().map(Frame::len).sum()
    }
}

/// Returns a completion and a future that waits for it. The future fails with [`JournalError::Closed`] if the
/// completion is dropped.
pub(crate) fn completion() -> (Completion, impl Future<Output = Result<Position, JournalError>> + Send) {
    let (sender, receiver) = oneshot::channel();
    let completed = async move { receiver.await.unwrap_or(Err(JournalError::Closed)) };
    let done: Completion = Box::new(move |result| drop(sender.send(result)));
    (done, completed)
}

impl Journal {
    /// Queues a submission. Its completion runs once the frames are durable or, with `sync: false`, once they
    /// are written. Completions of a Raft group run in submission order. If the journal has failed or is
    /// closed, the completion runs immediately with an error.
    pub fn submit(&self, submission: Submission) {
        if let Some(mut queued) = self.queue.push(submission) {
            queued.is_plugged = false;
            drop(queued);
            self.queue.wake_commit_loop();
        }
    }

    /// Like [`Journal::submit`], but first lets the runtime's other ready tasks add their submissions. One request
    /// for many partitions then costs one sync. The caller must not block its thread until the completion runs.
    pub(crate) fn submit_with_others(&self, submission: Submission) {
        let Some(mut queued) = self.queue.push(submission) else { return };
        // An earlier submission has already woken the commit loop, or has arranged for that.
        if queued.submissions.len() > 1 {
            return;
        }
        queued.is_plugged = true;
        drop(queued);
        // Tokio calls the waker of a yield when it runs out of ready tasks, or next polls its sockets. Outside a
        // runtime, it does so at once.
        let unplug = Waker::from(Arc::clone(&self.queue));
        if pin!(yield_now()).poll(&mut Context::from_waker(&unplug)).is_ready() {
            unplug.wake();
        }
    }
}

/// Submissions not yet taken by the commit loop.
pub(super) struct SubmissionQueue {
    queued: Mutex<Queued>,
    /// Wakes the commit thread.
    filled: Condvar,
    /// Wakes the commit task, which replaces the commit thread on a simulated disk.
    wake_task: Arc<Notify>,
}

pub(super) struct Queued {
    pub(super) submissions: VecDeque<Submission>,
    pub(super) is_closing: bool,
    /// Whether the commit loop should wait for more submissions. See [`Journal::submit_with_others`].
    is_plugged: bool,
    failure: Option<JournalError>,
}

impl SubmissionQueue {
    pub(super) fn new(wake_task: Arc<Notify>) -> Self {
        let queued =
            Queued { submissions: VecDeque::new(), is_closing: false, is_plugged: false, failure: None };
        Self { queued: Mutex::new(queued), filled: Condvar::new(), wake_task }
    }

    /// Returns the locked queue, or `None` if the submission has failed.
    fn push(&self, submission: Submission) -> Option<MutexGuard<'_, Queued>> {
        let mut queued = self.queued.lock();
        if let Some(error) = queued.failure.clone().or(queued.is_closing.then_some(JournalError::Closed)) {
            drop(queued);
            (submission.done)(Err(error));
            return None;
        }
        queued.submissions.push_back(submission);
        Some(queued)
    }

    fn wake_commit_loop(&self) {
        self.filled.notify_one();
        self.wake_task.notify_one();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Queued> {
        self.queued.lock()
    }

    /// Blocks until the commit loop has something to do.
    pub(super) fn wait(&self) {
        let mut queued = self.queued.lock();
        while !queued.is_ready() {
            self.filled.wait(&mut queued);
        }
    }

    /// Like [`SubmissionQueue::wait`], but returns false if there is nothing to do within `limit`.
    pub(super) fn wait_for(&self, limit: Duration) -> bool {
        let mut queued = self.queued.lock();
        self.filled.wait_while_for(&mut queued, |queued| !queued.is_ready(), limit);
        queued.is_ready()
    }

    /// Async version of [`SubmissionQueue::wait`], for the commit task. May return spuriously.
    pub(super) async fn woken(&self) {
        self.wake_task.notified().await;
    }

    /// Rejects later submissions with `error` and returns the queued ones.
    pub(super) fn fail(&self, error: &JournalError) -> VecDeque<Submission> {
        let mut queued = self.queued.lock();
        queued.failure = Some(error.clone());
        std::mem::take(&mut queued.submissions)
    }

    /// Stops accepting submissions. The commit loop still writes the queued ones.
    pub(super) fn close(&self) {
        self.queued.lock().is_closing = true;
        self.wake_commit_loop();
    }
}

impl Wake for SubmissionQueue {
    fn wake(self: Arc<Self>) {
        self.queued.lock().is_plugged = false;
        self.wake_commit_loop();
    }
}

impl Queued {
    /// Returns the oldest submission, unless it waits for others.
    pub(super) fn next_due(&self) -> Option<&Submission> {
        self.submissions.front().filter(|_| !self.is_plugged || self.is_closing)
    }

    /// Returns whether the commit loop has something to do: write submissions or exit.
    fn is_ready(&self) -> bool {
        self.is_closing || self.next_due().is_some()
    }
}
