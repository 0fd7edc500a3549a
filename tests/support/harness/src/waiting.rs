//! Waiting for a future or a condition. Every wait has a time limit and says what it waits for.
//!
//! `what` completes the sentence "waited until …". The async forms use tokio's clock, so they follow paused time.

use std::panic::Location;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// Time limit of every wait whose duration is not what the test checks. It only turns a hang into a failure, so it has
/// room for a debug build on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// Interval between two looks at a condition that costs a call to a node.
const CALL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between two looks at a condition that costs next to nothing.
pub(crate) const GLANCE_INTERVAL: Duration = Duration::from_millis(5);
/// Number of turns that [`until_in_no_time`] gives to the other tasks.
const TURNS_MAX: usize = 10_000;

/// A wait has reached its time limit.
#[derive(Debug, thiserror::Error)]
#[error("waited {limit:?} in vain until {what}")]
pub struct TimedOut {
    what: String,
    limit: Duration,
}

/// The time limit of a loop that looks at a condition. It is for code that returns errors instead of panicking:
///
/// ```text
/// let wait = Wait::new("the topic is empty");
/// while length(topic).await? > 0 {
///     wait.pause().await?;
/// }
/// ```
#[derive(Debug)]
pub struct Wait {
    what: String,
    began: Instant,
    limit: Duration,
    interval: Duration,
}

impl Wait {
    /// Begins a wait of at most [`PATIENCE`].
    pub fn new(what: &str) -> Self {
        Self::within(PATIENCE, what)
    }

    /// Begins a wait with a time limit of its own.
    pub fn within(limit: Duration, what: &str) -> Self {
        Self { what: what.to_owned(), began: Instant::now(), limit, interval: CALL_INTERVAL }
    }

    /// Sets the length of each pause.
    pub fn every(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Sleeps until the next look.
    ///
    /// # Errors
    /// Returns an error at once if the time limit has passed.
    pub async fn pause(&self) -> Result<(), TimedOut> {
        self.check()?;
        sleep(self.interval).await;
        Ok(())
    }

    pub(crate) fn pause_thread(&self) -> Result<(), TimedOut> {
        self.check()?;
        std::thread::sleep(self.interval);
        Ok(())
    }

    fn check(&self) -> Result<(), TimedOut> {
        if self.began.elapsed() >= self.limit {
            return Err(TimedOut { what: self.what.clone(), limit: self.limit });
        }
        Ok(())
    }
}

fn give_up(what: &str) -> ! {
    panic!("{}", TimedOut { what: what.to_owned(), limit: PATIENCE })
}

/// Returns the output of a future. Panics after [`PATIENCE`].
pub async fn soon<F: Future>(what: &str, future: F) -> F::Output {
    timeout(PATIENCE, future).await.unwrap_or_else(|_| give_up(what))
}

/// Like [`soon`], for a call that needs no description. The panic names the line of the call.
#[track_caller]
pub fn in_time<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let line = Location::caller();
    async move { timeout(PATIENCE, future).await.unwrap_or_else(|_| give_up(&format!("{line} returns"))) }
}

/// Waits until a condition holds. Panics after [`PATIENCE`].
pub async fn until(what: &str, holds: impl FnMut() -> bool) {
    until_within(PATIENCE, what, holds).await;
}

/// Like [`until`], for a test that checks the time limit too. Only simulated time makes that reliable.
pub async fn until_within(limit: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let wait = Wait::within(limit, what).every(GLANCE_INTERVAL);
    while !holds() {
        wait.pause().await.unwrap_or_else(|error| panic!("{error}"));
    }
}

/// Like [`until`], but only lets the other tasks run, so that a paused clock stands still.
pub async fn until_in_no_time(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..TURNS_MAX {
        if holds() {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("waited {TURNS_MAX} turns in vain until {what}");
}

/// Waits until an async condition holds. Panics after [`PATIENCE`], also if the condition hangs.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    soon(what, async {
        while !holds().await {
            sleep(CALL_INTERVAL).await;
        }
    })
    .await;
}

/// Like [`eventually`], but returns the first value that `look` finds.
pub async fn eventually_some<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    soon(what, async {
        loop {
            if let Some(found) = look().await {
                return found;
            }
            sleep(CALL_INTERVAL).await;
        }
    })
    .await
}

/// Blocks the thread until a condition holds. Panics after [`PATIENCE`].
pub fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for_some(what, || holds().then_some(()));
}

/// Like [`wait_for`], but returns the first value that `look` finds.
pub fn wait_for_some<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let wait = Wait::new(what);
    loop {
        if let Some(found) = look() {
            return found;
        }
        wait.pause_thread().unwrap_or_else(|error| panic!("{error}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "waited 120s in vain until the sun rises")]
    async fn a_condition_that_never_holds_fails_with_its_description() {
        until("the sun rises", || false).await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "in vain until the node answers")]
    async fn a_condition_that_hangs_fails_too() {
        eventually("the node answers", async || std::future::pending::<bool>().await).await;
    }
}
