//! Watches this node's machine: measures how long tasks wait for a worker, logs when a fault begins and ends, and saves how
//! far the other nodes' journals have come.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::disk::blocking;
use tokio::time::{Instant, sleep, sleep_until};

use crate::NodeFault;
use crate::replicas::LocalReplicas;

/// Any longer stall of the workers is measured. Each look costs an idle node a wake-up.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// If this node is killed, it forgets what it has heard for up to this long.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn watch_machine(replicas: Arc<LocalReplicas>) {
    // A save may hang with the disk, which must still be logged.
    tokio::join!(log_faults(&replicas), save_peer_journals(&replicas));
}

async fn log_faults(replicas: &LocalReplicas) {
    let mut before: Vec<NodeFault> = Vec::new();
    loop {
        let due = Instant::now() + LOOK_INTERVAL;
        sleep_until(due).await;
        replicas.worker_delay_us.record_time(due.elapsed());
        let now = NodeFault::all(replicas.node(), replicas.host().faults());
        let lacks =
            |faults: &[NodeFault], fault: &NodeFault| faults.iter().all(|other| other.kind != fault.kind);
        for fault in now.iter().filter(|fault| lacks(&before, fault)) {
            tracing::warn!(kind = fault.kind, "{}; {}", fault.message, fault.next);
        }
        for fault in before.iter().filter(|fault| lacks(&now, fault)) {
            tracing::info!(kind = fault.kind, "the fault is over");
        }
        before = now;
    }
}

async fn save_peer_journals(replicas: &LocalReplicas) {
    let store = replicas.host().store();
    loop {
        sleep(SAVE_INTERVAL).await;
        if store.peer_journals().is_changed() {
            let saved = Arc::clone(store);
            if let Err(error) =
                blocking(&**store.disk(), move || saved.peer_journals().save(&**saved.disk())).await
            {
                tracing::debug!(%error, "the progress of the other nodes was not saved");
            }
        }
    }
}
