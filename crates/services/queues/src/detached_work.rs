//! Finishes the steps of a call that belong together, after the client has gone away.
//!
//! A gRPC or HTTP handler is dropped when its deadline passes or its connection closes, but an append or a proposal that
//! it has begun goes on. Detach only what depends on such a write: any other work would take effect long after the client
//! has given up, and could undo what the client has done since.

use std::future::poll_fn;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::ByteBudget;
use highwater_types::LogThrottle;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Memory for all work without a client. Clients that time out and retry during an outage would otherwise pile it up.
const DETACHED_BYTES_MAX: usize = 64 << 20;
/// What a task counts in addition to its messages.
const TASK_BYTES: usize = 16 << 10;

static DROPPED_WORK: LogThrottle = LogThrottle::new(Duration::from_secs(60));

/// The work that a node finishes for clients that have gone away. It ends when the node stops.
pub struct DetachedWork {
    room: ByteBudget,
    stopping: CancellationToken,
}

impl DetachedWork {
    pub(crate) fn new(stopping: CancellationToken) -> Self {
        Self { room: ByteBudget::new(DETACHED_BYTES_MAX), stopping }
    }

    /// Runs `work` in the caller's task. If the returned future is dropped halfway, a new task completes the work, provided
    /// that there is room for the `bytes` that it holds. The work must have a time limit of its own.
    pub async fn run_to_end<T: Send + 'static>(&self, bytes: usize, work: BoxFuture<'static, T>) -> T {
        let mut unfinished = Unfinished { detached: self, bytes, work: Some(work) };
        poll_fn(|context| {
            let mut work = unfinished.work.take().expect("a future is not polled after its end");
            let polled = work.as_mut().poll(context);
            unfinished.work = polled.is_pending().then_some(work);
            polled
        })
        .await
    }

    /// Runs `work`. If the returned future is dropped halfway, so is the work, and a new task runs `follow_up` instead,
    /// under the conditions of [`DetachedWork::run_to_end`].
    pub(crate) async fn run_or_follow_up<T>(
        &self,
        work: impl Future<Output = T>,
        bytes: usize,
        follow_up: BoxFuture<'static, ()>,
    ) -> T {
        let mut unfinished = Unfinished { detached: self, bytes, work: Some(follow_up) };
        let outcome = work.await;
        unfinished.work = None;
        outcome
    }
}

struct Unfinished<'a, T: Send + 'static> {
    detached: &'a DetachedWork,
    bytes: usize,
    /// `None` once the work has ended, also by a panic.
    work: Option<BoxFuture<'static, T>>,
}

impl<T: Send + 'static> Drop for Unfinished<'_, T> {
    fn drop(&mut self) {
        let (Some(work), Ok(runtime)) = (self.work.take(), Handle::try_current()) else { return };
        if let Some(room) = self.detached.room.try_acquire(self.bytes + TASK_BYTES) {
            let stopping = self.detached.stopping.clone();
            runtime.spawn(async move {
                stopping.run_until_cancelled(work).await;
                drop(room);
            });
        } else if let Some(suppressed) = DROPPED_WORK.try_log(Instant::now()) {
            tracing::warn!(
                suppressed,
                "clients give up more calls than this node can finish, so messages may be duplicated or exceed a length \
                 limit; give the clients longer timeouts"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Gives up work that waits for a signal. The sender is closed once the work is gone.
    fn abandon(detached: &DetachedWork, bytes: usize) -> oneshot::Sender<()> {
        let (signal, work) = oneshot::channel();
        assert!(detached.run_to_end(bytes, work.boxed()).now_or_never().is_none());
        signal
    }

    #[tokio::test]
    async fn abandoned_work_goes_on_while_there_is_room_and_the_node_runs() {
        let stopping = CancellationToken::new();
        let detached = DetachedWork::new(stopping.clone());
        let mut first = abandon(&detached, DETACHED_BYTES_MAX / 2);
        assert!(abandon(&detached, DETACHED_BYTES_MAX / 2).is_closed());
        tokio::task::yield_now().await;
        assert!(!first.is_closed());

        stopping.cancel();
        first.closed().await;
        assert_eq!(detached.room.free_bytes(), DETACHED_BYTES_MAX);
    }
}
