//! Watches this node's machine: measures how long tasks wait for a worker, logs when a fault begins and ends, and saves
//! what the other nodes have said about their journals and the time.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::directory::last_time;
use highwater_storage::disk::blocking;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::node_fault::NodeFault;
use crate::replicas::LocalReplicas;

/// Any longer stall of the workers is measured. Each look costs an idle node a wake-up.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// If this node is killed, it forgets what it has heard for up to this long.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);

/// Nothing expires within this time that would not expire soon anyway.
const TIME_SAVE_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn watch_machine(replicas: Arc<LocalReplicas>, stopping: CancellationToken) {
    // A save may hang with the disk, which must still be logged.
    tokio::join!(
        stopping.run_until_cancelled(log_faults(&replicas)),
        save_what_peers_said(&replicas, &stopping)
    );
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

async fn save_what_peers_said(replicas: &LocalReplicas, stopping: &CancellationToken) {
    let (store, mut time_due) = (replicas.host().store(), Instant::now());
    while !stopping.is_cancelled() {
        stopping.run_until_cancelled(sleep(SAVE_INTERVAL)).await;
        let time = replicas.host().last_time().filter(|_| Instant::now() >= time_due);
        if time.is_some() {
            time_due = Instant::now() + TIME_SAVE_INTERVAL;
        } else if !store.peer_journals().is_changed() {
            continue;
        }
        let saved = Arc::clone(store);
        let save = move || {
            saved.peer_journals().save(&**saved.disk())?;
            time.map_or(Ok(()), |time| last_time::save(&**saved.disk(), time))
        };
        if let Err(error) = blocking(&**store.disk(), save).await {
            tracing::debug!(%error, "what the other nodes have said was not saved");
        }
    }
}
