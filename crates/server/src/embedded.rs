//! A node embedded in another program. It opens no ports. Clients in the same process connect through
//! in-memory pipes.
//!
//! An embedded node runs the same gRPC server as a standalone node, so clients notice no difference.

use std::future::{Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll};

use highwater_gateway::dial::Dial;
use highwater_peer::{Dialer, PeerStream};
use highwater_storage::disk::SimDisk;
use highwater_system::MachineClock;
use highwater_types::{Random as _, SystemRandom};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tower_service::Service;

use crate::config::NodeConfig;
use crate::error::{NodeFailure, ShutdownError, StartError};
use crate::listener::Listener;
use crate::node::{Node, NodeData, NodeEnvironment};

/// Address reported by the node. Never resolved.
const ADDRESS: &str = "embedded:7400";
/// Capacity of an in-memory connection in each direction: one HTTP/2 frame ([`limits::HTTP2_FRAME_BYTES`]).
const PIPE_BYTES: usize = 256 << 10;
/// Maximum number of connections waiting to be accepted.
const PENDING_CONNECTIONS_MAX: usize = 64;

/// A complete node inside this process. It opens no ports. Use it in tests, and in programs that need a log but
/// no separate service.
///
/// The node forms a cluster of its own. Unless it runs in memory, acknowledged records are on disk, as in any
/// cluster. To connect a client, pass it [`EmbeddedNode::dial`]:
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use highwater_client::Client;
/// use highwater_server::EmbeddedNode;
///
/// let node = EmbeddedNode::in_memory().await?;
/// let client = Client::in_process(node.dial())?;
/// assert!(client.admin().list_topics("", false).await?.is_empty());
/// node.shutdown().await?;
/// # Ok(())
/// # }
/// ```
///
/// Dropping the node starts a shutdown in the background. If the process exits before the shutdown completes,
/// the next start runs a recovery, as after a crash. No acknowledged record is lost.
pub struct EmbeddedNode {
    /// `None` after the shutdown.
    node: Option<Node>,
    dial: Dial,
    runtime: Handle,
}

impl EmbeddedNode {
    /// Starts a node with the given data directory on the caller's Tokio runtime. Creates the directory if
    /// necessary, and locks it against other processes. On return, the node is serving requests.
    ///
    /// If the directory belongs to a node of a larger cluster, writes fail, because the other nodes do not
    /// respond.
    ///
    /// Not cancel-safe: if the future is dropped, the directory might stay locked until the runtime shuts down.
    ///
    /// # Errors
    /// Returns an error if the node cannot start.
    pub async fn start(data: impl Into<PathBuf>) -> Result<Self, StartError> {
        Self::start_with(NodeConfig::local(data.into()), NodeData::Directory).await
    }

    /// Starts a node that keeps its data in memory and touches no files. The data is lost when the node
    /// stops. Use it in tests and for small amounts of temporary data.
    ///
    /// # Errors
    /// Returns an error under the same conditions as [`EmbeddedNode::start`].
    pub async fn in_memory() -> Result<Self, StartError> {
        let disk = SimDisk::new(SystemRandom.next_u64());
        Self::start_with(NodeConfig::local(PathBuf::from("memory")), NodeData::Disk(Arc::new(disk))).await
    }

    /// Starts a node with the given configuration. Ignores all settings for listeners and for communication
    /// with other nodes.
    ///
    /// # Errors
    /// Returns an error under the same conditions as [`EmbeddedNode::start`].
    pub async fn start_with(config: NodeConfig, data: NodeData) -> Result<Self, StartError> {
        let config = NodeConfig {
            advertised_grpc: Some(ADDRESS.to_owned()),
            advertised_peer: None,
            seeds: Vec::new(),
            first_voters: Vec::new(),
            awaits_init: false,
            ..config
        };
        let (connector, arrivals) = mpsc::channel(PENDING_CONNECTIONS_MAX);
        let connector = InMemoryConnector(connector);
        let dial: Dial = Arc::new(move |endpoint| endpoint.connect_with_connector_lazy(connector.clone()));
        let parts = NodeEnvironment {
            clock: Arc::new(MachineClock::default()),
            random: Arc::new(SystemRandom),
            data,
            grpc: Listener::new(config.grpc, ReceiverStream::new(arrivals).map(Ok)),
            http: closed_listener(config.http),
            peer: closed_listener(config.peer),
            kafka: None,
            amqp: None,
            tls: None,
            dialer: Arc::new(NoPeers),
            dial: Arc::clone(&dial),
            own_thread: false,
        };
        let node = Node::start_with(config, parts).await?;
        Ok(Self { node: Some(node), dial, runtime: Handle::current() })
    }

    /// Returns a function that connects clients to this node while the node is running. Pass the function to
    /// a client as `dial`. The address requested by the client is ignored.
    pub fn dial(&self) -> Dial {
        Arc::clone(&self.dial)
    }

    /// Waits until the node fails, for example because of a disk error, and returns the reason. No acknowledged
    /// record is lost. After a disk error, the node can be restarted only in a new process. Cancel-safe.
    pub async fn failed(&self) -> NodeFailure {
        match &self.node {
            Some(node) => node.failed().await,
            None => std::future::pending().await,
        }
    }

    /// Shuts down the node: finishes requests in progress and unlocks the data directory. If the future is
    /// dropped, the shutdown might be incomplete, and the next start runs a recovery.
    ///
    /// # Errors
    /// Returns an error if the shutdown was not clean. Even then, no acknowledged record is lost.
    pub async fn shutdown(mut self) -> Result<(), ShutdownError> {
        match self.node.take() {
            Some(node) => node.shutdown().await,
            None => Ok(()),
        }
    }
}

impl Drop for EmbeddedNode {
    fn drop(&mut self) {
        if let Some(node) = self.node.take() {
            self.runtime.spawn(async move {
                if let Err(error) = node.shutdown().await {
                    tracing::warn!(%error, "an embedded node did not shut down cleanly");
                }
            });
        }
    }
}

impl std::fmt::Debug for EmbeddedNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EmbeddedNode")
            .field("data", &self.node.as_ref().map(Node::data))
            .finish_non_exhaustive()
    }
}

/// Connects clients in this process to the node's gRPC listener through in-memory pipes.
#[derive(Clone)]
struct InMemoryConnector(mpsc::Sender<DuplexStream>);

impl Service<Uri> for InMemoryConnector {
    type Response = TokioIo<DuplexStream>;
    type Error = io::Error;
    type Future = Ready<io::Result<TokioIo<DuplexStream>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let arrived = self.0.try_send(far).map_err(|refused| {
            let why = match refused {
                mpsc::error::TrySendError::Full(_) => {
                    "too many connections to the embedded node are waiting \
                                                       to be accepted"
                }
                mpsc::error::TrySendError::Closed(_) => "the embedded node has ended",
            };
            io::Error::new(io::ErrorKind::ConnectionRefused, why)
        });
        ready(arrived.map(|()| TokioIo::new(near)))
    }
}

/// Creates a listener that never receives a connection.
fn closed_listener(address: SocketAddr) -> Listener {
    Listener::new(address, tokio_stream::pending::<io::Result<DuplexStream>>())
}

/// A network without other nodes.
struct NoPeers;

#[tonic::async_trait]
impl Dialer for NoPeers {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>> {
        let why = format!("an embedded node has no other nodes, so it cannot connect to {address}");
        Err(io::Error::new(io::ErrorKind::ConnectionRefused, why))
    }
}
