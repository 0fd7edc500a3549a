//! Limits the bandwidth of background work: replication to lagging followers, segment repairs and scrubs.
//!
//! Workers take turns in order of arrival. After its turn, a worker reports how many bytes it used. The next
//! turn is delayed by the time it takes to transfer that many bytes at the configured rate. Waiting workers
//! have not read anything yet, so they use no memory.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as Queue, MutexGuard};
use tokio::time::{Instant, sleep_until};

/// Maximum delay that a single turn can cause, regardless of how many bytes it used. When the bandwidth limit
/// is raised, the new limit therefore takes effect within this time.
const DEBT_MAX: Duration = Duration::from_secs(10);

/// A bandwidth limit shared by several workers.
#[derive(Debug)]
pub struct Throttle {
    bytes_per_second: AtomicU64,
    used_bytes: AtomicU64,
    queue: Queue<()>,
    /// Earliest time at which the next turn can start without exceeding the bandwidth limit.
    paid_at: Mutex<Option<Instant>>,
}

/// A worker's turn. Other workers wait until it is dropped.
#[derive(Debug)]
pub struct Turn<'a> {
    throttle: &'a Throttle,
    _place: MutexGuard<'a, ()>,
}

impl Throttle {
    /// Creates a throttle with the given limit. 0 means unlimited.
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second: bytes_per_second.into(),
            used_bytes: AtomicU64::new(0),
            queue: Queue::new(()),
            paid_at: Mutex::new(None),
        }
    }

    /// Changes the limit.
    pub fn set(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Returns the total number of bytes used.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Waits for a turn. Cancel-safe.
    pub async fn turn(&self) -> Turn<'_> {
        let place = self.queue.lock().await;
        let paid_at = *self.paid_at.lock();
        if let Some(paid_at) = paid_at {
            sleep_until(paid_at).await;
        }
        Turn { throttle: self, _place: place }
    }

    /// Counts `bytes` toward the limit and delays the next turn accordingly. For bytes transferred outside a
    /// turn, call this method directly.
    pub fn charge(&self, bytes: u64) {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        if rate == 0 || bytes == 0 {
            return;
        }
        let debt = Duration::from_secs_f64(bytes as f64 / rate as f64).min(DEBT_MAX);
        let now = Instant::now();
        let mut paid_at = self.paid_at.lock();
        *paid_at = Some(paid_at.map_or(now, |paid_at| paid_at.max(now)) + debt);
    }
}

impl Turn<'_> {
    /// Ends the turn and counts `bytes` toward the limit.
    pub fn used(self, bytes: u64) {
        self.throttle.charge(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn used_bytes_are_paid_for_before_the_next_turn() {
        let throttle = Throttle::new(1000);
        let begun = Instant::now();
        for _ in 0..4 {
            throttle.turn().await.used(500);
        }
        throttle.turn().await.used(0);
        assert_eq!(begun.elapsed().as_millis() / 10, 200);
        throttle.set(0);
        for _ in 0..1000 {
            throttle.turn().await.used(u64::MAX);
        }
        assert_eq!(begun.elapsed().as_millis() / 10, 200, "no limit, no wait");
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_turn_costs_nothing() {
        let throttle = Throttle::new(1000);
        throttle.turn().await.used(1000);
        let wait = tokio::time::timeout(Duration::from_millis(10), throttle.turn()).await;
        assert!(wait.is_err());
        let begun = Instant::now();
        drop(throttle.turn().await);
        drop(throttle.turn().await);
        assert!(begun.elapsed() < Duration::from_secs(1));
    }
}
