//! Byte streams between nodes, and their implementation over TCP. Other implementations use TLS or a simulated
//! network.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{Stream, stream};
use highwater_types::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpListener, TcpStream};

/// Pause after a failed accept. An immediate retry would usually fail too, for example while too many files are
/// open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bidirectional byte stream between two nodes.
pub trait PeerStream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Returns the node that the peer's certificate identifies. Returns `None` if the peer is trusted without a
    /// certificate. The identity in the handshake is then not verified.
    fn certified_node(&self) -> Option<NodeId> {
        None
    }

    /// Returns true if the certificate identifies a node that is known not to belong to the cluster. The
    /// handshake then rejects the connection.
    fn is_outsider(&self) -> bool {
        false
    }
}

impl PeerStream for TcpStream {}

/// An in-memory connection.
impl PeerStream for DuplexStream {}

/// Opens streams to other nodes.
#[async_trait]
pub trait Dialer: Send + Sync + 'static {
    /// Opens a stream to the node listening at `address`. The caller drops the future after a timeout.
    ///
    /// # Errors
    /// Returns an error if the address is unreachable or no node is listening there.
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>>;
}

/// Connects over TCP. Addresses have the form `host:port`.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpDialer;

#[async_trait]
impl Dialer for TcpDialer {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

/// Returns an endless stream of connections accepted by a TCP listener.
pub fn accepted(listener: TcpListener) -> impl Stream<Item = io::Result<TcpStream>> + Send {
    stream::unfold(listener, |listener| async move {
        let accepted = match listener.accept().await {
            Ok((stream, _)) => stream.set_nodelay(true).map(|()| stream),
            Err(error) => {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                Err(error)
            }
        };
        Some((accepted, listener))
    })
}
