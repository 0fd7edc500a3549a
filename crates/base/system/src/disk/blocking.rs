//! Runs blocking disk operations from async code.
//!
//! Invariant: no async worker waits for a disk (R22). In a build with debug assertions, the real disk panics if a task
//! uses it in any other way than through this file or `threads.rs`.

use std::cell::Cell;

use tokio::runtime::{Handle, RuntimeFlavor};

use super::Disk;

thread_local! {
    /// Whether other tasks can go on while this thread waits.
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, which may block on `disk`, on tokio's blocking thread pool. On a simulated disk, which never
/// blocks, `work` runs inline to keep simulations reproducible. A panic in `work` propagates to the caller.
///
/// Not cancel-safe: if the future is dropped, work that has started runs to completion and its result is
/// lost.
pub async fn blocking<T: Send + 'static>(disk: &dyn Disk, work: impl FnOnce() -> T + Send + 'static) -> T {
    if disk.is_simulated() {
        return work();
    }
    match tokio::task::spawn_blocking(|| allowed_to_block(work))
        .await
        .map_err(tokio::task::JoinError::try_into_panic)
    {
        Ok(value) => value,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime shut down before the work started, and is about to drop this task too.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Runs `work`, which may block on a disk, on the current thread. On a multi-threaded runtime, tokio first
/// moves the thread's other tasks to another thread. On a single-threaded runtime, the other tasks wait.
///
/// Use this only for rare operations in synchronous code, because moving the tasks costs tens of microseconds, and a
/// thread.
pub fn blocking_in_place<T>(work: impl FnOnce() -> T) -> T {
    let has_other_threads =
        || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if MAY_BLOCK.get() || !has_other_threads() {
        allowed_to_block(work)
    } else {
        tokio::task::block_in_place(|| allowed_to_block(work))
    }
}

pub(super) fn allowed_to_block<T>(work: impl FnOnce() -> T) -> T {
    let before = MAY_BLOCK.replace(true);
    let result = work();
    MAY_BLOCK.set(before);
    result
}

pub(super) fn assert_may_block(operation: &str) {
    debug_assert!(
        MAY_BLOCK.get() || tokio::task::try_id().is_none(),
        "an async worker waits for the disk: {operation}"
    );
}
