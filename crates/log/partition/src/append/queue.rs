//! The queue of append requests. Adding a request starts the appender task if it is not running, and the task
//! ends when the queue is empty. An idle partition therefore has no task and no timer.
//!
//! A request can be **held**: it has its place in the queue, but does not start the appender. When any request in the
//! queue is released, all of them are proposed together.

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_consensus::RaftGroup;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};

use super::appender::Appender;
use super::{NewAppend, PendingAppend, Reply, Request};
use crate::partition::Inner;
use crate::replica::Replica;

/// Queued requests for one partition, in order. The in-flight budget limits their total size.
#[derive(Default)]
pub(crate) struct AppendQueue {
    state: Mutex<State>,
    /// Wakes the running appender.
    arrived: Notify,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Request>,
    /// Whether one of the waiting requests is released. If so, the appender runs.
    is_released: bool,
    /// Number of times that the waiting requests were taken.
    drains: u64,
    appender_runs: bool,
    /// Whether a request arrived while the appender was running.
    is_shared: bool,
    /// Whether the outcome of an earlier proposal is unknown. In that case, a barrier must be applied before
    /// the next proposal. See [`AppendQueue::require_barrier`].
    barrier_required: bool,
}

/// Releases a queued append when it is dropped.
pub struct AppendHold<R: Replica = RaftGroup> {
    partition: Arc<Inner<R>>,
    drains: u64,
}

impl<R: Replica> AppendHold<R> {
    /// Releases whatever is queued.
    pub(super) fn release_all(partition: &Arc<Inner<R>>) {
        let drains = partition.queue.state.lock().drains;
        drop(Self { partition: Arc::clone(partition), drains });
    }
}

impl<R: Replica> Drop for AppendHold<R> {
    fn drop(&mut self) {
        let mut state = self.partition.queue.state.lock();
        if state.drains != self.drains || state.waiting.is_empty() {
            return;
        }
        state.is_released = true;
        let appender_runs = std::mem::replace(&mut state.appender_runs, true);
        state.is_shared |= appender_runs;
        drop(state);
        if appender_runs {
            return self.partition.queue.arrived.notify_one();
        }
        // Without a runtime, the node has ended. Dropping the appender then fails the requests.
        let appender = Appender::new(Arc::clone(&self.partition));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(appender.run());
        }
    }
}

impl<R: Replica> NewAppend<R> {
    /// Adds the append to its partition's queue, and starts the appender if it is not running. `permit` is the
    /// append's share of the in-flight budget, from [`NewAppend::try_admit`].
    pub fn queue(self, permit: OwnedSemaphorePermit) -> PendingAppend {
        self.queue_held(permit).0
    }

    /// Like [`NewAppend::queue`], but the append may wait until the hold is dropped.
    pub fn queue_held(self, permit: OwnedSemaphorePermit) -> (PendingAppend, AppendHold<R>) {
        let Self { partition, work, bytes, key_hashes, deadline, memory } = self;
        let (sender, outcome) = oneshot::channel();
        let reply = Reply { sender, memory };
        let mut state = partition.queue.state.lock();
        state.waiting.push_back(Request { work, bytes, key_hashes, deadline, reply, permit });
        let drains = state.drains;
        drop(state);
        (PendingAppend { reply: outcome, deadline }, AppendHold { partition, drains })
    }
}

impl AppendQueue {
    /// Moves all queued requests to the end of `requests`.
    ///
    /// To reject the requests behind a failed one, call this before answering any. Afterwards, the queue may already
    /// have a retry, which must not inherit the error.
    pub(crate) fn drain_into(&self, requests: &mut VecDeque<Request>) {
        let mut state = self.state.lock();
        state.is_released = false;
        state.drains += 1;
        requests.append(&mut state.waiting);
    }

    /// Like [`AppendQueue::drain_into`], unless all requests are held. Returns whether any were moved.
    pub(crate) fn drain_released_into(&self, requests: &mut VecDeque<Request>) -> bool {
        let is_released = self.state.lock().is_released;
        if is_released {
            self.drain_into(requests);
        }
        is_released
    }

    /// Returns whether requests arrived while the previous appender was running. Call this when an appender
    /// starts.
    pub(crate) fn take_shared(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_shared)
    }

    /// Waits for a new request. Cancel-safe.
    pub(crate) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Marks the appender as stopped if no request is released. Returns whether the appender must stop.
    pub(crate) fn try_stop(&self) -> bool {
        let mut state = self.state.lock();
        if !state.is_released {
            state.appender_runs = false;
        }
        !state.appender_runs
    }

    /// Requires a barrier before the next proposal. Call this if the outcome of a proposal is unknown. The
    /// proposal might still be applied, and until then a retry of its batch would be accepted as new. See
    /// `Appender::settle`.
    pub(crate) fn require_barrier(&self) {
        self.state.lock().barrier_required = true;
    }

    /// Allows proposals again. Call this once a barrier has been applied, because the outcome of all earlier
    /// proposals is then known.
    pub(crate) fn barrier_passed(&self) {
        self.state.lock().barrier_required = false;
    }

    /// Returns whether a barrier must be applied before the next proposal.
    pub(crate) fn barrier_required(&self) -> bool {
        self.state.lock().barrier_required
    }

    /// Cleans up after an appender that exited unexpectedly. Drops all queued requests, so that their callers
    /// get `OutcomeUnknown`. The next request starts a new appender.
    pub(crate) fn abandon(&self) {
        let mut state = self.state.lock();
        state.appender_runs = false;
        state.barrier_required = true;
        state.is_released = false;
        state.waiting.clear();
    }

    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        !state.appender_runs && state.waiting.is_empty()
    }
}
