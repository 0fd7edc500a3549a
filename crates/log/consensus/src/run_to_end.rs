//! Protects work from cancellation, without the cost of a task in the usual case.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

/// Runs `work` in the caller's task. If the returned future is dropped early, a new task completes the work.
pub(crate) fn run_to_end<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> RunToEnd<T> {
    RunToEnd { work: Some(Box::pin(work)), runtime: Handle::current() }
}

pub(crate) struct RunToEnd<T: Send + 'static> {
    /// `None` once the work has ended, also by a panic.
    work: Option<BoxFuture<'static, T>>,
    runtime: Handle,
}

impl<T: Send> Future for RunToEnd<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let mut work = self.work.take().expect("a future is not polled after its end");
        let polled = work.as_mut().poll(context);
        self.work = polled.is_pending().then_some(work);
        polled
    }
}

impl<T: Send> Drop for RunToEnd<T> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            self.runtime.spawn(work);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_that_is_dropped_halfway_still_ends() {
        let ((resume, resumed), (end, ended)) = (oneshot::channel(), oneshot::channel());
        assert!(run_to_end(async { end.send(resumed.await) }).now_or_never().is_none());
        resume.send(7).unwrap();
        assert_eq!(ended.await, Ok(Ok(7)));
    }
}
