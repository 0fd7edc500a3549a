//! Watches a node's listeners, disk and membership, and reports the failures that end the node.

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_listener::open_connections::OpenConnections;
use highwater_storage::directory;
use highwater_storage::disk::{Disk, blocking};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::blocked_ports;
use crate::error::NodeFailure;

/// Waits for the first failure of the node.
pub(super) async fn first_failure(mut failure: watch::Receiver<Option<NodeFailure>>) -> NodeFailure {
    let failed = failure.wait_for(Option::is_some).await.map(|failure| failure.clone());
    match failed {
        Ok(Some(failure)) => failure,
        Ok(None) | Err(_) => std::future::pending().await,
    }
}

/// Starts the tasks that watch the running node for failures.
pub(super) fn watch_node(
    broker: &Arc<Broker>,
    disk: &Arc<dyn Disk>,
    connections: OpenConnections,
    report: &watch::Sender<Option<NodeFailure>>,
    stopping: &CancellationToken,
) {
    tokio::spawn(watch_membership(Arc::clone(broker), report.clone(), stopping.clone()));
    tokio::spawn(watch_disk(Arc::clone(broker), Arc::clone(disk), report.clone(), stopping.clone()));
    // The addresses of a simulation do not exist on the real network.
    if !disk.is_simulated() {
        let ports = blocked_ports::watch(Arc::clone(broker), connections);
        tokio::spawn(stopping.clone().run_until_cancelled_owned(ports));
    }
}

/// Runs a listener. Reports a failure if the listener stops before the node is shut down.
pub(super) async fn watch_listener(
    listener: &'static str,
    serving: impl Future<Output = Result<(), String>>,
    report: watch::Sender<Option<NodeFailure>>,
    stopping: CancellationToken,
) {
    let served = serving.await;
    if !stopping.is_cancelled() {
        let reason = served.err().unwrap_or_else(|| "it ended without being told to".to_owned());
        tracing::error!(listener, reason, "a listener failed");
        report.send_replace(Some(NodeFailure::Listener { listener, reason }));
    }
}

/// Reports a failure once the node detects that the cluster no longer accepts it.
async fn watch_membership(
    broker: Arc<Broker>,
    report: watch::Sender<Option<NodeFailure>>,
    stopping: CancellationToken,
) {
    tokio::select! {
        reason = broker.cluster().removed() => {
            report.send_replace(Some(NodeFailure::ShutOut { reason }));
        }
        () = stopping.cancelled() => {}
    }
}

/// Waits until the disk fails during a checkpoint or in a Raft group. Then ensures that the next start does not
/// trust the page cache (R20), and reports the failure.
async fn watch_disk(
    broker: Arc<Broker>,
    disk: Arc<dyn Disk>,
    report: watch::Sender<Option<NodeFailure>>,
    stopping: CancellationToken,
) {
    tokio::select! {
        reason = broker.disk_failed() => {
            let failed = Arc::clone(&disk);
            blocking(&*disk, move || directory::revoke_boot_record(&*failed)).await;
            report.send_replace(Some(NodeFailure::Disk { reason }));
        }
        () = stopping.cancelled() => {}
    }
}
