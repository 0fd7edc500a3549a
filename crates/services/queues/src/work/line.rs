//! Lets a crowd of idle workers wait on their own node.
//!
//! A worker that waits at the coordinator costs four calls between nodes, even if no message comes. Once enough of them
//! wait there, further ones stand in line, and usually time out without any call.
//!
//! Invariant: while a worker stands in line, another one has a [`Turn`], whose end lets the line move.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Workers of one node that wait at the coordinator. A burst of this many messages needs nobody from the line.
const POLLING_MAX: usize = 32;
/// A shorter wait never stands in line. It could end before the line has heard of a message that is already confirmed.
const WAIT_MIN: Duration = Duration::from_secs(1);

/// This node's workers that wait for the messages of one queue.
#[derive(Default)]
pub(crate) struct WorkerLine {
    /// Workers that have found the queue empty, and wait at the coordinator.
    polling: AtomicUsize,
    moved: Notify,
    /// Messages behind an open transaction, when a worker last asked the leader. Those in line do not ask.
    pub(super) held_back: AtomicU64,
}

/// The right to ask the coordinator.
pub(super) struct Turn {
    line: Arc<WorkerLine>,
    is_polling: bool,
    pub(super) has_stood_in_line: bool,
}

impl WorkerLine {
    /// Returns `None` if the time is over and the queue is still empty. Cancel-safe.
    pub(super) async fn wait_for_turn(self: &Arc<Self>, until: Instant) -> Option<Turn> {
        let has_stood_in_line = self.polling.load(SeqCst) >= POLLING_MAX && until >= Instant::now() + WAIT_MIN;
        if has_stood_in_line
            && timeout_at(until, self.moved.notified()).await.is_err()
            && self.polling.load(SeqCst) > 0
        {
            return None;
        }
        Some(Turn { line: Arc::clone(self), is_polling: false, has_stood_in_line })
    }
}

impl Turn {
    /// Notes that the worker has found the queue empty.
    pub(super) fn begin_polling(&mut self) {
        assert!(!std::mem::replace(&mut self.is_polling, true), "a turn begins to poll once");
        self.line.polling.fetch_add(1, SeqCst);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let WorkerLine { polling, moved, .. } = &*self.line;
        polling.fetch_sub(usize::from(self.is_polling), SeqCst);
        if polling.load(SeqCst) < POLLING_MAX {
            // The newest workers will stay the longest. With two, a large burst doubles the workers in each round.
            moved.notify_last();
            moved.notify_last();
        }
    }
}
