//! Ports and connections in memory, for nodes in simulated time. They never delay a byte, and lose none unless a test cuts
//! their link.

use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};

use highwater_peer::{Dialer, PeerStream};
use highwater_server::Listener;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{DuplexStream, copy_bidirectional};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

/// Capacity of a connection in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// The ports of all nodes by their addresses, as one machine sees them.
#[derive(Clone, Default)]
pub(super) struct MemoryNetwork {
    ports: Arc<Mutex<BTreeMap<String, Port>>>,
    /// By the two machines, the lower address first. Cancelled while the link is cut.
    links: Arc<Mutex<BTreeMap<[IpAddr; 2], CancellationToken>>>,
    /// `None` if no link of this machine can be cut.
    machine: Option<IpAddr>,
}

impl MemoryNetwork {
    pub(super) fn seen_from(&self, machine: IpAddr) -> Self {
        Self { machine: Some(machine), ..self.clone() }
    }

    /// Opens a port, which refuses connections once its listener is dropped.
    pub(super) fn listen(&self, address: SocketAddr) -> (Port, Listener) {
        let (sender, arrivals) = mpsc::unbounded_channel();
        self.ports.lock().insert(address.to_string(), Port(sender.clone()));
        (Port(sender), Listener::new(address, UnboundedReceiverStream::new(arrivals).map(Ok)))
    }

    /// Closes the connections between two machines, and refuses new ones until [`Self::heal`].
    pub(super) fn cut(&self, machines: [IpAddr; 2]) {
        self.link(machines).cancel();
    }

    pub(super) fn heal(&self) {
        self.links.lock().retain(|_, link| !link.is_cancelled());
    }

    fn link(&self, mut machines: [IpAddr; 2]) -> CancellationToken {
        machines.sort();
        self.links.lock().entry(machines).or_default().clone()
    }

    fn dial(&self, address: &str) -> io::Result<DuplexStream> {
        let port = self.ports.lock().get(address).ok_or(io::ErrorKind::ConnectionRefused)?.clone();
        let Some(machine) = self.machine else { return port.connect() };
        let link = self.link([machine, address.parse::<SocketAddr>().expect("a listener has it").ip()]);
        if link.is_cancelled() {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        let (mut far, (near, mut relayed)) = (port.connect()?, tokio::io::duplex(PIPE_BYTES));
        let relay = async move { copy_bidirectional(&mut relayed, &mut far).await };
        tokio::spawn(link.run_until_cancelled_owned(relay));
        Ok(near)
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
