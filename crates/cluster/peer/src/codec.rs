//! Converts the consensus crate's messages to and from frames.
//!
//! Batch bodies are never copied. An outgoing frame references the body as one of its buffers, and a received
//! batch references its part of the frame.

mod ping;
mod raft_types;
mod reply;
mod request;
mod snapshot;

use bytes::Bytes;

pub(crate) use ping::{decode_ping, pong_frame};
pub(crate) use reply::{decode_reply, failure_frame, reply_frame, shortened};
pub(crate) use request::{Body, Decoded, decode_request, encode_request};
pub(crate) use snapshot::{SnapshotHead, StateSender, check_chunk};

use crate::error::PeerError;
use crate::frame::{Arrived, FrameHeader, FrameKind, HEADER_LEN};
use crate::handshake;
use crate::lane::Lane;

/// Decodes `bytes` as a single frame on `lane`, with the same checks as on a connection. For tests with
/// malformed input.
///
/// # Errors
/// Returns an error if a node that receives the frame would reply with an error or close the connection.
pub fn decode_frame(lane: Lane, bytes: &Bytes) -> Result<(), PeerError> {
    let header = FrameHeader::decode(bytes.first_chunk::<HEADER_LEN>().ok_or(PeerError::CutShort)?)?;
    let limits = match header.kind {
        FrameKind::Hello | FrameKind::Welcome | FrameKind::Refusal => handshake::LIMITS,
        _ => lane.frame_limits(),
    };
    limits.check(&header)?;
    let meta_end = HEADER_LEN + header.meta_len;
    if bytes.len() != meta_end + header.payload_len {
        return Err(PeerError::CutShort);
    }
    let (meta, payload) = (bytes.slice(HEADER_LEN..meta_end), bytes.slice(meta_end..));
    header.check(&meta)?;
    let frame = Arrived { kind: header.kind, correlation: header.correlation, meta, payload };
    match header.kind {
        FrameKind::Hello => handshake::decode_hello(&frame).map(drop),
        FrameKind::Welcome | FrameKind::Refusal => handshake::decode_hello_reply(&frame).map(drop),
        FrameKind::Request => decode_request(&frame).map(drop),
        FrameKind::Chunk => check_chunk(&frame).map(drop),
        FrameKind::Reply | FrameKind::Error | FrameKind::Pong => decode_reply(&frame).map(drop),
        FrameKind::Ping => decode_ping(&frame).map(drop),
        FrameKind::KeepAlive | FrameKind::Abandon => Ok(()),
        FrameKind::Unknown(kind) => Err(PeerError::Unexpected { kind, expected: "a known kind" }),
    }
}

fn malformed(problem: impl Into<String>) -> PeerError {
    PeerError::Malformed { problem: problem.into() }
}

/// Checks that a frame has no payload.
fn no_payload(frame: &Arrived) -> Result<(), PeerError> {
    match frame.payload.len() {
        0 => Ok(()),
        len => Err(malformed(format!("{len} bytes of payload in a frame that has none"))),
    }
}

#[cfg(test)]
mod tests;
