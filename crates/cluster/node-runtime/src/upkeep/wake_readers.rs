//! Wakes long polls on a leader that has lost its quorum. If another replica already leads the partition, this
//! node never receives any new records. The woken readers retry and get an error that redirects them to the new
//! leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{PAUSE_FACTOR, SETTLE};
use crate::replicas::LocalReplicas;

/// Maximum pause after a check, and therefore the maximum additional delay for a reader.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Checks a topic whenever the status of one of its Raft groups changes. Wakes the long polls of each partition
/// that might no longer receive new records on this node.
pub(super) async fn wake_readers(replicas: Arc<LocalReplicas>) {
    let mut changes = replicas.host().changes();
    let mut seen = None;
    loop {
        let scope = changes.borrow_and_update().since(&mut seen);
        let began = Instant::now();
        replicas.wake_waiters_unless_leading(&scope);
        let took = began.elapsed();
        if changes.changed().await.is_err() {
            return;
        }
        sleep((took * PAUSE_FACTOR).clamp(SETTLE, PAUSE_MAX)).await;
    }
}
