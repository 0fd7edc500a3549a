//! Decides when to disconnect a client that reads its responses too slowly.
//!
//! Before a message with records is sent, memory for it is reserved in the node's outbound budget. A client
//! that does not receive the message before its deadline is disconnected. This limits how much memory slow
//! clients can occupy, and for how long.

use std::time::Duration;

use highwater_gateway::{ByteBudget, BytesPermit};
use highwater_types::limits;
use tokio::task::AbortHandle;

use crate::connection::ConnectionInfo;

/// Memory reserved for one message in the node's outbound budget. Dropping the permit releases it.
#[derive(Debug)]
pub struct OutboundPermit {
    _bytes: BytesPermit,
    /// Task that disconnects the client at the deadline.
    watchdog: Option<AbortHandle>,
}

impl OutboundPermit {
    /// Reserves memory for a message. Also starts its send deadline, unless `connection` is `None`. The caller must then
    /// enforce the deadline itself: see [`send_deadline`].
    ///
    /// # Errors
    /// Returns an error if the budget still has no room for the message after [`limits::SEND_DEADLINE_MS`].
    pub async fn acquire(
        budget: &ByteBudget,
        bytes: usize,
        connection: Option<&ConnectionInfo>,
    ) -> Result<Self, BudgetExhausted> {
        let wait = Duration::from_millis(limits::SEND_DEADLINE_MS);
        let permit = match budget.try_acquire(bytes) {
            Some(permit) => permit,
            None => tokio::time::timeout(wait, budget.acquire(bytes))
                .await
                .map_err(|_| BudgetExhausted { bytes })?,
        };
        let watchdog = connection.cloned().map(|connection| {
            let deadline = send_deadline(bytes);
            let watchdog = tokio::spawn(async move {
                tokio::time::sleep(deadline).await;
                connection.disconnect_slow_client(deadline, Some(bytes));
            });
            watchdog.abort_handle()
        });
        Ok(Self { _bytes: permit, watchdog })
    }
}

impl Drop for OutboundPermit {
    fn drop(&mut self) {
        if let Some(watchdog) = &self.watchdog {
            watchdog.abort();
        }
    }
}

/// Error returned if no memory becomes available for a message in time. This happens when responses to slow
/// clients use up the outbound budget.
#[derive(Debug, Clone, Copy)]
pub struct BudgetExhausted {
    /// Size of the message in bytes.
    pub bytes: usize,
}

/// Returns the time limit for a client to receive a message of this size: [`limits::SEND_DEADLINE_MS`], plus
/// extra time for large messages.
pub fn send_deadline(bytes: usize) -> Duration {
    let seconds = u64::try_from(bytes / limits::SEND_BYTES_PER_SECOND_MIN).unwrap_or(u64::MAX);
    Duration::from_millis(limits::SEND_DEADLINE_MS).saturating_add(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_that_finds_no_bytes_fails_after_the_send_deadline() {
        let budget = ByteBudget::new(100);
        let _held = OutboundPermit::acquire(&budget, 100, None).await.expect("free");
        let refused = OutboundPermit::acquire(&budget, 1, None).await;
        assert_eq!(refused.expect_err("all is held").bytes, 1);
    }
}
