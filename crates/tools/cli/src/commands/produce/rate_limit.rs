//! Limits the number of records sent per second.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// A burst after a pause is limited to the number of records that the configured rate allows in this time.
const BURST_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct RateLimit {
    interval: Duration,
    next: Instant,
}

impl RateLimit {
    /// Creates the rate limit. `None` means unlimited.
    pub(super) fn new(rate: Option<u32>) -> Self {
        Self {
            interval: rate.map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate),
            next: Instant::now(),
        }
    }

    pub(super) fn is_limited(&self) -> bool {
        !self.interval.is_zero()
    }

    pub(super) async fn wait(&mut self) {
        if !self.is_limited() {
            return;
        }
        let now = Instant::now();
        if self.next > now {
            sleep_until(self.next).await;
        }
        self.next = self.next.max(now.checked_sub(BURST_MAX).unwrap_or(now)) + self.interval;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_minute_allows_only_a_short_burst() {
        let (mut limit, began) = (RateLimit::new(Some(100)), Instant::now());
        for _ in 0..101 {
            limit.wait().await;
        }
        assert_eq!(began.elapsed(), Duration::from_secs(1));
        tokio::time::sleep(Duration::from_secs(60)).await;
        let again = Instant::now();
        for _ in 0..100 {
            limit.wait().await;
        }
        assert!(again.elapsed() > Duration::from_millis(850), "{:?}", again.elapsed());
    }
}
