//! Ports and connections in memory, for nodes in simulated time. They never delay or lose a byte.

use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use highwater_peer::{Dialer, PeerStream};
use highwater_server::Listener;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tower_service::Service;

/// Capacity of a connection in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// The ports of all nodes, by their addresses.
#[derive(Clone, Default)]
pub(super) struct MemoryNetwork(Arc<Mutex<BTreeMap<String, Port>>>);

impl MemoryNetwork {
    /// Opens a port, which refuses connections once its listener is dropped.
    pub(super) fn listen(&self, address: SocketAddr) -> (Port, Listener) {
        let (sender, arrivals) = mpsc::unbounded_channel();
        self.0.lock().insert(address.to_string(), Port(sender.clone()));
        (Port(sender), Listener::new(address, UnboundedReceiverStream::new(arrivals).map(Ok)))
    }

    fn dial(&self, address: &str) -> io::Result<DuplexStream> {
        self.0.lock().get(address).ok_or(io::ErrorKind::ConnectionRefused)?.connect()
    }
}

#[tonic::async_trait]
impl Dialer for MemoryNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>> {
        Ok(Box::new(self.dial(address)?))
    }
}

impl Service<Uri> for MemoryNetwork {
    type Response = TokioIo<DuplexStream>;
    type Error = io::Error;
    type Future = Ready<io::Result<TokioIo<DuplexStream>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        ready(self.dial(uri.authority().expect("an address").as_str()).map(TokioIo::new))
    }
}

/// An in-memory port. Its listener accepts the connections that clients open to it.
#[derive(Clone)]
pub(super) struct Port(pub(super) mpsc::UnboundedSender<DuplexStream>);

impl Port {
    pub(super) fn connect(&self) -> io::Result<DuplexStream> {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        self.0.send(far).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(near)
    }
}

impl Service<Uri> for Port {
    type Response = TokioIo<DuplexStream>;
    type Error = io::Error;
    type Future = Ready<io::Result<TokioIo<DuplexStream>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        ready(self.connect().map(TokioIo::new))
    }
}
