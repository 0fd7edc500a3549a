//! Exponential backoff with jitter, so that clients do not all reconnect to a restarted node at the same
//! moment.

use std::sync::Arc;
use std::time::Duration;

use crate::random::Random;

/// Backoff state of a retried operation.
#[derive(Clone)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    failures: u32,
    random: Arc<dyn Random>,
}

impl Backoff {
    /// Creates a backoff that doubles from `min` up to `max`.
    pub fn new(min: Duration, max: Duration, random: Arc<dyn Random>) -> Self {
        Self { min, max, failures: 0, random }
    }

    /// Resets the backoff to `min` after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// Returns a random wait between 50% and 100% of the current backoff, then doubles the backoff.
    pub fn next_wait(&mut self) -> Duration {
        let factor = 1_u32.checked_shl(self.failures).unwrap_or(u32::MAX);
        self.failures = self.failures.saturating_add(1);
        self.jittered(self.min.saturating_mul(factor).min(self.max))
    }

    /// Returns a random wait between `max / 2` and `max`, for failures that only an operator can resolve.
    pub fn longest_wait(&mut self) -> Duration {
        self.jittered(self.max)
    }

    fn jittered(&self, full: Duration) -> Duration {
        let half_micros = u64::try_from(full.as_micros() / 2).unwrap_or(u64::MAX);
        full / 2 + Duration::from_micros(self.random.next_u64() % half_micros.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SystemRandom;

    #[test]
    fn waits_grow_to_the_maximum_and_start_over_after_success() {
        let (min, max) = (Duration::from_millis(50), Duration::from_secs(2));
        let mut backoff = Backoff::new(min, max, Arc::new(SystemRandom));
        for attempt in 0..40_u32 {
            let full = min.saturating_mul(1 << attempt.min(20)).min(max);
            let wait = backoff.next_wait();
            assert!(full / 2 <= wait && wait <= full, "attempt {attempt}: {wait:?}");
        }
        backoff.reset();
        assert!(backoff.next_wait() <= min);
        assert!(backoff.longest_wait() >= max / 2);
    }
}
