//! Receives frames from a client.

use std::io;

use bytes::BytesMut;
use highwater_amqp_wire::{
    ChannelNumber, DecodeError, Decoded, Frame, FrameLimits, UnsupportedProtocol, take_protocol_header,
};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Size of the buffer while waiting for a frame. Small, because most connections are idle.
const BUFFER_BYTES: usize = 8 << 10;
/// Maximum size of a frame before the client has logged in. Leaves room for a login token and the client's
/// properties.
const LOGIN_FRAME_BYTES_MAX: u32 = 16 << 10;

/// Why no further frame can be received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    /// The connection broke.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The client speaks another protocol or version.
    #[error(transparent)]
    Protocol(#[from] UnsupportedProtocol),
    /// The client sent an invalid frame.
    #[error(transparent)]
    Frame(#[from] DecodeError),
}

/// Splits the bytes from a client into frames.
pub(crate) struct FrameReader<R> {
    io: R,
    received: BytesMut,
    limits: FrameLimits,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(io: R) -> Self {
        let limits =
            FrameLimits { frame_bytes_max: LOGIN_FRAME_BYTES_MAX, channel_max: ChannelNumber::CONNECTION };
        Self { io, received: BytesMut::new(), limits }
    }

    /// Sets the limits negotiated with the client.
    pub(crate) fn set_limits(&mut self, limits: FrameLimits) {
        self.limits = limits;
    }

    /// Receives the protocol header, which every connection starts with.
    pub(crate) async fn protocol_header(&mut self) -> Result<(), ReceiveError> {
        while !take_protocol_header(&mut self.received)? {
            self.fill(BUFFER_BYTES).await?;
        }
        Ok(())
    }

    /// Returns the next frame if it has already arrived.
    pub(crate) fn next_received(&mut self) -> Result<Option<Frame>, ReceiveError> {
        match Frame::decode(&mut self.received, &self.limits)? {
            Decoded::Frame(frame) => Ok(Some(frame)),
            Decoded::Incomplete { .. } => Ok(None),
        }
    }

    /// Returns the next frame. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Frame, ReceiveError> {
        loop {
            match Frame::decode(&mut self.received, &self.limits)? {
                Decoded::Frame(frame) => return Ok(frame),
                Decoded::Incomplete { missing } => self.fill(missing.max(BUFFER_BYTES)).await?,
            }
        }
    }

    async fn fill(&mut self, room: usize) -> io::Result<()> {
        self.received.reserve(room);
        match self.io.read_buf(&mut self.received).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}
