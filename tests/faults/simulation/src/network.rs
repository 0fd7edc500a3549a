//! Connects nodes and clients over the simulated network, which is provided by turmoil.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use futures_util::{Stream, TryStreamExt as _, stream};
use highwater_peer::{CertifiedStream, Dialer, PeerStream};
use highwater_server::{ClientStream, Listener};
use highwater_tls::{Application, CertificateOwner, ClientTls, NodeTls};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint};
use tower_service::Service;
use turmoil::net::{TcpListener, TcpStream};

use crate::firewall::{Filter, Firewall};
use crate::kernel::{Kernel, Socket};
use crate::seeded_random::SeededRandom;

/// A kernel repeats an unanswered request for a connection after this time.
const SYN_INTERVAL: Duration = Duration::from_secs(1);

/// gRPC port on every machine.
pub(crate) const GRPC_PORT: u16 = 7400;
/// Kafka port on every machine.
pub(crate) const KAFKA_PORT: u16 = 9092;
/// Port for RabbitMQ's clients. Their TLS is like that of Kafka's.
pub(crate) const AMQP_PORT: u16 = 5672;
/// Peer port on every machine.
pub(crate) const PEER_PORT: u16 = 7401;

/// A simulated connection. Only the end that has dialed filters packets.
pub(crate) struct SimStream {
    socket: Either<TcpStream, DuplexStream>,
    peer: Option<SocketAddr>,
    filter: Filter,
}

impl From<TcpStream> for SimStream {
    fn from(stream: TcpStream) -> Self {
        Self { peer: stream.peer_addr().ok(), socket: Either::Left(stream), filter: Filter::default() }
    }
}

impl From<Socket> for SimStream {
    fn from((stream, peer): Socket) -> Self {
        Self { peer, socket: Either::Right(stream), filter: Filter::default() }
    }
}

impl ClientStream for SimStream {
    fn peer(&self) -> Option<SocketAddr> {
        self.peer
    }
}

impl AsyncRead for SimStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            let result = ready!(Pin::new(&mut self.socket).poll_read(context, buffer));
            let read = buffer.filled().len() - before;
            if !self.filter.drops(read) {
                return Poll::Ready(result);
            }
            buffer.set_filled(before);
            if read == 0 {
                // The end of the connection is lost too.
                return Poll::Pending;
            }
        }
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.filter.drops(bytes.len()) {
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

fn accepted(listener: TcpListener) -> impl Stream<Item = io::Result<SimStream>> + Send {
    stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await.map(|(stream, _)| stream.into());
        Some((accepted, listener))
    })
}

/// Certificate with which a node or client opens connections.
#[derive(Clone)]
pub(crate) enum Identity {
    /// The cluster does not use TLS.
    None,
    Node(NodeTls),
    Client(ClientTls),
}

/// Opens connections from one machine to others.
#[derive(Clone)]
pub(crate) struct SimNetwork {
    chance: Arc<SeededRandom>,
    identity: Identity,
    pub(crate) firewall: Arc<Firewall>,
    /// Set if the machine's process runs outside turmoil.
    pub(crate) kernel: Option<Arc<Kernel>>,
}

impl SimNetwork {
    /// Creates a network for one machine. `chance` decides whether a connection attempt over a cut link fails
    /// or hangs.
    pub(crate) fn new(chance: Arc<SeededRandom>, identity: Identity) -> Self {
        Self { chance, identity, firewall: Arc::default(), kernel: None }
    }

    /// Listens on a port of this machine.
    ///
    /// # Errors
    /// Returns an error if the port is already in use.
    pub(crate) async fn listen(&self, port: u16) -> io::Result<Listener> {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let Some(kernel) = &self.kernel else {
            return Ok(Listener::new(address, accepted(TcpListener::bind(("0.0.0.0", port)).await?)));
        };
        let mut sockets = kernel.listen(port);
        Ok(Listener::new(
            address,
            stream::poll_fn(move |context| sockets.poll_recv(context)).map_ok(SimStream::from),
        ))
    }

    /// Connects to `address`, given as `host:port`.
    ///
    /// # Errors
    /// Returns an error if the address is malformed or unreachable, or if the TLS handshake fails.
    pub(crate) async fn connect_to(
        &self,
        address: &str,
        application: Application,
    ) -> io::Result<Box<dyn PeerStream>> {
        let (host, port) = address.rsplit_once(':').ok_or_else(|| not_an_address(address))?;
        let port: u16 = port.parse().map_err(|_| not_an_address(address))?;
        let mut filter = Filter::new(Arc::clone(&self.firewall), host);
        // The handshake needs only small packets.
        if filter.drops(1) {
            return std::future::pending().await;
        }
        let mut is_silent = None;
        let stream = loop {
            let connected = match &self.kernel {
                Some(kernel) => kernel.connect(host, port).await.map(SimStream::from),
                None => TcpStream::connect((host, port)).await.map(SimStream::from),
            };
            match connected {
                Ok(stream) => break SimStream { filter, ..stream },
                // Some routers report an unreachable host, while others silently drop the packets.
                Err(_) if *is_silent.get_or_insert_with(|| self.chance.one_in(2)) => {
                    tokio::time::sleep(SYN_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        };
        let io = match &self.identity {
            Identity::None => return Ok(Box::new(stream)),
            Identity::Node(tls) => tls.connect(stream, host, application).await?,
            Identity::Client(tls) => tls.connect(stream, host).await?,
        };
        let certificates = io.get_ref().1.peer_certificates();
        let node = match certificates.and_then(|chain| CertificateOwner::of(chain.first()?)) {
            Some(CertificateOwner::Node(node)) => Some(node),
            _ => None,
        };
        Ok(Box::new(CertifiedStream { io, node, is_outsider: false }))
    }

    /// Returns a function that opens gRPC channels over the simulated network.
    pub(crate) fn dial(&self) -> Arc<dyn Fn(Endpoint) -> Channel + Send + Sync> {
        let network = self.clone();
        Arc::new(move |endpoint| endpoint.connect_with_connector_lazy(network.clone()))
    }
}

fn not_an_address(address: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, format!("'{address}' is not host:port"))
}

impl PeerStream for SimStream {}

#[async_trait]
impl Dialer for SimNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>> {
        self.connect_to(address, Application::Peer).await
    }
}

impl Service<Uri> for SimNetwork {
    type Response = TokioIo<Box<dyn PeerStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let network = self.clone();
        Box::pin(async move {
            let address = uri.authority().ok_or_else(|| not_an_address(&uri.to_string()))?;
            network.connect_to(address.as_str(), Application::Grpc).await.map(TokioIo::new)
        })
    }
}
