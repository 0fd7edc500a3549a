//! Decides when to disconnect a client that reads its responses too slowly.
//!
//! A message with records counts toward the node's outbound budget until it is sent. A client that does not receive
//! the message before its deadline is disconnected. While the budget is exhausted, a second without progress is enough.
//!
//! A gRPC client may work for minutes on earlier messages of a stream, and pings show whether it is alive. Its deadline
//! therefore applies only while the budget is exhausted.

use std::time::Duration;

use highwater_gateway::{OutboundBudget, OutboundBytes};
use highwater_types::limits;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::connection::ConnectionInfo;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Checks are counted instead of time, so that a pause of this process is not blamed on its clients.
const IDLE_CHECKS_MAX: u32 = 4;
/// Less is no progress: the library of a frozen application may still answer pings and send heartbeats.
const PROGRESS_BYTES_MIN: usize = 32 << 10;

/// Memory of one message in the node's outbound budget. Dropping the permit releases it.
#[derive(Debug)]
pub struct OutboundPermit {
    _bytes: OutboundBytes,
    /// Task that disconnects a slow client.
    watchdog: Option<AbortHandle>,
}

impl OutboundPermit {
    /// Counts a message, and watches the connection, if there is one, with [`disconnect_when_slow`].
    pub fn new(budget: &OutboundBudget, bytes: usize, connection: Option<&ConnectionInfo>) -> Self {
        let counted = budget.count(bytes);
        let watchdog = connection.cloned().map(|connection| {
            let budget = budget.clone();
            tokio::spawn(async move { disconnect_when_slow(&budget, bytes, &connection).await }).abort_handle()
        });
        Self { _bytes: counted, watchdog }
    }
}

impl Drop for OutboundPermit {
    fn drop(&mut self) {
        if let Some(watchdog) = &self.watchdog {
            watchdog.abort();
        }
    }
}

/// Disconnects the client once it has held a message of this size for too long. Drop the future when the message is
/// sent.
pub async fn disconnect_when_slow(budget: &OutboundBudget, bytes: usize, connection: &ConnectionInfo) {
    let (began, deadline) = (Instant::now(), send_deadline(bytes));
    let (mut sent, mut idle_checks) = (connection.sent_bytes(), 0_u32);
    while connection.is_pinged || began.elapsed() < deadline {
        sleep(CHECK_INTERVAL).await;
        idle_checks = idle_checks.saturating_add(1);
        if connection.sent_bytes().wrapping_sub(sent) >= PROGRESS_BYTES_MIN {
            (sent, idle_checks) = (connection.sent_bytes(), 0);
        }
        if (idle_checks >= IDLE_CHECKS_MAX || began.elapsed() >= deadline) && budget.is_exhausted() {
            budget.shortage().note();
            break;
        }
    }
    if !connection.is_closed() {
        connection.disconnect_slow_client(began.elapsed(), Some(bytes));
    }
}

/// Returns the time limit for a client to receive a message of this size: [`limits::SEND_DEADLINE_MS`], plus
/// extra time for large messages.
fn send_deadline(bytes: usize) -> Duration {
    let seconds = u64::try_from(bytes / limits::SEND_BYTES_PER_SECOND_MIN).unwrap_or(u64::MAX);
    Duration::from_millis(limits::SEND_DEADLINE_MS).saturating_add(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncWriteExt as _, duplex};
    use tokio::sync::Semaphore;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::connection::Connection;

    #[tokio::test(start_paused = true)]
    async fn a_client_is_evicted_only_if_it_is_frozen_and_the_budget_is_exhausted() {
        for (is_frozen, held_bytes, is_evicted) in [(true, 100, true), (true, 99, false), (false, 100, false)] {
            let (budget, (near, _far)) = (OutboundBudget::new(100), duplex(1 << 20));
            let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a free slot");
            let mut connection = Connection::new(near, slot, CancellationToken::new());
            let _permit = OutboundPermit::new(&budget, held_bytes, Some(&connection.info()));
            for _ in 0..5 {
                sleep(2 * CHECK_INTERVAL).await;
                if !is_frozen {
                    connection.write_all(&[0; PROGRESS_BYTES_MIN]).await.expect("connected");
                }
            }
            assert_eq!(connection.info().is_closed(), is_evicted);
            assert_eq!(budget.shortage().is_recent(), is_evicted);
        }
    }
}
