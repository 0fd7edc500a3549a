//! Serves the connections that carry log entries on the runtime of the Raft groups.
//!
//! A node accepts connections from peers on a thread of its own, so that it answers pings on time. If this thread
//! also received the appends, it would have to wake the Raft group's thread for each of them, and that thread would
//! have to wake it again for the reply.

use std::sync::Arc;
use std::{io, panic};

use tokio::runtime;
use tokio_util::task::AbortOnDropHandle;

use super::connection::Connection;
use crate::dialer::PeerStream;

/// The runtime of the Raft groups, if it is not the one that accepts connections.
pub struct AppendRuntime<IO> {
    /// The runtime.
    pub handle: runtime::Handle,
    /// Registers a connection's socket with the current runtime.
    pub adopt: fn(&mut IO) -> io::Result<()>,
}

impl<IO: PeerStream> AppendRuntime<IO> {
    /// Serves the connection on this runtime until it ends. If the future is dropped, the connection is closed.
    pub(super) async fn serve(&self, mut connection: Connection<IO>) {
        let (adopt, server) = (self.adopt, Arc::clone(&connection.server));
        let serving = async move {
            match adopt(&mut connection.io) {
                Ok(()) => connection.serve().await,
                Err(error) => tracing::warn!(%error, "a peer's connection was closed"),
            }
        };
        let task = self.handle.spawn(server.on_append_runtime.track_future(serving));
        if let Err(ended) = AbortOnDropHandle::new(task).await
            && ended.is_panic()
        {
            panic::resume_unwind(ended.into_panic());
        }
    }
}
