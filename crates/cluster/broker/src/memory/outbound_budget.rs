//! Limits the memory of records on their way to clients: while they are read, decoded and sent.
//!
//! A reader waits only before it reads, when it holds nothing. Memory that exists already is counted at once, even
//! above the capacity, because waiting would not free it. No read starts while `held ≥ capacity`.
//!
//! Whoever holds bytes while it waits for a client or for more records must give them up if the budget stays exhausted.
//! [`OutboundBudget::wanted_back`] tells a reader when.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::Shortage;

/// A read gets one such part of the free bytes, so that a few large fetches cannot take them all.
const SHARES: usize = 4;
/// A read returns a whole batch in any case, and clients build batches of up to this size by default.
const SHARE_BYTES_MIN: usize = 1 << 20;
/// Waiting readers also look for room this often, because a wake-up can go to a future that nobody polls.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a reader may keep a partial result in an exhausted budget.
const PARTIAL_RESULT_PATIENCE: Duration = Duration::from_secs(1);

/// The node's memory for responses. Clones share it.
#[derive(Debug, Clone)]
pub struct OutboundBudget(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    capacity: usize,
    held: AtomicUsize,
    waiters: AtomicUsize,
    room: Notify,
    shortage: Shortage,
}

/// Bytes that count toward an [`OutboundBudget`] until this is dropped.
#[derive(Debug)]
pub struct OutboundBytes {
    budget: OutboundBudget,
    bytes: usize,
}

/// Counts a reader as waiting until this is dropped.
struct Waiter<'a>(&'a OutboundBudget);

impl OutboundBudget {
    /// Creates a budget of `capacity` bytes.
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Shared { capacity, ..Shared::default() }))
    }

    /// Waits until there is room, and reserves up to `wanted` bytes for a read. Cancel-safe.
    pub async fn admit(&self, wanted: usize) -> OutboundBytes {
        if self.has_room() {
            return self.share(wanted);
        }
        // Boxed, because every fetch would otherwise carry this future.
        Box::pin(self.wait_for_share(wanted)).await
    }

    async fn wait_for_share(&self, wanted: usize) -> OutboundBytes {
        self.0.waiters.fetch_add(1, Relaxed);
        let (_waiter, since) = (Waiter(self), Instant::now());
        let mut turn = pin!(self.0.room.notified());
        while !self.has_room() {
            if timeout(RETRY_INTERVAL, turn.as_mut()).await.is_ok() {
                turn.set(self.0.room.notified());
            }
            self.0.shortage.note_wait(since);
        }
        self.share(wanted)
    }

    /// Reserves up to `wanted` bytes without waiting, for the next step of a read that has just been admitted.
    pub fn share(&self, wanted: usize) -> OutboundBytes {
        let free = self.0.capacity.saturating_sub(self.held_bytes());
        let share = free / (SHARES + self.0.waiters.load(Relaxed));
        self.count(wanted.min(share.max(SHARE_BYTES_MIN)))
    }

    /// Counts memory that exists already.
    pub fn count(&self, bytes: usize) -> OutboundBytes {
        self.0.held.fetch_add(bytes, Relaxed);
        OutboundBytes { budget: self.clone(), bytes }
    }

    /// Returns whether a read may start now.
    pub fn has_room(&self) -> bool {
        self.held_bytes() < self.0.capacity
    }

    /// Returns whether readers wait, or would have to.
    pub fn is_exhausted(&self) -> bool {
        !self.has_room() || self.0.waiters.load(Relaxed) > 0
    }

    /// Completes when a reader must return its partial result instead of waiting for more.
    pub async fn wanted_back(&self) {
        loop {
            sleep(PARTIAL_RESULT_PATIENCE).await;
            if self.is_exhausted() {
                return;
            }
        }
    }

    /// Returns the counted bytes, which can exceed the capacity.
    pub fn held_bytes(&self) -> usize {
        self.0.held.load(Relaxed)
    }

    /// Returns the number of held bytes at which readers start to wait.
    pub fn capacity_bytes(&self) -> usize {
        self.0.capacity
    }

    /// Returns the record of long waits and evictions.
    pub fn shortage(&self) -> &Shortage {
        &self.0.shortage
    }

    fn wake_next(&self) {
        if self.0.waiters.load(Relaxed) > 0 && self.has_room() {
            self.0.room.notify_one();
        }
    }
}

impl OutboundBytes {
    /// Returns the size of the reservation, which can be less than was wanted.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for OutboundBytes {
    fn drop(&mut self) {
        self.budget.0.held.fetch_sub(self.bytes, Relaxed);
        self.budget.wake_next();
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let Self(budget) = self;
        budget.0.waiters.fetch_sub(1, Relaxed);
        budget.wake_next();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_shrink_as_the_budget_fills_and_then_wait() {
        let budget = OutboundBudget::new(64 << 20);
        let (first, second) = (budget.admit(50 << 20).await, budget.admit(50 << 20).await);
        assert_eq!((first.bytes(), second.bytes()), (16 << 20, 12 << 20));
        let rest = budget.count(40 << 20);
        assert!(timeout(Duration::from_secs(2), budget.admit(1)).await.is_err());
        assert!(budget.shortage().is_recent());
        drop(rest);
        assert!(!budget.is_exhausted(), "a reader that gave up still counts as waiting");
        sleep(Duration::from_secs(11)).await;
        assert!(!budget.shortage().is_recent());
    }
}
