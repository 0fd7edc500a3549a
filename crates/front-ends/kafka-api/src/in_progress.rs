//! The requests in progress on a connection, in order.
//!
//! The futures that add and take requests run in the same task, and whenever the task runs, it polls the one that adds
//! requests first. The other one therefore finds a new request without being woken. A channel would wake the task for
//! each request, and the task would run once more without a reason.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A queue of requests.
pub(crate) struct InProgress<T> {
    state: Mutex<State<T>>,
    /// Maximum number of requests in the queue.
    requests_max: usize,
}

struct State<T> {
    requests: VecDeque<T>,
    /// Wakes the task if it is waiting for room in the queue.
    waits_for_room: Option<Waker>,
    is_closed: bool,
}

impl<T> InProgress<T> {
    /// Creates an empty queue for up to `requests_max` requests.
    pub(crate) fn new(requests_max: usize) -> Self {
        let state = State { requests: VecDeque::new(), waits_for_room: None, is_closed: false };
        Self { state: Mutex::new(state), requests_max }
    }

    /// Adds a request. Waits while the queue is full.
    pub(crate) async fn add(&self, request: T) {
        let mut request = Some(request);
        poll_fn(|context| {
            let mut state = self.state.lock();
            if state.requests.len() >= self.requests_max {
                state.waits_for_room = Some(context.waker().clone());
                return Poll::Pending;
            }
            state.requests.extend(request.take());
            Poll::Ready(())
        })
        .await;
    }

    /// Removes the oldest request, waiting until there is one. Returns `None` if the queue is empty and closed. The task
    /// must poll this future after the one that adds requests.
    pub(crate) async fn next(&self) -> Option<T> {
        poll_fn(|_| {
            let mut state = self.state.lock();
            match state.requests.pop_front() {
                None if !state.is_closed => Poll::Pending,
                request => {
                    if let Some(task) = state.waits_for_room.take() {
                        task.wake();
                    }
                    Poll::Ready(request)
                }
            }
        })
        .await
    }

    /// Closes the queue. No requests may be added after this call.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_room_and_keep_their_order() {
        let queue = InProgress::new(2);
        let add = async {
            for request in 0..7 {
                queue.add(request).await;
            }
            queue.close();
            std::future::pending::<()>().await;
        };
        let take = async {
            let mut taken = Vec::new();
            while let Some(request) = queue.next().await {
                taken.push(request);
                // Other requests arrive in the meantime.
                tokio::task::yield_now().await;
            }
            taken
        };
        let both = async {
            tokio::select! {
                biased;
                () = add => unreachable!("it never ends"),
                taken = take => taken,
            }
        };
        let taken = timeout(Duration::from_secs(10), both).await.expect("nothing is left behind");
        assert_eq!(taken, [0, 1, 2, 3, 4, 5, 6]);
    }
}
