//! Limits the total size of the node's pending produce requests. When the limit is reached, new produce
//! requests have to wait.

use highwater_node_runtime::error::BrokerError;
use highwater_types::ErrorCode;
use tokio::time::Instant;

use super::Partitions;
use crate::memory::BytesPermit;

impl Partitions {
    /// Reserves `bytes` from the node's in-flight budget for a request, waiting until they are available. The
    /// listener holds the permit until it has responded, and shares it with [`Partitions::submit`]. Cancel-safe.
    ///
    /// # Errors
    /// Returns `THROTTLED` if the budget is still exhausted at the deadline, and `UNAVAILABLE` if the node is
    /// shutting down.
    pub async fn admit(&self, bytes: usize, deadline: Instant) -> Result<BytesPermit, BrokerError> {
        tokio::select! {
            biased;
            permit = self.budget.acquire(bytes) => Ok(permit),
            () = self.stopping.cancelled() => Err(BrokerError::stopping()),
            () = tokio::time::sleep_until(deadline) => {
                let capacity = self.budget.capacity_bytes();
                Err(BrokerError::new(
                    ErrorCode::Throttled,
                    format!("{bytes} bytes found no room among the {capacity} that the node holds in flight; nothing was written, send it again later"),
                ))
            }
        }
    }

    /// Like [`Partitions::admit`], but returns `None` instead of waiting.
    pub fn try_admit(&self, bytes: usize) -> Option<BytesPermit> {
        self.budget.try_acquire(bytes)
    }

    /// Waits until all admitted requests have completed. Cancel-safe.
    pub async fn all_answered(&self) {
        self.budget.acquire(self.budget.capacity_bytes()).await;
    }

    /// Returns the total size of all pending requests in bytes.
    pub fn in_flight_bytes(&self) -> usize {
        self.budget.capacity_bytes() - self.budget.free_bytes()
    }
}
