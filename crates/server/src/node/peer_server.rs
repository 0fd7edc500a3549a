//! Serves requests from other nodes and sends heartbeats to them.

use std::sync::Arc;
use std::{io, thread};

use futures_util::stream::BoxStream;
use highwater_consensus::RaftHost;
use highwater_listener::connection::ClientStream as _;
use highwater_peer::{Admission, AppendRuntime, PeerIdentity, PeerLimits, PeerOptions, serve};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::listener::peer_port::NodeStream;

/// A running server. Dropping it stops the server without waiting for it to finish.
pub(super) struct PeerServer {
    stop: DropGuard,
    /// Completes when the server has stopped.
    ended: oneshot::Receiver<()>,
}

impl PeerServer {
    /// Starts the server. If `own_thread` is set, the server runs on a separate thread, so that it sends
    /// heartbeats on time even when all other threads are busy. Otherwise, other nodes could mistake an
    /// overloaded node for a dead one. Log entries are received on the current runtime, on which the Raft groups
    /// run.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be created.
    pub(super) fn start(
        host: &Arc<RaftHost>,
        identity: PeerIdentity,
        admission: Arc<dyn Admission>,
        incoming: BoxStream<'static, io::Result<NodeStream>>,
        own_thread: bool,
    ) -> io::Result<Self> {
        let options = PeerOptions { identity, admission, limits: PeerLimits::default() };
        let (host, watching) = (Arc::clone(host), host.watch_nodes());
        let stopping = CancellationToken::new();
        let stop = stopping.clone().drop_guard();
        let (end, ended) = oneshot::channel();
        let appends = own_thread.then(|| AppendRuntime::<NodeStream> {
            handle: runtime::Handle::current(),
            adopt: |stream| stream.io.move_to_this_runtime(),
        });
        let work = async move {
            let serving = serve(incoming, host, options, appends, stopping.clone());
            tokio::select! {
                () = serving => {}
                () = async { watching.await; stopping.cancelled().await } => {}
            }
            // Ignore the error. It only means that nobody is waiting for the server to stop.
            let _ = end.send(());
        };
        if own_thread {
            // Do not use a blocking thread of the current runtime. If the node is never stopped, the shutdown
            // of the runtime would wait for that thread forever.
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            thread::Builder::new().name("peers".to_owned()).spawn(move || runtime.block_on(work))?;
        } else {
            tokio::spawn(work);
        }
        Ok(Self { stop, ended })
    }

    /// Stops the server. On return, no request is being handled.
    pub(super) async fn stop(self) {
        drop(self.stop);
        // Ignore an error: if the server has failed, the channel is closed, which ends the wait as well.
        let _ = self.ended.await;
    }
}
