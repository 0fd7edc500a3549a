//! Handles the appends on a connection in order, separately for each Raft group. Groups do not block each
//! other.
//!
//! Invariant: a group has a queue if and only if a task is handling the group's appends.

use std::collections::{BTreeMap, VecDeque};

use highwater_types::RaftGroupId;
use parking_lot::Mutex;

use super::inbound_requests::InboundRequest;

/// Appends received on one connection, with one queue for each group. An append waits in the queue while an
/// earlier append to the same group is being handled.
pub(crate) struct AppendQueues {
    queues: Mutex<BTreeMap<RaftGroupId, Queue>>,
    requests_max: usize,
    bytes_max: usize,
}

#[derive(Default)]
struct Queue {
    requests: VecDeque<InboundRequest>,
    bytes: usize,
}

/// Result of [`AppendQueues::push`].
pub(crate) enum Pushed {
    /// No other append to the group is in progress. The caller must handle the append and then call
    /// [`AppendQueues::next`].
    First(InboundRequest),
    /// The append was queued.
    Waits,
    /// The queue is full and the append was not added.
    Full(InboundRequest),
}

impl AppendQueues {
    pub(crate) fn new(requests_max: usize, bytes_max: usize) -> Self {
        Self { queues: Mutex::default(), requests_max, bytes_max }
    }

    /// Adds a received append.
    pub(crate) fn push(&self, request: InboundRequest) -> Pushed {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.get_mut(&request.group) else {
            queues.insert(request.group, Queue::default());
            return Pushed::First(request);
        };
        let bytes = queue.bytes + request.bytes;
        if queue.requests.len() >= self.requests_max || (bytes > self.bytes_max && !queue.requests.is_empty()) {
            return Pushed::Full(request);
        }
        queue.bytes = bytes;
        queue.requests.push_back(request);
        Pushed::Waits
    }

    /// Returns the next queued append to a group, or `None` if there is none. Call this each time an append has
    /// been handled. Otherwise, later appends to the group would stay queued forever.
    pub(crate) fn next(&self, group: RaftGroupId) -> Option<InboundRequest> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&group)?;
        match queue.requests.pop_front() {
            Some(request) => {
                queue.bytes -= request.bytes;
                Some(request)
            }
            None => {
                queues.remove(&group);
                None
            }
        }
    }
}
