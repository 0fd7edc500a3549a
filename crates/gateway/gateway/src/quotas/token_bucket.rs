//! Token bucket that enforces a quota and allows short bursts. This module has no clock.

use std::num::NonZeroU64;
use std::time::Duration;

use highwater_types::limits::{QUOTA_BURST_MS, QUOTA_PAUSE_MS_MAX};
use tokio::time::Instant;

const BURST: Duration = Duration::from_millis(QUOTA_BURST_MS);
const PAUSE_MAX: Duration = Duration::from_millis(QUOTA_PAUSE_MS_MAX);
const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A bucket that refills at the rate of the quota. Its capacity is the number of bytes that the quota allows
/// during [`BURST`]. Clients can take more bytes than it contains. They must then pause until its balance is no
/// longer negative.
///
/// ```text
/// now ──── pause ────▶ not empty ──── BURST ────▶ full_at
/// ```
pub(super) struct TokenBucket {
    /// Time at which the bucket will be full if no more bytes are taken. At most `PAUSE_MAX + BURST` from now.
    full_at: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(super) fn full(now: Instant) -> Self {
        Self { full_at: now }
    }

    pub(super) fn is_full(&self, now: Instant) -> bool {
        self.full_at <= now
    }

    /// Takes bytes from the bucket. Returns how long clients must pause until the balance is no longer
    /// negative.
    pub(super) fn take(&mut self, bytes: usize, per_second: NonZeroU64, now: Instant) -> Duration {
        let nanos = bytes as u128 * NANOS_PER_SECOND / u128::from(per_second.get());
        let refill = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)).min(PAUSE_MAX + BURST);
        self.full_at = (self.full_at.max(now) + refill).min(now + PAUSE_MAX + BURST);
        self.full_at.duration_since(now).saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: NonZeroU64 = NonZeroU64::new(1000).expect("not zero");

    #[test]
    fn a_client_that_pauses_as_told_gets_its_rate_after_a_short_burst() {
        let start = Instant::now();
        let (mut now, mut bucket) = (start, TokenBucket::full(start));
        for _ in 0..100 {
            now += bucket.take(500, RATE, now);
        }
        assert_eq!(now - start, Duration::from_secs(50) - BURST);
        now += Duration::from_secs(3600);
        assert!(bucket.is_full(now));
        assert_eq!(bucket.take(1000, RATE, now), Duration::ZERO, "an idle hour allows one burst");
        assert_eq!(bucket.take(1000, RATE, now), Duration::from_secs(1), "and no more");
    }

    #[test]
    fn clients_that_share_a_bucket_pause_for_each_other_but_never_longer_than_the_limit() {
        let now = Instant::now();
        let mut bucket = TokenBucket::full(now);
        let pauses = [1000, 2000, 2000].map(|bytes| bucket.take(bytes, RATE, now).as_secs());
        assert_eq!(pauses, [0, 2, 4]);
        for bytes in [1_000_000, usize::MAX, 1] {
            assert_eq!(bucket.take(bytes, RATE, now), PAUSE_MAX, "{bytes}");
        }
        assert_eq!(bucket.take(0, RATE, now + PAUSE_MAX), Duration::ZERO, "the pause has paid for everything");
    }
}
