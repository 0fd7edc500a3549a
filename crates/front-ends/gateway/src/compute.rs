//! Moves long computations off the async workers, and bounds how many of them run at a time.

use std::any::Any;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::OnceLock;

use highwater_types::parallelism;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinHandle, block_in_place, spawn_blocking};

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
    /// place. The work goes on if the future is dropped, so it should own its memory reservation.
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
    fn spawn(&'static self, work: Box<dyn FnOnce() -> Output + Send>) -> JoinHandle<Result<Output, JoinError>> {
        tokio::spawn(async move {
            let _turn = self
                .turns
                .get_or_init(|| Semaphore::new(parallelism::scaled(self.threads_max)))
                .acquire()
                .await;
            spawn_blocking(work).await
        })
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
