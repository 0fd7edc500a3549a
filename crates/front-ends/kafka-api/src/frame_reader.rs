//! Splits the bytes from a client into frames: a four-byte length, followed by the request.
//!
//! Small frames are slices of the connection's buffer, and large ones have their own memory. If a frame counts toward the
//! node's inbound budget, its memory is reserved before the frame is buffered.

use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use highwater_gateway::BytesPermit;
use highwater_gateway::access::Login;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_types::limits::{INBOUND_BYTES_PER_SECOND_MIN, INBOUND_STALL_MS, KAFKA_REQUEST_BYTES_MAX};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::Instant;

const LENGTH_BYTES: usize = 4;
/// Size of the connection's buffer. Small, because most connections are idle. Larger frames have their own memory.
const BUFFER_BYTES: usize = 8 << 10;
/// Maximum size in bytes of a frame that does not count toward the inbound budget. All login messages are smaller. If a
/// login is required, larger frames are rejected until the client has logged in, so that strangers cannot exhaust the
/// budget.
const SMALL_BYTES: usize = 64 << 10;

/// Why no further frame can be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The connection broke.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The first bytes are those of another protocol.
    #[error("the client speaks {protocol}, not Kafka's protocol")]
    OtherProtocol {
        /// Name of the protocol.
        protocol: &'static str,
    },
    /// The length is negative or exceeds the maximum size.
    #[error("a request of {bytes} bytes exceeds the limit of {max} bytes")]
    TooLarge {
        /// Length of the frame.
        bytes: i32,
        /// Maximum size, in bytes.
        max: usize,
    },
    /// The client disconnected in the middle of a frame.
    #[error("the client disconnected after sending {received} of {length} bytes of a request")]
    Incomplete {
        /// Bytes received, without the length.
        received: usize,
        /// Length of the frame.
        length: usize,
    },
    /// The node has no memory left for the frame. This error also occurs if the client stops sending in the
    /// middle of the frame and other requests need the memory reserved for it.
    #[error("the node ran out of memory for requests")]
    NoRoom,
}

/// A request, and the memory that it occupies.
pub(crate) struct ReceivedFrame {
    pub(crate) bytes: Bytes,
    pub(crate) permit: Option<BytesPermit>,
}

/// Reads frames from a client.
pub(crate) struct FrameReader<R> {
    io: R,
    /// Bytes that have been received after the last frame, and room for more.
    buffer: BytesMut,
    /// Size of the next frame with its length, judging by the last one. At most [`BUFFER_BYTES`].
    expected_bytes: usize,
    budget: InboundBudget,
    /// Maximum size of a frame.
    bytes_max: usize,
    /// Whether the client has sent a valid request and, if required, logged in. Until it has logged in, the size
    /// limit for frames is lower.
    is_known: bool,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(io: R, budget: InboundBudget, login: Login) -> Self {
        let bytes_max = match login {
            Login::Required => SMALL_BYTES,
            // KafkaJS begins a connection with a produce request of any size.
            Login::NotRequired => KAFKA_REQUEST_BYTES_MAX,
        };
        let (buffer, expected_bytes) = (BytesMut::new(), BUFFER_BYTES);
        Self { io, buffer, expected_bytes, budget, bytes_max, is_known: false }
    }

    /// Returns whether the client has sent a valid request and, if required, logged in.
    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    /// Allows large frames from now on.
    pub(crate) fn set_known(&mut self) {
        self.is_known = true;
        self.bytes_max = KAFKA_REQUEST_BYTES_MAX;
    }

    /// Returns the next frame, or `None` if the client has closed the connection between two frames.
    pub(crate) async fn next(&mut self) -> Result<Option<ReceivedFrame>, FrameError> {
        while self.buffer.len() < LENGTH_BYTES {
            if self.fill(self.expected_bytes - self.buffer.len()).await? == 0 {
                return match self.buffer.is_empty() {
                    true => Ok(None),
                    false => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                };
            }
        }
        let length = self.check_length()?;
        self.buffer.advance(LENGTH_BYTES);
        // Frames of a client are often similar. Twice the size leaves room for one that is a little larger.
        self.expected_bytes = (2 * (LENGTH_BYTES + length)).min(BUFFER_BYTES);
        if length > BUFFER_BYTES {
            return self.receive_large(length).await.map(Some);
        }
        while self.buffer.len() < length {
            if self.fill(length - self.buffer.len()).await? == 0 {
                return Err(FrameError::Incomplete { received: self.buffer.len(), length });
            }
        }
        Ok(Some(ReceivedFrame { bytes: self.buffer.split_to(length).freeze(), permit: None }))
    }

    /// Receives a frame into memory of its own.
    async fn receive_large(&mut self, length: usize) -> Result<ReceivedFrame, FrameError> {
        let Self { io, buffer, budget, .. } = self;
        let permit = match length > SMALL_BYTES {
            true => Some(match budget.try_acquire(length) {
                Some(permit) => permit,
                None => budget.acquire(length).await.map_err(|_| FrameError::NoRoom)?,
            }),
            false => None,
        };
        let due = Instant::now() + receive_deadline(length);
        // Leave room for the length of the next frame. If a read does not use all the room, the socket is empty, and Tokio
        // waits for more without trying to read again.
        let mut frame = BytesMut::with_capacity(length + LENGTH_BYTES);
        frame.extend_from_slice(buffer);
        buffer.clear();
        while frame.len() < length {
            // Runs only if the client pauses.
            let evicted = async {
                let pending = budget.wait_for_sender(length, due);
                pending.evicted().cancelled().await;
            };
            let received = tokio::select! {
                biased;
                received = io.read_buf(&mut frame) => received?,
                () = evicted, if permit.is_some() => return Err(FrameError::NoRoom),
            };
            if received == 0 {
                return Err(FrameError::Incomplete { received: frame.len(), length });
            }
        }
        buffer.extend_from_slice(&frame[length..]);
        frame.truncate(length);
        Ok(ReceivedFrame { bytes: frame.freeze(), permit })
    }

    /// Makes room for at least `room` more bytes in the buffer, then reads into it. Returns the number of bytes
    /// read. The buffer never needs to contain more than [`BUFFER_BYTES`].
    async fn fill(&mut self, room: usize) -> io::Result<usize> {
        // Several small requests share a buffer, because new memory for each of them would cost more.
        if self.buffer.capacity() - self.buffer.len() < room {
            self.buffer.reserve(BUFFER_BYTES - self.buffer.len());
        }
        self.io.read_buf(&mut self.buffer).await
    }

    fn check_length(&self) -> Result<usize, FrameError> {
        if !self.is_known
            && let Some(protocol) = other_protocol(&self.buffer)
        {
            return Err(FrameError::OtherProtocol { protocol });
        }
        let bytes = self.buffer.first_chunk().copied().map_or(0, i32::from_be_bytes);
        let max = self.bytes_max;
        let length = usize::try_from(bytes).ok().filter(|length| *length <= max);
        length.ok_or(FrameError::TooLarge { bytes, max })
    }
}

/// Recognizes clients of other protocols by their first bytes.
fn other_protocol(first: &[u8]) -> Option<&'static str> {
    const HTTP_METHODS: [&[u8]; 6] = [b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"OPTI"];
    match first.first_chunk::<LENGTH_BYTES>()? {
        [0x16, 0x03, ..] => Some("TLS"),
        b"PRI " => Some("HTTP/2 (gRPC)"),
        b"AMQP" => Some("AMQP"),
        b"SSH-" => Some("SSH"),
        method if HTTP_METHODS.contains(&&method[..]) => Some("HTTP"),
        _ => None,
    }
}

/// Returns the time limit for receiving a frame of this size. After that, the frame can be evicted to free its
/// memory.
fn receive_deadline(bytes: usize) -> Duration {
    let seconds = u64::try_from(bytes / INBOUND_BYTES_PER_SECOND_MIN).unwrap_or(u64::MAX);
    Duration::from_millis(INBOUND_STALL_MS).saturating_add(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn frames_of_all_sizes_arrive_unchanged_however_they_are_cut() {
        let sizes =
            [5, 0, 300, 8187, 8188, 8189, 8192, 8193, SMALL_BYTES, SMALL_BYTES + 1, 7, 300_000, 20_000, 1];
        let frame = |number: usize, size| -> Vec<u8> { (0..size).map(|at| (at * 7 + number) as u8).collect() };
        let mut sent = Vec::new();
        for (number, size) in sizes.into_iter().enumerate() {
            sent.extend(u32::try_from(size).expect("small").to_be_bytes());
            sent.extend(frame(number, size));
        }
        for cut in [3, 1000, BUFFER_BYTES, sent.len()] {
            let (mut client, io) = duplex(cut);
            let receive = async {
                let mut frames = FrameReader::new(io, InboundBudget::new(1 << 20), Login::NotRequired);
                for (number, size) in sizes.into_iter().enumerate() {
                    let received = frames.next().await.expect("connected").expect("a frame");
                    assert!(received.bytes == frame(number, size), "{size} bytes, cut after {cut}");
                    assert_eq!(received.permit.is_some(), size > SMALL_BYTES, "{size} bytes");
                    assert!(
                        frames.buffer.capacity() <= 2 * BUFFER_BYTES,
                        "an idle connection needs little memory"
                    );
                }
                assert!(frames.next().await.expect("in good order").is_none());
            };
            let send = async {
                client.write_all(&sent).await.expect("the frames are read");
                drop(client);
            };
            tokio::join!(receive, send);
        }
    }
}
