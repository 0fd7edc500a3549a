//! Lets other tasks run before the appender continues.

use std::future::poll_fn;
use std::task::Poll;

/// Runs all other tasks that are ready now.
///
/// Unlike [`tokio::task::yield_now`], this does not wait until no task is ready. On a busy node, that could take
/// milliseconds.
pub(super) async fn run_ready_tasks() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        // A task that wakes itself goes to the end of the runtime's queue. Any other wake-up could put it first.
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
