//! An in-memory network. Tests can freeze, cut and record its streams.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use async_trait::async_trait;
use futures_util::{Stream, stream};
use highwater_peer::{Dialer, PeerStream};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;

/// Buffer size of a stream. Writes block while the buffer is full.
const PIPE_BYTES: usize = 64 << 10;

/// Controls the dialer's end of a stream.
#[derive(Default)]
pub struct Valve {
    state: Mutex<ValveState>,
}

#[derive(Default)]
struct ValveState {
    is_frozen: bool,
    /// Number of bytes that can be written before the stream breaks.
    cut_after: Option<usize>,
    /// Number of bytes that can be written before the stream freezes.
    freeze_after: Option<usize>,
    written: Vec<u8>,
    wakers: Vec<Waker>,
}

impl Valve {
    /// Freezes the stream in both directions without an error.
    pub fn freeze(&self) {
        self.state.lock().is_frozen = true;
    }

    /// Freezes the stream after `bytes` more bytes have been written.
    pub fn freeze_after(&self, bytes: usize) {
        self.state.lock().freeze_after = Some(bytes);
    }

    /// Resumes a frozen stream.
    pub fn thaw(&self) {
        let mut state = self.state.lock();
        state.is_frozen = false;
        state.wakers.drain(..).for_each(Waker::wake);
    }

    /// Breaks the stream after `bytes` more bytes have been written.
    pub fn cut_after(&self, bytes: usize) {
        self.state.lock().cut_after = Some(bytes);
    }

    /// Returns all bytes written by the dialer.
    pub fn written(&self) -> Vec<u8> {
        self.state.lock().written.clone()
    }
}

struct Valved {
    io: DuplexStream,
    valve: Arc<Valve>,
}

impl AsyncRead for Valved {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        {
            let mut state = self.valve.state.lock();
            if state.cut_after == Some(0) {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            state.wakers.push(context.waker().clone());
            if state.is_frozen {
                return Poll::Pending;
            }
        }
        Pin::new(&mut self.io).poll_read(context, out)
    }
}

impl AsyncWrite for Valved {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let valve = Arc::clone(&self.valve);
        let mut state = valve.state.lock();
        if state.is_frozen {
            state.wakers.push(context.waker().clone());
            return Poll::Pending;
        }
        let allowed = state.cut_after.unwrap_or(usize::MAX).min(bytes.len());
        if allowed == 0 && !bytes.is_empty() {
            state.wakers.drain(..).for_each(Waker::wake);
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let written = std::task::ready!(Pin::new(&mut self.io).poll_write(context, &bytes[..allowed]))?;
        state.cut_after = state.cut_after.map(|left| left - written);
        state.freeze_after = state.freeze_after.map(|left| left.saturating_sub(written));
        if state.freeze_after.take_if(|left| *left == 0).is_some() {
            state.is_frozen = true;
        }
        state.written.extend_from_slice(&bytes[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

/// Behavior of subsequent connection attempts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dials {
    Connect,

    /// Connection attempts never complete.
    Hang,
}

/// A network with one listener.
pub struct MemoryNetwork {
    state: Mutex<NetworkState>,
}

struct NetworkState {
    listener: Option<mpsc::UnboundedSender<DuplexStream>>,
    dials: Dials,
    attempts: usize,
    valves: Vec<Arc<Valve>>,
}

impl MemoryNetwork {
    pub fn new() -> Arc<Self> {
        let state = NetworkState { listener: None, dials: Dials::Connect, attempts: 0, valves: Vec::new() };
        Arc::new(Self { state: Mutex::new(state) })
    }

    /// Starts listening and returns the accepted streams.
    pub fn listen(&self) -> impl Stream<Item = io::Result<DuplexStream>> + Send + use<> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.state.lock().listener = Some(sender);
        stream::unfold(receiver, |mut receiver| async move { Some((Ok(receiver.recv().await?), receiver)) })
    }

    pub fn set_dials(&self, dials: Dials) {
        self.state.lock().dials = dials;
    }

    /// Returns the number of connection attempts.
    pub fn attempts(&self) -> usize {
        self.state.lock().attempts
    }

    /// Returns the valve of a stream. Streams are numbered from 0 in the order in which they were opened.
    pub fn valve(&self, index: usize) -> Arc<Valve> {
        Arc::clone(&self.state.lock().valves[index])
    }
}

impl PeerStream for Valved {}

#[async_trait]
impl Dialer for MemoryNetwork {
    async fn connect(&self, _address: &str) -> io::Result<Box<dyn PeerStream>> {
        let dials = {
            let mut state = self.state.lock();
            state.attempts += 1;
            state.dials
        };
        if dials == Dials::Hang {
            std::future::pending::<()>().await;
        }
        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        let mut state = self.state.lock();
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let listener = state.listener.as_ref().ok_or_else(refused)?;
        listener.send(theirs).map_err(|_| refused())?;
        let valve = Arc::<Valve>::default();
        state.valves.push(Arc::clone(&valve));
        Ok(Box::new(Valved { io: ours, valve }))
    }
}
