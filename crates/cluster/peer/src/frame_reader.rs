//! Reads frames from a stream.
//!
//! Small parts of frames are read into a shared buffer and then copied out, so that one system call can read
//! many frames. A large part is read directly into its own buffer. Either way, each payload ends up in a buffer
//! of exactly its size. A batch that the log keeps therefore does not keep the memory of other frames alive.

use std::pin::Pin;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use highwater_system::io_pace::IoPace;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::{Instant, Sleep};

use crate::error::PeerError;
use crate::frame::{Arrived, FrameHeader, HEADER_LEN};

/// Size of the read buffer, and the maximum number of bytes copied per large payload.
const BUFFER_BYTES: usize = 16 << 10;

/// Size limits for the parts of a frame.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FrameLimits {
    pub(crate) meta_max: usize,
    pub(crate) payload_max: usize,
}

impl FrameLimits {
    /// Returns an error if a length in the header exceeds its limit.
    pub(crate) fn check(&self, header: &FrameHeader) -> Result<(), PeerError> {
        self.check_lens(header.meta_len, header.payload_len)
    }

    /// Like [`FrameLimits::check`], but for an outgoing frame.
    pub(crate) fn check_lens(&self, meta_len: usize, payload_len: usize) -> Result<(), PeerError> {
        let parts = [("meta", meta_len, self.meta_max), ("payload", payload_len, self.payload_max)];
        match parts.into_iter().find(|(_, len, max)| len > max) {
            Some((part, len, max)) => Err(PeerError::TooLong { part, len, max }),
            None => Ok(()),
        }
    }
}

/// Read half of a connection.
pub(crate) struct FrameReader<R> {
    io: R,
    buffer: Box<[u8; BUFFER_BYTES]>,
    /// `buffer[start..end]` contains bytes that have been read but not consumed.
    start: usize,
    end: usize,
    limits: FrameLimits,
    silence: Silence,
    pace: IoPace,
}

/// Bytes that a reader has read but not consumed: `buffer[start..end]`.
pub(crate) struct Unread {
    buffer: Box<[u8; BUFFER_BYTES]>,
    start: usize,
    end: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader. Reads fail if nothing is received for `silence`.
    pub(crate) fn new(io: R, limits: FrameLimits, silence: Duration) -> Self {
        let unread = Unread { buffer: Box::new([0; BUFFER_BYTES]), start: 0, end: 0 };
        Self::continued(io, unread, limits, silence)
    }

    /// Like [`FrameReader::new`], but starts with the bytes that another reader of the same stream has left.
    pub(crate) fn continued(io: R, unread: Unread, limits: FrameLimits, silence: Duration) -> Self {
        let Unread { buffer, start, end } = unread;
        Self { io, buffer, start, end, limits, silence: Silence::new(silence), pace: IoPace::default() }
    }

    /// Ends this reader. Returns the bytes that have been read but not consumed.
    pub(crate) fn into_unread(self) -> Unread {
        Unread { buffer: self.buffer, start: self.start, end: self.end }
    }

    /// Sets the limits for all subsequent frames.
    pub(crate) fn set_limits(&mut self, limits: FrameLimits) {
        self.limits = limits;
    }

    /// Reads the next frame. Not cancel-safe.
    pub(crate) async fn frame(&mut self) -> Result<Arrived, PeerError> {
        let header = self.header().await?;
        self.rest(&header).await
    }

    /// Reads the header of the next frame and checks its lengths against the limits. Not cancel-safe.
    pub(crate) async fn header(&mut self) -> Result<FrameHeader, PeerError> {
        self.fill(HEADER_LEN).await.map_err(|error| match error {
            PeerError::CutShort if self.start == self.end => PeerError::Closed,
            error => error,
        })?;
        let mut bytes = [0; HEADER_LEN];
        bytes.copy_from_slice(&self.buffer[self.start..self.start + HEADER_LEN]);
        self.start += HEADER_LEN;
        let header = FrameHeader::decode(&bytes)?;
        self.limits.check(&header)?;
        Ok(header)
    }

    /// Reads the rest of a frame after its `header`. The payload is allocated only after the checksum has
    /// been verified. Not cancel-safe.
    pub(crate) async fn rest(&mut self, header: &FrameHeader) -> Result<Arrived, PeerError> {
        let meta = self.take(header.meta_len).await?;
        header.check(&meta)?;
        let payload = self.take(header.payload_len).await?;
        Ok(Arrived { kind: header.kind, correlation: header.correlation, meta, payload })
    }

    /// Restarts the silence timeout. Must be called after a deliberate pause in reading.
    pub(crate) fn resume(&mut self) {
        self.silence.heard();
    }

    /// Reads the next `len` bytes into a separate buffer.
    async fn take(&mut self, len: usize) -> Result<Bytes, PeerError> {
        if len == 0 {
            return Ok(Bytes::new());
        }
        if len <= BUFFER_BYTES {
            self.fill(len).await?;
        }
        let buffered = len.min(self.end - self.start);
        let mut out = BytesMut::with_capacity(len);
        out.put_slice(&self.buffer[self.start..self.start + buffered]);
        self.start += buffered;
        while out.len() < len {
            let missing = self.pace.turn().await.min(len - out.len());
            let mut room = (&mut out).limit(missing);
            self.pace.count(self.silence.bound(self.io.read_buf(&mut room)).await?);
        }
        Ok(out.freeze())
    }

    /// Reads until the buffer contains `len` unconsumed bytes. `len` must not exceed the buffer size.
    async fn fill(&mut self, len: usize) -> Result<(), PeerError> {
        if self.start + len > BUFFER_BYTES {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        while self.end - self.start < len {
            if self.start == self.end {
                (self.start, self.end) = (0, 0);
            }
            self.end += self.silence.bound(self.io.read(&mut self.buffer[self.end..])).await?;
        }
        Ok(())
    }
}

/// Timeout for a connection on which nothing is received. Received data does not reset the timer. Instead, if
/// data has been received by the time the timer fires, the timer is set to the new deadline.
struct Silence {
    limit: Duration,
    last_heard: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Silence {
    fn new(limit: Duration) -> Self {
        let now = Instant::now();
        Self { limit, last_heard: now, timer: Box::pin(tokio::time::sleep_until(now + limit)) }
    }

    fn heard(&mut self) {
        self.last_heard = Instant::now();
    }

    /// Waits until `read` returns at least one byte. Fails after the silence timeout.
    async fn bound(&mut self, read: impl Future<Output = std::io::Result<usize>>) -> Result<usize, PeerError> {
        let mut read = std::pin::pin!(read);
        loop {
            // Poll the read before the timer. If bytes have already arrived, they must be returned even if this
            // task did not run until after the timeout.
            tokio::select! {
                biased;
                read = &mut read => {
                    self.heard();
                    return match read? {
                        0 => Err(PeerError::CutShort),
                        len => Ok(len),
                    };
                }
                () = &mut self.timer => {
                    let due = self.last_heard + self.limit;
                    if due <= Instant::now() {
                        return Err(PeerError::Silent { silent_ms: self.limit.as_millis() });
                    }
                    self.timer.as_mut().reset(due);
                }
            }
        }
    }
}
