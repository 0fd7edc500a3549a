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

/// Checks all partitions whenever the status of a Raft group changes. Wakes the long polls of each partition
/// that might no longer receive new records on this node.
pub(super) async fn wake_readers(replicas: Arc<LocalReplicas>) {
    let mut changes = replicas.host().changes();
    loop {
        changes.borrow_and_update();
        let began = Instant::now();
        replicas.wake_waiters_unless_leading();
        let took = began.elapsed();
        if changes.changed().await.is_err() {
            return;
        }
        sleep((took * PAUSE_FACTOR).clamp(SETTLE, PAUSE_MAX)).await;
    }
}
