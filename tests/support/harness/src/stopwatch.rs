//! Real time without the stalls of the machine, for tests that put an upper limit on a duration.
//!
//! A probe thread sleeps, syncs one byte to a temporary file, and repeats that. If such a round takes very
//! long, the machine had no processor, memory or disk for the nodes either, and only [`ROUND_MAX`] of it counts. A node
//! that hangs or waits for a timeout does not delay the probe, so all of that time counts.

use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::sync::{LazyLock, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// Sleep of the probe in each round.
const INTERVAL: Duration = Duration::from_millis(100);
/// Longest round of a machine that does not stall.
const ROUND_MAX: Duration = Duration::from_millis(200);

static ROUNDS: LazyLock<Mutex<Rounds>> = LazyLock::new(|| {
    let file = tempfile::tempfile().expect("a temporary file");
    thread::spawn(move || {
        loop {
            thread::sleep(INTERVAL);
            // Ignore errors: only the duration matters, and the rounds must go on.
            let _ = file.write_all_at(&[0], 0).and_then(|()| file.sync_data());
            rounds().begin_next(Instant::now());
        }
    });
    Mutex::new(Rounds { counted: Duration::ZERO, began: Instant::now() })
});

fn rounds() -> MutexGuard<'static, Rounds> {
    ROUNDS.lock().expect("nothing panics under this lock")
}

/// The rounds of the probe.
struct Rounds {
    /// What counts of the finished rounds.
    counted: Duration,
    /// Start of the current round.
    began: Instant,
}

impl Rounds {
    fn counted_until(&self, now: Instant) -> Duration {
        self.counted + ROUND_MAX.min(now - self.began)
    }

    fn begin_next(&mut self, now: Instant) {
        *self = Self { counted: self.counted_until(now), began: now };
    }
}

/// Measures real time, except while the machine stalls. It can show less than has passed, so it suits no lower limit.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Duration);

impl Stopwatch {
    /// Starts a measurement.
    pub fn start() -> Self {
        Self(rounds().counted_until(Instant::now()))
    }

    /// Returns the time since the start, without the stalls.
    pub fn elapsed(self) -> Duration {
        Self::start().0.saturating_sub(self.0)
    }
}

/// Like tokio's `timeout`, with a limit that a [`Stopwatch`] measures. Not for simulated time.
///
/// # Errors
/// Returns an error if the future is not ready within the limit.
pub async fn timeout_without_stalls<F: Future>(limit: Duration, future: F) -> Result<F::Output, Elapsed> {
    let (stopwatch, mut future) = (Stopwatch::start(), pin!(future));
    loop {
        let left = limit.saturating_sub(stopwatch.elapsed());
        let outcome = timeout(left, &mut future).await;
        if outcome.is_ok() || stopwatch.elapsed() >= limit {
            return outcome;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prompt_rounds_count_in_full_and_a_stall_counts_as_one_slow_round() {
        let began = Instant::now();
        let mut rounds = Rounds { counted: Duration::ZERO, began };
        for round in 1..=10 {
            rounds.begin_next(began + round * INTERVAL);
        }
        assert_eq!(rounds.counted, 10 * INTERVAL);
        let after_stall = began + Duration::from_secs(60);
        assert_eq!(rounds.counted_until(after_stall), 10 * INTERVAL + ROUND_MAX);
        rounds.begin_next(after_stall);
        assert_eq!(rounds.counted_until(after_stall + INTERVAL), 11 * INTERVAL + ROUND_MAX);
    }

    #[tokio::test]
    async fn a_future_that_hangs_times_out_but_not_early() {
        let (began, limit) = (Instant::now(), 2 * ROUND_MAX);
        let hangs = timeout_without_stalls(limit, std::future::pending::<()>());
        assert!(crate::soon("the limit is reached", hangs).await.is_err());
        assert!(began.elapsed() >= limit);
    }
}
