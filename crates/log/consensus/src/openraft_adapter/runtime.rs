//! The async runtime for openraft: tokio with the node's own random number source.
//!
//! openraft draws random numbers from a function without arguments, so the source is stored in a task-local
//! variable. A group's core starts inside [`with_random`], and every task it spawns inherits the source.
//! Nodes in the same process can therefore have different sources, and a simulation can seed each of them.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::{Random, RandomRng};
use openraft::impls::TokioRuntime;
use openraft::{AsyncRuntime, OptionalSend};

use crate::openraft_adapter::boxed_channel::BoxedChannel;
use crate::openraft_adapter::watch_channel::WatchChannel;

tokio::task_local! {
    static RANDOM: Arc<dyn Random>;
}

/// Runs `future` with `random` as openraft's random number source. Tasks spawned by `future` inherit the
/// source.
pub(crate) async fn with_random<F: Future>(random: Arc<dyn Random>, future: F) -> F::Output {
    RANDOM.scope(random, future).await
}

/// The tokio runtime, with random numbers from the source set by [`with_random`].
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = RandomRng;
    type Mpsc = BoxedChannel;
    type Watch = WatchChannel;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Boxed, because tokio's task would otherwise be compiled four times for each of openraft's futures.
        let future: Pin<Box<dyn Future<Output = T::Output> + Send>> = Box::pin(future);
        match RANDOM.try_with(Arc::clone) {
            Ok(random) => TokioRuntime::spawn(RANDOM.scope(random, future)),
            // The task is spawned outside a core, so it draws no random numbers.
            Err(_) => TokioRuntime::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    /// # Panics
    /// Panics if called outside a group's core, where no random number source is set.
    fn thread_rng() -> RandomRng {
        let random = RANDOM.try_with(Arc::clone).expect("only a group's core draws randomness");
        RandomRng(random)
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}
