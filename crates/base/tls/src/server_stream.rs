//! Server side of a connection. The TLS handshake takes place on the first read or write, in the task that
//! serves the connection, so a slow client does not delay others.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use highwater_types::TimestampMs;
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::time::{Sleep, sleep};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};

use crate::certificate_owner::{CertificateOwner, issued_at, parse, user_subject};
use crate::node::Application;
use crate::subject::Subject;

/// First byte of a TLS handshake. None of the other protocols that nodes serve begins with it.
const TLS_HANDSHAKE: u8 = 0x16;
/// Time limit for the handshake.
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(10);

/// Whether clients are allowed to connect without TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlainClients {
    /// All clients must use TLS.
    Refused,
    /// Only clients on this machine are allowed to connect without TLS.
    Local,
    /// Clients can connect with or without TLS, on the same port.
    Allowed,
}

/// Identity of a connection's peer. Set when the handshake completes, so it is always available by the time
/// application data can be read. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct PeerOwner(Arc<OnceLock<Opened>>);

#[derive(Debug, Default)]
struct Opened {
    is_encrypted: bool,
    owner: Option<CertificateOwner>,
    /// When the certificate was issued.
    issued_at: Option<TimestampMs>,
    subject: Option<Arc<Subject>>,
    user: OnceLock<Option<String>>,
}

impl Opened {
    fn encrypted(certificate: Option<&CertificateDer<'_>>) -> Self {
        let certificate = certificate.and_then(parse);
        let (owner, issued_at) =
            (certificate.as_ref().and_then(CertificateOwner::read), certificate.as_ref().map(issued_at));
        let subject = certificate.as_ref().and_then(user_subject).map(Arc::new);
        Self { is_encrypted: true, owner, issued_at, subject, user: OnceLock::new() }
    }
}

impl PeerOwner {
    /// Returns the owner of the client's certificate, or `None` if the client did not present one.
    pub fn certified(&self) -> Option<&CertificateOwner> {
        self.0.get()?.owner.as_ref()
    }

    /// Returns the subject of the client's certificate, unless that is a node's.
    pub fn subject(&self) -> Option<&Arc<Subject>> {
        self.0.get()?.subject.as_ref()
    }

    /// Returns the user that the subject stands for. Only the first call asks `map`, so a connection keeps its user.
    pub fn map_to_user(&self, map: impl FnOnce(&Subject) -> Option<String>) -> Option<&str> {
        let Opened { subject, user, .. } = self.0.get()?;
        user.get_or_init(|| map(subject.as_ref()?)).as_deref()
    }

    /// Returns what [`PeerOwner::map_to_user`] has found.
    pub fn user(&self) -> Option<&str> {
        self.0.get()?.user.get()?.as_deref()
    }

    /// Returns when the client's certificate was issued.
    pub fn issued_at(&self) -> Option<TimestampMs> {
        self.0.get()?.issued_at
    }

    /// Returns whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.0.get().is_some_and(|opened| opened.is_encrypted)
    }
}

enum State<IO> {
    /// Waiting for the first byte, which shows whether the client uses TLS. The buffer holds only that byte, so
    /// later reads bypass it.
    Opening(BufReader<IO>),
    Handshaking(Box<Accept<BufReader<IO>>>),
    Encrypted(Box<TlsStream<BufReader<IO>>>),
    Plain(BufReader<IO>),
    /// The handshake failed.
    Failed,
}

/// A byte stream from a client, decrypted if the client uses TLS.
pub struct ServerStream<IO> {
    state: State<IO>,
    handshake: Option<Handshake>,
    owner: PeerOwner,
    /// Address of the client. `None` for a connection within this process.
    address: Option<SocketAddr>,
    /// Counts this connection as one without TLS. `None` if the connection uses TLS or is not counted.
    _plain: Option<PlainConnection>,
}

/// Counts as one open connection without TLS until it is dropped.
struct PlainConnection(Arc<AtomicU32>);

impl PlainConnection {
    fn new(count: Arc<AtomicU32>) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }
}

impl Drop for PlainConnection {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// State needed during the handshake. Dropped once the connection is open.
struct Handshake {
    config: Arc<ServerConfig>,
    plain: PlainClients,
    /// Number of open connections without TLS. `None` if they are not counted.
    plain_connections: Option<Arc<AtomicU32>>,
    deadline: Pin<Box<Sleep>>,
    /// Tasks waiting for the connection to open, for example one to read and one to write. The socket wakes
    /// only the last task that polled it, so the others must be woken here.
    waiting: Vec<Waker>,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> ServerStream<IO> {
    pub(crate) fn new(
        io: IO,
        address: Option<SocketAddr>,
        config: Arc<ServerConfig>,
        plain: PlainClients,
        plain_connections: Option<Arc<AtomicU32>>,
    ) -> Self {
        let is_local = address.is_some_and(|address| address.ip().to_canonical().is_loopback());
        let plain = match plain {
            PlainClients::Local if is_local => PlainClients::Allowed,
            PlainClients::Local => PlainClients::Refused,
            plain => plain,
        };
        let deadline = Box::pin(sleep(HANDSHAKE_DEADLINE));
        let handshake = Handshake { config, plain, plain_connections, deadline, waiting: Vec::new() };
        let (state, owner) = (State::Opening(BufReader::with_capacity(1, io)), PeerOwner::default());
        Self { state, handshake: Some(handshake), owner, address, _plain: None }
    }

    /// Returns the peer's identity, which becomes available once the handshake is complete.
    pub fn owner(&self) -> PeerOwner {
        self.owner.clone()
    }

    /// Returns the address of the client, or `None` for a connection within this process.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns the protocol that both ends agreed on during the handshake, if any.
    pub fn protocol(&self) -> Option<Application> {
        match &self.state {
            State::Encrypted(stream) => Application::of_alpn(stream.get_ref().1.alpn_protocol()?),
            _ => None,
        }
    }

    /// Returns the underlying byte stream, unless a handshake is in progress or has failed.
    pub fn io_mut(&mut self) -> Option<&mut IO> {
        match &mut self.state {
            State::Opening(io) | State::Plain(io) => Some(io.get_mut()),
            State::Encrypted(stream) => Some(stream.get_mut().0.get_mut()),
            State::Handshaking(_) | State::Failed => None,
        }
    }

    /// Returns the underlying byte stream if the client does not use TLS.
    pub fn plain_io(&self) -> Option<&IO> {
        match &self.state {
            State::Plain(stream) => Some(stream.get_ref()),
            _ => None,
        }
    }

    /// Completes the handshake.
    ///
    /// # Errors
    /// Returns an error if the client does not use TLS although this is required, presents an invalid
    /// certificate, or takes too long.
    pub fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(handshake) = &mut self.handshake else {
            return Poll::Ready(match self.state {
                State::Failed => Err(io::ErrorKind::ConnectionAborted.into()),
                _ => Ok(()),
            });
        };
        let opened = match poll_state(&mut self.state, handshake, &self.owner, context) {
            Poll::Ready(opened) => opened,
            Poll::Pending if handshake.deadline.as_mut().poll(context).is_ready() => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client did not complete the TLS handshake in time",
            )),
            Poll::Pending => {
                if !handshake.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                    handshake.waiting.push(context.waker().clone());
                }
                return Poll::Pending;
            }
        };
        if let Err(error) = &opened {
            let client = self.address.map(tracing::field::display);
            tracing::info!(client, %error, "closing a connection without a TLS handshake");
            self.state = State::Failed;
        }
        if let Some(Handshake { waiting, plain_connections, .. }) = self.handshake.take() {
            // A probe of the port, which sends nothing, is no client without TLS.
            let is_plain = matches!(&self.state, State::Plain(io) if !io.buffer().is_empty());
            self._plain = plain_connections.filter(|_| is_plain).map(PlainConnection::new);
            waiting.into_iter().for_each(Waker::wake);
        }
        Poll::Ready(opened)
    }
}

/// Advances the handshake as far as possible.
fn poll_state<IO: AsyncRead + AsyncWrite + Unpin>(
    state: &mut State<IO>,
    handshake: &Handshake,
    owner: &PeerOwner,
    context: &mut Context<'_>,
) -> Poll<io::Result<()>> {
    if let State::Opening(io) = state {
        let first = ready!(Pin::new(io).poll_fill_buf(context))?.first().copied();
        let State::Opening(io) = std::mem::replace(state, State::Failed) else { unreachable!("checked above") };
        *state = match first {
            Some(TLS_HANDSHAKE) => {
                let acceptor = TlsAcceptor::from(Arc::clone(&handshake.config));
                State::Handshaking(Box::new(acceptor.accept(io)))
            }
            Some(_) if handshake.plain == PlainClients::Refused => {
                let reason = "the client does not use TLS, which this listener requires";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, reason)));
            }
            _ => {
                let _ = owner.0.set(Opened::default());
                State::Plain(io)
            }
        };
    }
    if let State::Handshaking(accept) = state {
        let stream = ready!(Pin::new(accept).poll(context))?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let _ = owner.0.set(Opened::encrypted(certificate));
        *state = State::Encrypted(Box::new(stream));
    }
    Poll::Ready(Ok(()))
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for ServerStream<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context))?;
        match &mut self.state {
            State::Encrypted(stream) => Pin::new(stream).poll_read(context, buffer),
            State::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            _ => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ServerStream<IO> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(context))?;
        match &mut self.state {
            State::Encrypted(stream) => Pin::new(stream).poll_write(context, bytes),
            State::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            _ => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(context))?;
        match &mut self.state {
            State::Encrypted(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            State::Plain(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            _ => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.state {
            State::Plain(stream) => stream.is_write_vectored(),
            // Accept many slices at once. TLS copies the bytes anyway, and one call for all slices is cheaper
            // than one call for each.
            _ => true,
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Encrypted(stream) => Pin::new(stream).poll_flush(context),
            State::Plain(stream) => Pin::new(stream).poll_flush(context),
            // Nothing has been written yet.
            _ => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Opening(io) => Pin::new(io).poll_shutdown(context),
            State::Encrypted(stream) => Pin::new(stream).poll_shutdown(context),
            State::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            State::Handshaking(_) | State::Failed => Poll::Ready(Ok(())),
        }
    }
}
