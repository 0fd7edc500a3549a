//! Decompresses the messages of a gRPC request, so that everything behind it sees only plain messages.
//!
//! gzip data ends with its plain length. That length is passed on first, as the prefix of a plain message. The reader
//! therefore checks its limit and reserves the memory before anything is decompressed. Data of another length is refused,
//! and so is data in several gzip members.
//!
//! Invariant: the last byte of a message is passed on only after its checksum has been verified.

use std::future::poll_fn;
use std::io::{self, Read};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use highwater_proto::v1::ErrorDetail;
use highwater_records::gzip_reader;
use highwater_types::ErrorCode;
use http_body::{Body as HttpBody, Frame};
use tonic::Status;
use tonic::body::Body;

use super::InboundBody;
use super::message_lengths::PREFIX_BYTES;
use crate::compute::{ComputeThreads, Effort};
use crate::inbound_budget::InboundBudget;

/// Header that names the compression of a request's messages.
pub const ENCODING: &str = "grpc-encoding";

/// Output of one step. The decoder copies each piece, so the plain message is in memory only once.
const PIECE_BYTES_MAX: usize = 256 << 10;
/// An async worker decompresses a message itself up to both of these sizes. Empty blocks take time without any output.
const SHORT_PLAIN_BYTES_MAX: usize = 64 << 10;
const SHORT_COMPRESSED_BYTES_MAX: usize = 2 << 10;

static THREADS: ComputeThreads = ComputeThreads::new(4);

/// Returns the request with plain messages of at most `message_bytes_max`, if it uses gzip. Otherwise, changes nothing.
///
/// The messages count toward `budget` in the form in which they arrive. They hold that memory while they wait for the
/// memory of their plain form, which must therefore come from another budget.
pub fn decompressed(
    mut request: http::Request<Body>,
    budget: &InboundBudget,
    message_bytes_max: usize,
) -> http::Request<Body> {
    if request.headers().get(ENCODING).is_none_or(|encoding| encoding != "gzip") {
        return request;
    }
    request.headers_mut().remove(ENCODING);
    request.map(|body| {
        let wire = InboundBody::new(body, budget.clone());
        let messages = Box::new(Messages { wire, unread: Bytes::new(), current: None, message_bytes_max });
        Body::new(PlainBody(stream::try_unfold(messages, Messages::next_piece).boxed()))
    })
}

struct PlainBody(BoxStream<'static, Result<Bytes, Status>>);

impl HttpBody for PlainBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.0.poll_next_unpin(context).map_ok(Frame::data)
    }
}

struct Messages {
    wire: InboundBody,
    /// The rest of the newest frame.
    unread: Bytes,
    current: Option<Message>,
    message_bytes_max: usize,
}

impl Messages {
    async fn next_piece(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, Status> {
        // One frame can contain thousands of short messages.
        tokio::task::coop::consume_budget().await;
        let mut message = match self.current.take() {
            Some(message) => message,
            None => {
                if !self.has_data().await? {
                    return Ok(None);
                }
                self.receive_message().await?
            }
        };
        if message.missing_bytes > 0 && !message.prefix.is_empty() {
            let prefix = Bytes::from(std::mem::take(&mut message.prefix));
            self.current = Some(message);
            return Ok(Some((prefix, self)));
        }
        let effort = Effort::long_if(message.is_long);
        // The step owns `wire`, and with it the reservation of the compressed bytes.
        let step = move || {
            let piece = message.read_piece();
            self.current = (message.missing_bytes > 0).then_some(message);
            (piece, self)
        };
        let (piece, messages) = THREADS.run(effort, step).await;
        Ok(Some((piece.map_err(|error| malformed(&error.to_string()))?, messages)))
    }

    async fn receive_message(&mut self) -> Result<Message, Status> {
        let prefix = self.receive(PREFIX_BYTES).await?;
        let wire_length = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]);
        let wire_bytes = self.within_limit(wire_length)?;
        let data = self.receive(wire_bytes).await?;
        let (length, plain) = match (prefix[0], data.last_chunk::<4>().copied()) {
            // Clients do not compress a message that would not shrink.
            (0, _) => (wire_length, Box::new(io::Cursor::new(data)) as Box<dyn Read + Send>),
            (1, Some(length)) => (u32::from_le_bytes(length), gzip_reader(data)),
            _ => return Err(malformed("it is neither plain nor gzip")),
        };
        let missing_bytes = self.within_limit(length)?;
        let is_long = missing_bytes > SHORT_PLAIN_BYTES_MAX || wire_bytes > SHORT_COMPRESSED_BYTES_MAX;
        let [a, b, c, d] = length.to_be_bytes();
        Ok(Message { prefix: vec![0, a, b, c, d], plain, missing_bytes, is_long })
    }

    fn within_limit(&self, length: u32) -> Result<usize, Status> {
        let max = self.message_bytes_max;
        usize::try_from(length).ok().filter(|bytes| *bytes <= max).ok_or_else(|| {
            let message =
                format!("the request has {length} bytes, and the limit is {max}, also with gzip: split it");
            ErrorDetail::new(ErrorCode::MessageTooLarge, message).into_status()
        })
    }

    async fn receive(&mut self, bytes: usize) -> Result<Bytes, Status> {
        let mut received = Vec::with_capacity(bytes);
        while received.len() < bytes {
            if !self.has_data().await? {
                return Err(malformed("the request ends in the middle of it"));
            }
            let taken = self.unread.len().min(bytes - received.len());
            received.extend_from_slice(&self.unread.split_to(taken));
        }
        Ok(Bytes::from(received))
    }

    /// Waits for unread bytes. Returns false at the end of the request.
    async fn has_data(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            let frame = poll_fn(|context| Pin::new(&mut self.wire).poll_frame(context)).await;
            let Some(Ok(data)) = frame.transpose()?.map(Frame::into_data) else { return Ok(false) };
            self.unread = data;
        }
        Ok(true)
    }
}

/// A message that has been received, and is being passed on.
struct Message {
    /// Empty once it has been passed on. The prefix of an empty message is also its end, so it waits for the checksum.
    prefix: Vec<u8>,
    plain: Box<dyn Read + Send>,
    missing_bytes: usize,
    is_long: bool,
}

impl Message {
    fn read_piece(&mut self) -> io::Result<Bytes> {
        let mut piece = std::mem::take(&mut self.prefix);
        let (start, bytes) = (piece.len(), self.missing_bytes.min(PIECE_BYTES_MAX));
        piece.resize(start + bytes, 0);
        self.plain.read_exact(&mut piece[start..])?;
        self.missing_bytes -= bytes;
        // Reading at the end verifies the checksum.
        if self.missing_bytes == 0 && self.plain.read(&mut [0])? > 0 {
            return Err(io::Error::other("it is longer than its gzip trailer says"));
        }
        Ok(Bytes::from(piece))
    }
}

fn malformed(reason: &str) -> Status {
    let message = format!(
        "a message cannot be decompressed: {reason}; send it as one gzip member, or without compression"
    );
    ErrorDetail::new(ErrorCode::InvalidRequest, message).into_status()
}

#[cfg(test)]
mod tests {
    use highwater_records::gzip_member;

    use super::*;

    fn framed(flag: u8, data: &[u8]) -> Vec<u8> {
        let mut message = vec![flag];
        message.extend(u32::try_from(data.len()).expect("small").to_be_bytes());
        message.extend(data);
        message
    }

    fn compressed(data: &[u8]) -> Vec<u8> {
        framed(1, &gzip_member(data).expect("compressed"))
    }

    fn body(wire: &[u8], frame_bytes: usize, budget: &InboundBudget) -> Body {
        let frames: Vec<Result<Bytes, Status>> =
            wire.chunks(frame_bytes).map(Bytes::copy_from_slice).map(Ok).collect();
        let request = http::Request::builder().header(ENCODING, "gzip");
        let request = request.body(Body::new(PlainBody(stream::iter(frames).boxed()))).expect("a request");
        decompressed(request, budget, 1 << 20).into_body()
    }

    async fn next(body: &mut Body) -> Option<Bytes> {
        let frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await?;
        Some(frame.expect("valid").into_data().expect("data"))
    }

    #[tokio::test]
    async fn compressed_and_plain_messages_come_out_plain_however_their_bytes_are_split() {
        let long = vec![7; 2 * PIECE_BYTES_MAX + 1];
        let wire = [compressed(&long), framed(0, b"plain"), compressed(b""), framed(0, b"")].concat();
        let expected = [framed(0, &long), framed(0, b"plain"), framed(0, b""), framed(0, b"")].concat();
        for frame_bytes in [1, 3, 100, wire.len()] {
            let (mut body, mut plain) = (body(&wire, frame_bytes, &InboundBudget::new(1 << 20)), Vec::new());
            while let Some(piece) = next(&mut body).await {
                plain.extend_from_slice(&piece);
            }
            assert!(plain == expected, "frames of {frame_bytes} bytes");
        }
    }

    #[tokio::test]
    async fn both_forms_of_a_message_are_reserved_before_it_is_decompressed() {
        let (arriving, plain) = (InboundBudget::new(10_000), InboundBudget::new(10_000));
        let wire = compressed(&[7; 9000]);
        let mut body = Body::new(InboundBody::new(body(&wire, 10, &arriving), plain.clone()));
        assert_eq!(next(&mut body).await.expect("the prefix").len(), PREFIX_BYTES);
        assert_eq!(arriving.bytes().free_bytes(), 10_000 - wire.len());
        assert_eq!(plain.bytes().free_bytes(), 1000 - PREFIX_BYTES);
    }
}
