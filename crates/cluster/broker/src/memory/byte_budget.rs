//! Limits the total size of the requests that a node holds in memory, across all connections.
//!
//! Each byte of a [`BytesPermit`] is a permit of one semaphore, so the total never exceeds the capacity. The semaphore
//! serves waiting requests in order of arrival, so small requests cannot starve a large one.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A fixed budget of bytes, shared by all requests. Each request reserves its own size.
#[derive(Debug, Clone)]
pub struct ByteBudget {
    free: Arc<Semaphore>,
    capacity: usize,
}

/// A reservation in a [`ByteBudget`]. Dropping the permit releases the bytes.
#[derive(Debug)]
pub struct BytesPermit {
    _permit: OwnedSemaphorePermit,
}

impl ByteBudget {
    /// Creates a budget of `capacity` bytes, capped at 4 GiB.
    pub fn new(capacity: usize) -> Self {
        let capacity = capacity.min(Semaphore::MAX_PERMITS).min(u32::MAX as usize);
        Self { free: Arc::new(Semaphore::new(capacity)), capacity }
    }

    /// Reserves `bytes`, waiting until they are available. A request larger than the capacity reserves the
    /// entire budget, so that it runs alone instead of waiting forever. Cancel-safe, but a cancelled call
    /// loses its place in the queue.
    pub async fn acquire(&self, bytes: usize) -> BytesPermit {
        let permits = u32::try_from(bytes.min(self.capacity)).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.free).acquire_many_owned(permits).await;
        BytesPermit { _permit: permit.expect("the semaphore of a budget is never closed") }
    }

    /// Reserves `bytes` if they are available immediately. Otherwise, returns `None`.
    pub fn try_acquire(&self, bytes: usize) -> Option<BytesPermit> {
        let permits = u32::try_from(bytes.min(self.capacity)).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.free).try_acquire_many_owned(permits).ok()?;
        Some(BytesPermit { _permit: permit })
    }

    /// Returns the number of unreserved bytes.
    pub fn free_bytes(&self) -> usize {
        self.free.available_permits()
    }

    /// Returns the capacity of the budget in bytes.
    pub fn capacity_bytes(&self) -> usize {
        self.capacity
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_dropped_permit_returns_its_bytes() {
        let budget = ByteBudget::new(100);
        let held = budget.acquire(70).await;
        assert!(budget.try_acquire(31).is_none());
        assert_eq!(budget.free_bytes(), 30);
        drop(held);
        assert_eq!(budget.free_bytes(), 100);
    }

    #[tokio::test]
    async fn a_request_larger_than_the_capacity_runs_alone() {
        let budget = ByteBudget::new(100);
        let all = budget.acquire(1000).await;
        assert!(budget.try_acquire(1).is_none());
        drop(all);
        assert!(budget.try_acquire(100).is_some());
    }
}
