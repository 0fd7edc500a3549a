//! Accepts connections from peers and serves their requests.

mod append_queues;
mod append_runtime;
mod connection;
mod connection_registry;
mod inbound_requests;
mod refusal_log;
mod snapshot_assembly;

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use append_runtime::AppendRuntime;

use crate::dialer::PeerStream;
use crate::identity::PeerOptions;
use crate::request_handler::RequestHandler;
use connection_registry::ConnectionRegistry;
use refusal_log::RefusalLog;
use snapshot_assembly::SnapshotMemory;

/// State shared by all inbound connections.
struct Server {
    options: PeerOptions,
    handler: Arc<dyn RequestHandler>,
    connections: Arc<ConnectionRegistry>,
    refusals: RefusalLog,
    snapshots: SnapshotMemory,
    /// Tasks that serve connections on the [`AppendRuntime`].
    on_append_runtime: TaskTracker,
}

/// Serves inbound connections until `shutdown` is cancelled. On return, all connections are closed and no
/// request is being handled. If `incoming` ends earlier, the open connections are still served until `shutdown`
/// is cancelled.
///
/// Handles requests on the current runtime, except for appends and other large requests if there is an
/// [`AppendRuntime`].
pub async fn serve<IO: PeerStream>(
    incoming: impl Stream<Item = io::Result<IO>> + Send,
    handler: Arc<dyn RequestHandler>,
    options: PeerOptions,
    appends: Option<AppendRuntime<IO>>,
    shutdown: CancellationToken,
) {
    let limits = options.limits;
    let server = Arc::new(Server {
        options,
        handler,
        connections: Arc::default(),
        refusals: RefusalLog::default(),
        snapshots: SnapshotMemory::new(limits.snapshot_bytes),
        on_append_runtime: TaskTracker::new(),
    });
    let appends = appends.map(Arc::new);
    let slots = Arc::new(Semaphore::new(limits.connections));
    let mut connections = JoinSet::new();
    let mut incoming = std::pin::pin!(incoming.fuse());
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "the task of a peer's connection panicked");
                }
                continue;
            }
            Some(accepted) = incoming.next() => accepted,
            else => {
                shutdown.cancelled().await;
                break;
            }
        };
        match (accepted, Arc::clone(&slots).try_acquire_owned()) {
            (Ok(io), Ok(slot)) => {
                let (server, appends) = (Arc::clone(&server), appends.clone());
                connections.spawn(async move {
                    connection::run(server, io, appends).await;
                    drop(slot);
                });
            }
            // Drop the stream to close it immediately. The peer detects a closed connection faster than a
            // silent one.
            (Ok(_), Err(_)) => {
                tracing::warn!(
                    connections_max = limits.connections,
                    "a peer's connection was closed: there are too many"
                );
            }
            (Err(error), _) => tracing::warn!(%error, "cannot accept a peer's connection"),
        }
    }
    connections.shutdown().await;
    server.on_append_runtime.close();
    server.on_append_runtime.wait().await;
}
