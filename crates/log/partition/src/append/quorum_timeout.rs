//! Limits how long the appender waits for the outcome of its proposals after this node has lost its quorum.
//!
//! A leader that has lost its quorum keeps its proposals pending until it learns of a new leader. If the node
//! is cut off from the network, it might learn of the new leader only after the connection has been restored.
//! The appender therefore gives up earlier and reports "outcome unknown" to its callers, so that they can
//! continue with the new leader.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::error::PartitionError;
use crate::partition::Inner;
use crate::replica::Replica;

/// How often to check whether this node can still serve. Checks run only while proposals are outstanding.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum time that this node may be unable to serve before the appender abandons its proposals. This is
/// enough time to recover from a failed leadership transfer or to be reelected.
const UNSERVED_MAX: Duration = Duration::from_secs(1);

/// Tracks how long this node has been unable to serve the partition.
pub(super) struct QuorumTimeout {
    check_at: Instant,
    unserved_since: Option<Instant>,
}

impl QuorumTimeout {
    /// Creates a timeout. Assumes that this node is currently serving.
    pub(super) fn new() -> Self {
        Self { check_at: Instant::now() + CHECK_INTERVAL, unserved_since: None }
    }

    /// Waits until the next check is due. Cancel-safe.
    pub(super) async fn wait_for_check(&self) {
        sleep_until(self.check_at).await;
    }

    /// Processes the result of a check. If this node has been unable to serve for too long, returns the error
    /// that the check returned.
    pub(super) fn check<T>(&mut self, serving: Result<T, PartitionError>) -> Option<PartitionError> {
        let now = Instant::now();
        self.check_at = now + CHECK_INTERVAL;
        let Err(error) = serving else {
            self.unserved_since = None;
            return None;
        };
        let since = *self.unserved_since.get_or_insert(now);
        (now - since >= UNSERVED_MAX).then_some(error)
    }
}

impl<R: Replica> Inner<R> {
    /// Waits for `work`, unless this node is unable to serve for too long. If its disk hangs, another node takes over,
    /// and the producers must hear of that.
    pub(super) async fn while_serving<T>(&self, work: impl Future<Output = T>) -> Result<T, PartitionError> {
        let (mut work, mut timeout) = (pin!(work), QuorumTimeout::new());
        loop {
            tokio::select! {
                biased;
                outcome = &mut work => return Ok(outcome),
                () = timeout.wait_for_check() => timeout.check(self.serving_status()).map_or(Ok(()), Err)?,
            }
        }
    }
}
