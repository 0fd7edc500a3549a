//! Runs fake nodes on the test's own runtime, with connections in memory, so that a test can pause time.

use std::future::{Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use highwater_client::Dial;
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Endpoint;
use tower_service::Service;

use super::{FakeNode, Host, Running};

/// Capacity of a connection in each direction.
const PIPE_BYTES: usize = 64 << 10;

impl FakeNode {
    /// Like [`Self::start`], without threads or sockets. The node's address only serves as its name.
    pub(crate) fn start_in_memory(&self) -> Running {
        let address = SocketAddr::from(([127, 0, 0, 1], u16::try_from(self.id).expect("a small id")));
        let (port, mut arrivals) = mpsc::unbounded_channel::<DuplexStream>();
        self.state().addresses.insert(self.id, address.to_string());
        self.state().ports.insert(address.to_string(), port);
        let (accepted, incoming) = mpsc::unbounded_channel::<io::Result<DuplexStream>>();
        let serving = self.router().serve_with_incoming(UnboundedReceiverStream::new(incoming));
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().tick());
        tasks.spawn(async move { serving.await.expect("the fake node serves") });
        // The server's connections outlive its task. They go through this one, so that they break with it.
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Some(mut from_client) = arrivals.recv().await {
                let (mut to_server, of_server) = duplex(PIPE_BYTES);
                accepted.send(Ok(of_server)).expect("the fake node serves");
                connections.spawn(async move { copy_bidirectional(&mut from_client, &mut to_server).await });
            }
        });
        Running { address, host: Host::Memory { dial: self.dial_in_memory(), _tasks: tasks } }
    }

    /// Returns what connects a client to those nodes of this cluster that run in memory.
    pub(crate) fn dial_in_memory(&self) -> Dial {
        let connector = Connector(self.clone());
        Arc::new(move |endpoint: Endpoint| endpoint.connect_with_connector_lazy(connector.clone()))
    }
}

#[derive(Clone)]
struct Connector(FakeNode);

impl Connector {
    fn connect(&self, uri: &Uri) -> io::Result<DuplexStream> {
        let (near, far) = duplex(PIPE_BYTES);
        let state = self.0.state();
        let port = uri.authority().and_then(|address| state.ports.get(address.as_str()));
        port.and_then(|port| port.send(far).ok()).ok_or(io::ErrorKind::ConnectionRefused)?;
        Ok(near)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<DuplexStream>;
    type Error = io::Error;
    type Future = Ready<io::Result<TokioIo<DuplexStream>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        ready(self.connect(&uri).map(TokioIo::new))
    }
}
