//! Stage 1, submit: Raft groups queue frames for writing.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Waker};

use highwater_types::RaftGroupId;
use tokio::sync::oneshot;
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

    /// Runs `done` once the earlier submissions of all groups are durable or, without `sync`, written.
    pub(crate) fn submit_barrier(&self, sync: bool, done: Completion) {
        let group = RaftGroupId::Metadata;
        self.queue.push_barrier(Submission { group, frames: Vec::new(), sync, done, direct_target: None });
    }

    /// Like [`Journal::submit`], but first lets the runtime's other ready tasks add their submissions. One request
    /// for many partitions then costs one sync. The caller must not block its thread until the completion runs.
    pub(crate) fn submit_with_others(&self, submission: Submission) {
        let Some(mut queued) = self.queue.push(submission) else { return };
        // An earlier submission has already woken the commit loop, or has arranged for that.
        if queued.due.len() > 1 {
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
