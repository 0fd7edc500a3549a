//! A client's connection: a byte stream that holds one of its listener's slots. Any part of the node can close
//! it.
//!
//! If a client does not read its responses, the node must close the connection to free their memory. HTTP/2
//! keeps accepted frames until they are sent or the connection closes.

mod join_data_frames;
mod join_writes;
mod page_cache_sender;

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use highwater_gateway::access::logins::Logins;
use highwater_system::io_pace::{IoPace, first_bytes};
use highwater_tls::{Application, PeerOwner, ServerStream};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use self::join_data_frames::DataFrameJoiner;
use self::join_writes::WriteJoiner;
use self::page_cache_sender::{MappedSlice, PageCacheSender};
use crate::amqp_listing::AmqpListing;
use crate::open_connections::{Listing, OpenConnections};
use crate::silent_clients::{SilenceWatch, machine_answers};

/// A client can send a name of many kilobytes. This is enough to recognize it.
const CLIENT_NAME_BYTES_MAX: usize = 200;

/// A byte stream from a client.
pub trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Returns the client's address, or `None` for a connection within this process.
    fn peer(&self) -> Option<SocketAddr>;

    /// Returns whether the connection is encrypted, and the owner of the client's certificate.
    fn owner(&self) -> PeerOwner {
        PeerOwner::default()
    }

    /// Completes the TLS handshake, if there is one.
    ///
    /// # Errors
    /// Returns an error if the handshake fails.
    fn poll_open(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Returns the protocol that both ends agreed on during the TLS handshake, if any.
    fn protocol(&self) -> Option<Application> {
        None
    }

    /// Returns the socket, if the bytes written to this stream are sent over it unchanged.
    fn plain_socket(&self) -> Option<&TcpStream> {
        None
    }

    /// Returns the socket that carries this stream, with or without TLS.
    fn tcp_socket(&mut self) -> Option<&TcpStream> {
        self.plain_socket()
    }

    /// Registers the socket with the current Tokio runtime instead of the one that accepted the connection. Does
    /// nothing for a connection without a socket.
    ///
    /// # Errors
    /// Returns an error if the process has too many open files.
    fn move_to_this_runtime(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection over TLS.
impl<IO: ClientStream> ClientStream for ServerStream<IO> {
    fn peer(&self) -> Option<SocketAddr> {
        self.address()
    }

    fn owner(&self) -> PeerOwner {
        Self::owner(self)
    }

    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Self::poll_open(self, context)
    }

    fn protocol(&self) -> Option<Application> {
        Self::protocol(self)
    }

    fn plain_socket(&self) -> Option<&TcpStream> {
        self.plain_io()?.plain_socket()
    }

    fn tcp_socket(&mut self) -> Option<&TcpStream> {
        self.io_mut()?.tcp_socket()
    }

    fn move_to_this_runtime(&mut self) -> io::Result<()> {
        self.io_mut().map_or(Ok(()), ClientStream::move_to_this_runtime)
    }
}

/// A connection whose first byte may have been looked at.
impl<IO: ClientStream> ClientStream for BufReader<IO> {
    fn peer(&self) -> Option<SocketAddr> {
        self.get_ref().peer()
    }

    fn owner(&self) -> PeerOwner {
        self.get_ref().owner()
    }

    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_open(context)
    }

    fn protocol(&self) -> Option<Application> {
        self.get_ref().protocol()
    }

    fn plain_socket(&self) -> Option<&TcpStream> {
        self.get_ref().plain_socket()
    }

    fn tcp_socket(&mut self) -> Option<&TcpStream> {
        self.get_mut().tcp_socket()
    }

    fn move_to_this_runtime(&mut self) -> io::Result<()> {
        self.get_mut().move_to_this_runtime()
    }
}

impl ClientStream for TcpStream {
    fn peer(&self) -> Option<SocketAddr> {
        self.peer_addr().ok().map(canonical)
    }

    fn plain_socket(&self) -> Option<&TcpStream> {
        Some(self)
    }

    fn move_to_this_runtime(&mut self) -> io::Result<()> {
        let socket = self.as_fd().try_clone_to_owned()?;
        *self = Self::from_std(socket.into())?;
        Ok(())
    }
}

/// A socket for both protocols shows an IPv4 address as `::ffff:10.0.0.1`, which no rule or person expects.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

impl ClientStream for UnixStream {
    fn peer(&self) -> Option<SocketAddr> {
        None
    }
}

impl ClientStream for Box<dyn ClientStream> {
    fn peer(&self) -> Option<SocketAddr> {
        (**self).peer()
    }

    fn owner(&self) -> PeerOwner {
        (**self).owner()
    }

    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        (**self).poll_open(context)
    }

    fn protocol(&self) -> Option<Application> {
        (**self).protocol()
    }

    fn plain_socket(&self) -> Option<&TcpStream> {
        (**self).plain_socket()
    }

    fn tcp_socket(&mut self) -> Option<&TcpStream> {
        (**self).tcp_socket()
    }

    fn move_to_this_runtime(&mut self) -> io::Result<()> {
        (**self).move_to_this_runtime()
    }
}

impl ClientStream for tokio::io::DuplexStream {
    fn peer(&self) -> Option<SocketAddr> {
        None
    }
}

/// Port or socket on which a connection was accepted. It tells whether the sender is a client, a node or the
/// administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entrance {
    /// A client port.
    Clients,
    /// The peer port.
    Nodes,
    /// The Unix socket in the data directory, for this machine's administrator.
    AdminSocket,
}

/// Connection on which a request was received. Handlers find it in the request's extensions.
#[derive(Debug, Clone)]
pub struct ConnectionInfo {
    /// Address of the client. `None` within this process and on a Unix socket.
    pub peer: Option<SocketAddr>,
    /// Whether the connection is encrypted, and the owner of the client's certificate.
    pub owner: PeerOwner,
    /// Logins with a password or token on this connection.
    pub logins: Logins,
    /// Port or socket on which the connection was accepted.
    pub entrance: Entrance,
    /// Set once an AMQP client has opened its virtual host.
    pub(crate) amqp: Arc<OnceLock<Weak<AmqpListing>>>,
    /// See [`Connection::pinged`].
    pub(crate) is_pinged: bool,
    client_name: Arc<OnceLock<String>>,
    sent_bytes: Arc<AtomicUsize>,
    disconnected: CancellationToken,
}

impl ConnectionInfo {
    /// Returns the connection of a gRPC request, or `None` if a test calls the handler directly.
    pub fn of<T>(request: &tonic::Request<T>) -> Option<Self> {
        request.extensions().get::<Self>().cloned()
    }

    /// Returns whether the client has logged in with a certificate, a password or a token. If it needs no login,
    /// returns whether it has sent a request.
    pub(crate) fn is_known(&self) -> bool {
        self.owner.certified().is_some() || self.owner.user().is_some() || self.logins.is_known()
    }

    /// Returns the user who has logged in, in any way.
    pub fn user(&self) -> Option<String> {
        self.logins.user().or_else(|| self.owner.user().map(str::to_owned))
    }

    /// Notes what the client calls itself. Only its first name counts.
    pub fn set_client_name(&self, name: &[u8]) {
        self.client_name.get_or_init(|| {
            String::from_utf8_lossy(&name[..name.len().min(CLIENT_NAME_BYTES_MAX)]).into_owned()
        });
    }

    /// Returns what the client calls itself, which may be nothing.
    pub fn client_name(&self) -> &str {
        self.client_name.get().map_or("", String::as_str)
    }

    /// Returns the number of bytes that the socket has accepted. It wraps around.
    pub fn sent_bytes(&self) -> usize {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    fn count_sent(&self, bytes: usize) -> usize {
        self.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
        bytes
    }

    /// Closes the connection and all of its streams immediately.
    pub fn disconnect(&self) {
        self.disconnected.cancel();
    }

    /// Returns whether the connection is closed, by either end.
    pub fn is_closed(&self) -> bool {
        self.disconnected.is_cancelled()
    }

    /// Waits until the connection is closed, by either end.
    pub async fn closed(&self) {
        self.disconnected.cancelled().await;
    }

    /// Disconnects a client that did not receive a message of `bytes` bytes within the deadline.
    pub fn disconnect_slow_client(&self, deadline: Duration, bytes: Option<usize>) {
        let peer = self.peer;
        tracing::warn!(
            ?peer,
            bytes,
            ?deadline,
            "disconnecting a client that did not receive a message in time"
        );
        self.disconnect();
    }
}

/// A client's byte stream. Dropping it frees its slot.
pub struct Connection<IO> {
    io: IO,
    info: ConnectionInfo,
    disconnected: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Ends the connection if the listener stops before the client has sent anything.
    silent_until: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Starts with the client's first bytes, because it cannot be pinged before.
    silence: Option<SilenceWatch>,
    frames: DataFrameJoiner,
    writes: WriteJoiner,
    page_cache: PageCacheSender,
    read_pace: IoPace,
    write_pace: IoPace,
    _listing: Option<Listing>,
    _slot: OwnedSemaphorePermit,
}

impl<IO: ClientStream> Connection<IO> {
    /// Creates a connection. Cancelling `disconnected` closes it.
    pub fn new(io: IO, slot: OwnedSemaphorePermit, disconnected: CancellationToken) -> Self {
        let info = ConnectionInfo {
            peer: io.peer(),
            owner: io.owner(),
            logins: Logins::default(),
            entrance: Entrance::Clients,
            is_pinged: false,
            client_name: Arc::default(),
            amqp: Arc::default(),
            sent_bytes: Arc::default(),
            disconnected: disconnected.clone(),
        };
        let disconnected = Box::pin(disconnected.cancelled_owned());
        let (frames, page_cache) = (DataFrameJoiner::new(), PageCacheSender::default());
        Self {
            io,
            info,
            disconnected,
            silent_until: None,
            silence: None,
            frames,
            writes: WriteJoiner::default(),
            page_cache,
            read_pace: IoPace::default(),
            write_pace: IoPace::default(),
            _listing: None,
            _slot: slot,
        }
    }

    /// Shows the connection in a list while it is open.
    #[must_use]
    pub fn listed(mut self, list: &OpenConnections, protocol: &'static str) -> Self {
        self._listing = Some(list.add(protocol, self.info()));
        self
    }

    /// Returns the address at which the client has reached this node, if it uses TCP.
    pub fn local_address(&mut self) -> Option<SocketAddr> {
        self.io.tcp_socket()?.local_addr().ok().map(canonical)
    }

    /// Returns who is connected, and the means to close the connection.
    pub fn info(&self) -> ConnectionInfo {
        self.info.clone()
    }

    /// Ends the connection when `stopping` is cancelled, unless the client has sent something by then.
    ///
    /// The HTTP/2 library can ask a client to leave only after the client's first bytes, and would wait for
    /// them. Clients that open connections in advance might never send any.
    pub fn silent_until(mut self, stopping: CancellationToken) -> Self {
        self.silent_until = Some(Box::pin(stopping.cancelled_owned()));
        self
    }

    /// Declares that the protocol pings a silent client. The connection is closed if the client
    /// [stays silent](crate::silent_clients), and needs no fixed deadline for [slow readers](crate::slow_readers).
    pub fn pinged(mut self) -> Self {
        self.info.is_pinged = true;
        self
    }

    /// Sets the port or socket on which the connection was accepted, if it is not a client port.
    pub fn entered_by(mut self, entrance: Entrance) -> Self {
        self.info.entrance = entrance;
        self
    }

    /// Returns an error if this node has closed the connection. Otherwise, arranges for the current task to
    /// be woken when the connection is closed.
    fn check_connected(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let Self { io, info, silence, .. } = self;
        let is_only_busy =
            || info.entrance == Entrance::Clients && io.tcp_socket().is_some_and(machine_answers);
        if silence.as_mut().is_some_and(|silence| silence.poll_gone(context, is_only_busy).is_ready()) {
            tracing::info!(peer = ?info.peer, "closing a connection on which pings are not answered");
            *silence = None;
            info.disconnect();
        }
        match self.disconnected.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::Error::from(io::ErrorKind::ConnectionAborted)),
            Poll::Pending => Ok(()),
        }
    }

    /// Sends some of the bytes in the cheapest way.
    fn poll_send(&mut self, context: &mut Context<'_>, slices: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let Self { io, page_cache, frames, writes, .. } = self;
        if frames.is_http2()
            && let Some(joined) = ready!(writes.poll_write(io, context, slices))?
        {
            return Poll::Ready(Ok(joined));
        }
        if let Some(mapped) = MappedSlice::find(slices)
            && let Some(socket) = io.plain_socket()
            && let Some(written) = ready!(page_cache.poll_write(socket, context, slices, &mapped))?
        {
            return Poll::Ready(Ok(written));
        }
        Pin::new(io).poll_write_vectored(context, slices)
    }
}

impl<IO> Drop for Connection<IO> {
    fn drop(&mut self) {
        self.info.disconnect();
    }
}

impl<IO: ClientStream> Connected for Connection<IO> {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl<IO: ClientStream> AsyncRead for Connection<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_connected(context)?;
        ready!(self.read_pace.poll_turn(context));
        let before = buffer.filled().len();
        if Pin::new(&mut self.io).poll_read(context, buffer)?.is_pending() {
            let stopping = self.silent_until.as_mut();
            // Reading nothing means that the client has closed the connection.
            return match stopping.is_some_and(|stopping| stopping.as_mut().poll(context).is_ready()) {
                true => Poll::Ready(Ok(())),
                false => Poll::Pending,
            };
        }
        self.read_pace.count(buffer.filled().len() - before);
        self.silent_until = None;
        if self.info.is_pinged {
            let Self { io, silence, .. } = &mut *self;
            silence.get_or_insert_with(|| SilenceWatch::start(io.tcp_socket())).heard();
        }
        let left = self.frames.join(&mut buffer.filled_mut()[before..]);
        buffer.set_filled(before + left);
        Poll::Ready(Ok(()))
    }
}

impl<IO: ClientStream> AsyncWrite for Connection<IO> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_connected(context)?;
        let slices = first_bytes(slices, ready!(self.write_pace.poll_turn(context)));
        let written = ready!(self.poll_send(context, &slices))?;
        self.write_pace.count(written);
        Poll::Ready(Ok(self.info.count_sent(written)))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_connected(context)?;
        let Self { io, page_cache, writes, .. } = &mut *self;
        if writes.puts_off_flush(context) {
            return Poll::Ready(Ok(()));
        }
        ready!(writes.poll_drain(io, context))?;
        page_cache.flush(io.plain_socket())?;
        Pin::new(io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_connected(context)?;
        let Self { io, writes, .. } = &mut *self;
        ready!(writes.poll_drain(io, context))?;
        Pin::new(io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn disconnecting_a_waiting_connection_fails_its_read_and_frees_its_slot() {
        let slots = Arc::new(Semaphore::new(1));
        let slot = Arc::clone(&slots).try_acquire_owned().expect("one slot is free");
        let (near, _far) = tokio::io::duplex(64);
        let mut connection = Connection::new(near, slot, CancellationToken::new());
        let info = connection.info();
        let reader = tokio::spawn(async move { connection.read_u8().await });
        tokio::task::yield_now().await;
        assert_eq!(slots.available_permits(), 0);
        info.disconnect();
        let error = reader.await.expect("the task ends").expect_err("it was disconnected");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        assert_eq!(slots.available_permits(), 1);
    }

    #[tokio::test]
    async fn a_stop_ends_only_connections_on_which_nothing_has_arrived() {
        let slots = Arc::new(Semaphore::new(2));
        let stopping = CancellationToken::new();
        let (mut silent, mut active) = [(); 2]
            .map(|()| {
                let slot = Arc::clone(&slots).try_acquire_owned().expect("a free slot");
                let (near, far) = tokio::io::duplex(64);
                (Connection::new(near, slot, CancellationToken::new()).silent_until(stopping.clone()), far)
            })
            .into();
        active.1.write_all(b"hello").await.expect("there is room");
        stopping.cancel();
        assert_eq!(silent.0.read(&mut [0; 5]).await.expect("closed in good order"), 0);
        assert_eq!(active.0.read(&mut [0; 5]).await.expect("open"), 5);
    }
}
