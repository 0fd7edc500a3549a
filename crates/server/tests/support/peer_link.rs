//! Lets a test cut or slow down the connections between a node and its peers. Clients can still reach the node.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use highwater_peer::{Dialer, PeerStream, accepted};
use highwater_server::{Listener, NodeConfig, NodeEnvironment};
use highwater_types::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, duplex, split};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::amqp_client::with_amqp;
use super::{TestNode, until_healthy, with_kafka};

/// Capacity of a connection in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// All connections between a node and its peers.
#[derive(Clone, Default)]
pub(crate) struct PeerLink {
    cut: CancellationToken,
    slow: CancellationToken,
}

impl PeerLink {
    /// Cuts all connections, in both directions.
    pub(crate) fn cut(&self) {
        self.cut.cancel();
    }

    /// Limits what the node sends on each connection to 80 KiB a second. That is plenty for pings.
    pub(crate) fn slow_down(&self) {
        self.slow.cancel();
    }

    /// Returns the node's environment, changed so that all connections to its peers go through this link.
    pub(crate) async fn carry_all(self, parts: NodeEnvironment) -> NodeEnvironment {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let link = self.clone();
        let incoming = accepted(listener).map(move |stream| stream.map(|stream| link.carry(stream)));
        NodeEnvironment { peer: Listener::new(address, incoming), dialer: Arc::new(Dialled(self)), ..parts }
    }

    fn carry(&self, mut stream: TcpStream) -> DuplexStream {
        let (near, far) = duplex(PIPE_BYTES);
        let slow = self.slow.clone();
        tokio::spawn(self.cut.clone().run_until_cancelled_owned(async move {
            let ((from_node, to_node), (from_peer, to_peer)) = (split(far), stream.split());
            tokio::try_join!(copy(from_node, to_peer, slow), copy(from_peer, to_node, CancellationToken::new()))
        }));
        near
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    slow: CancellationToken,
) -> io::Result<()> {
    let mut buffer = vec![0; 8 << 10];
    while let bytes @ 1.. = from.read(&mut buffer).await? {
        to.write_all(&buffer[..bytes]).await?;
        if slow.is_cancelled() && bytes == buffer.len() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    to.shutdown().await
}

/// Connects the node to its peers through the link.
struct Dialled(PeerLink);

#[tonic::async_trait]
impl Dialer for Dialled {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(self.0.carry(stream)))
    }
}

/// Starts three nodes. Returns them together with their peer connections, which the test can cut. On return, any
/// one of them may fail.
pub(crate) async fn three_linked_nodes() -> (Vec<TestNode>, Vec<PeerLink>) {
    let links: Vec<PeerLink> = (0..3).map(|_| PeerLink::default()).collect();
    let mut nodes: Vec<TestNode> = Vec::new();
    for (id, link) in (1..).zip(&links) {
        let seeds = nodes.first().map(|first| first.node.grpc_address().to_string()).into_iter().collect();
        let change = |config| NodeConfig { node: NodeId(id), seeds, ..with_amqp(with_kafka(config)) };
        nodes.push(TestNode::start_on(change, async |parts| link.clone().carry_all(parts).await).await);
    }
    until_healthy(&nodes[0], 3).await;
    (nodes, links)
}
