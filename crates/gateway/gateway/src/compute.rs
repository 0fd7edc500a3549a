//! Moves long computations off the async workers, and bounds how many of them run at a time.

use std::any::Any;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::OnceLock;

use highwater_types::parallelism;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, block_in_place, spawn_blocking};
use tokio_util::task::AbortOnDropHandle;

/// Threads for one kind of computation. Each kind has its own, so that a slow one does not delay the others.
#[derive(Debug)]
pub struct ComputeThreads {
    threads_max: usize,
    turns: OnceLock<Semaphore>,
}

/// The result of any computation. With their own types, each caller would compile two further kinds of tokio's tasks.
type Output = Box<dyn Any + Send>;

/// Whether a computation is worth the switch to another thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// The other tasks of the worker hardly notice it.
    Short,
    /// It would hold up the other tasks of the worker.
    Long,
}

impl Effort {
    /// For a computation whose effort depends on its input.
    pub fn long_if(condition: bool) -> Self {
        if condition { Self::Long } else { Self::Short }
    }
}

impl ComputeThreads {
    /// Starts no thread: they are borrowed from tokio's blocking pool. A large machine gets a multiple of `threads_max`.
    pub const fn new(threads_max: usize) -> Self {
        Self { threads_max, turns: OnceLock::new() }
    }

    /// Runs `work` on another thread if it is long. A single-threaded runtime, as in a simulation, always runs it in
    /// place. If the future is dropped, work that still waits for its turn is dropped too. Work that has begun goes on,
    /// so it should own its memory reservation.
    pub async fn run<T: Send + 'static>(
        &'static self,
        effort: Effort,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if effort == Effort::Short || Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            return work();
        }
        let running = self.spawn(Box::new(|| Box::new(work())));
        match running.await.unwrap_or_else(Err).map_err(JoinError::try_into_panic) {
            Ok(value) => *value.downcast().expect("the task returns the result of `work`"),
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops this task too.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    /// A task waits for the turn, because a caller that is not being polled would keep it from everybody else.
    fn spawn(
        &'static self,
        work: Box<dyn FnOnce() -> Output + Send>,
    ) -> AbortOnDropHandle<Result<Output, JoinError>> {
        AbortOnDropHandle::new(tokio::spawn(async move {
            let turn = self
                .turns
                .get_or_init(|| Semaphore::new(parallelism::scaled(self.threads_max)))
                .acquire()
                .await;
            // Aborting this task does not stop the thread, so the turn goes with the work.
            spawn_blocking(move || {
                let _turn = turn;
                work()
            })
            .await
        }))
    }
}

/// Runs `work` on this thread, after its other tasks have moved to another one. The caller must bound how many run at a
/// time.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    let has_threads =
        Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_threads { block_in_place(work) } else { work() }
}

/// Runs each poll of a future [`in_place`].
pub async fn polled_in_place<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|context| in_place(|| future.as_mut().poll(context))).await
}

/// Keeps work on many bytes from delaying other tasks. The memory for requests bounds how much of it runs at a time.
pub(crate) fn sized<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    /// Records of this size are encoded or checked within a few milliseconds.
    const SHORT_WORK_BYTES_MAX: usize = 4 << 20;
    if bytes > SHORT_WORK_BYTES_MAX { in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn work_whose_caller_has_gone_leaves_the_line_and_running_work_keeps_its_turn() {
        static THREADS: ComputeThreads = ComputeThreads::new(1);
        let ((started, has_started), (_finish, finishes)) = (oneshot::channel(), mpsc::channel::<()>());
        let running = tokio::spawn(THREADS.run(Effort::Long, move || {
            started.send(()).unwrap();
            let _ = finishes.recv();
        }));
        has_started.await.unwrap();
        running.abort();
        running.await.unwrap_err();

        let (input, outcome) = oneshot::channel();
        assert!(THREADS.run(Effort::Long, move || input.send(())).now_or_never().is_none());
        let outcome = timeout(Duration::from_secs(60), outcome).await.expect("the input is freed");
        assert!(outcome.is_err(), "the work has not run");
        assert_eq!(THREADS.turns.get().unwrap().available_permits(), 0);
    }
}
