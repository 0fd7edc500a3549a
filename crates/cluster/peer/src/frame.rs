//! Frames, the unit of communication between nodes.
//!
//! A frame consists of a header, a protobuf message (`meta`, see `wire.rs`), and a payload of raw bytes
//! described by the message. Integers are little-endian.
//!
//! ```text
//!  0       4      5          8          12            16            24     28
//!  ├─magic─┼─kind─┼─reserved─┼─meta_len─┼─payload_len─┼─correlation─┼─crc──┼─meta…─┼─payload…─┤
//! ```
//!
//! - `crc` is the CRC32C of the preceding header fields and the meta. It does not cover the payload, because
//!   each batch in it has its own checksum, which the receiver verifies. The meta contains the checksums of
//!   everything else in the payload. The first 16 bytes of a batch are sent in the meta, because the batch's
//!   own checksum does not cover them.
//! - `correlation` is the same in a request and its reply. It is 0 in frames that do not belong to a request.
//! - `reserved` is written as zero and ignored when read.
//!
//! New kinds of frames may be added, but existing kinds never change. A receiver replies to an unknown kind
//! with an error and keeps the connection open. The header, the hello and the refusal are identical in all
//! protocol versions.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

use crate::error::PeerError;

/// Magic number at the start of every frame.
pub(crate) const MAGIC: [u8; 4] = *b"HWPR";
/// Length of a frame's header in bytes.
pub(crate) const HEADER_LEN: usize = 28;
const CRC_AT: usize = 24;

/// Kind of a frame. The numbers are part of the protocol and never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// First frame of a connection. Identifies the dialer and the node that it expects to reach.
    Hello,
    /// Accepts a connection and identifies the acceptor.
    Welcome,
    /// Rejects a connection and gives the reason.
    Refusal,
    /// Keeps a connection alive. Either end can send it. Has no reply.
    KeepAlive,
    /// A request to a replica. If it contains a large snapshot, only the first bytes are included, and the
    /// rest follows in chunks.
    Request,
    /// The next bytes of a snapshot.
    Chunk,
    /// Cancels a partially sent snapshot. Has no reply.
    Abandon,
    /// The reply to a request.
    Reply,
    /// Reports that a request was rejected. No part of the request was applied.
    Error,
    /// Asks for a promise of support: for a short time, the receiver neither votes against the sender nor
    /// campaigns in any group that the sender leads.
    Ping,
    /// Reply to a ping.
    Pong,
    /// A kind unknown to this build.
    Unknown(u8),
}

impl FrameKind {
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Hello => 1,
            Self::Welcome => 2,
            Self::Refusal => 3,
            Self::KeepAlive => 4,
            Self::Request => 5,
            Self::Chunk => 6,
            Self::Abandon => 7,
            Self::Reply => 8,
            Self::Error => 9,
            Self::Ping => 10,
            Self::Pong => 11,
            Self::Unknown(number) => number,
        }
    }

    pub(crate) fn from_number(number: u8) -> Self {
        match number {
            1 => Self::Hello,
            2 => Self::Welcome,
            3 => Self::Refusal,
            4 => Self::KeepAlive,
            5 => Self::Request,
            6 => Self::Chunk,
            7 => Self::Abandon,
            8 => Self::Reply,
            9 => Self::Error,
            10 => Self::Ping,
            11 => Self::Pong,
            number => Self::Unknown(number),
        }
    }
}

/// Number that matches a reply to its request. Unique within one lane between two processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Correlation(pub(crate) u64);

impl Correlation {
    /// Value in frames that do not belong to a request.
    pub(crate) const NONE: Self = Self(0);
}

/// Decoded header of a frame. Its lengths must be checked against
/// [`FrameLimits`](crate::frame_reader::FrameLimits) before use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    pub(crate) kind: FrameKind,
    pub(crate) meta_len: usize,
    pub(crate) payload_len: usize,
    pub(crate) correlation: Correlation,
    stated_crc: u32,
    own_crc: u32,
}

impl FrameHeader {
    /// Decodes a header.
    ///
    /// # Errors
    /// Returns an error if the bytes do not start with [`MAGIC`].
    pub(crate) fn decode(bytes: &[u8; HEADER_LEN]) -> Result<Self, PeerError> {
        let [m0, m1, m2, m3, kind, _, _, _, tail @ ..] = *bytes;
        if [m0, m1, m2, m3] != MAGIC {
            return Err(PeerError::NotAFrame { found: [m0, m1, m2, m3] });
        }
        let [a0, a1, a2, a3, b0, b1, b2, b3, c0, c1, c2, c3, c4, c5, c6, c7, d0, d1, d2, d3] = tail;
        Ok(Self {
            kind: FrameKind::from_number(kind),
            meta_len: u32::from_le_bytes([a0, a1, a2, a3]) as usize,
            payload_len: u32::from_le_bytes([b0, b1, b2, b3]) as usize,
            correlation: Correlation(u64::from_le_bytes([c0, c1, c2, c3, c4, c5, c6, c7])),
            stated_crc: u32::from_le_bytes([d0, d1, d2, d3]),
            own_crc: crc32c::crc32c(&bytes[..CRC_AT]),
        })
    }

    /// Verifies the checksum of the header and `meta`.
    ///
    /// # Errors
    /// Returns an error if the checksum does not match.
    pub(crate) fn check(&self, meta: &[u8]) -> Result<(), PeerError> {
        let found = crc32c::crc32c_append(self.own_crc, meta);
        if found != self.stated_crc {
            return Err(PeerError::Checksum { stated: self.stated_crc, found });
        }
        Ok(())
    }
}

/// A frame that was received completely and has a valid checksum.
#[derive(Debug)]
pub(crate) struct Arrived {
    pub(crate) kind: FrameKind,
    pub(crate) correlation: Correlation,
    pub(crate) meta: Bytes,
    pub(crate) payload: Bytes,
}

/// An outgoing frame. The header and meta share one buffer. The payload stays in its original buffers.
#[derive(Debug)]
pub(crate) struct Frame {
    head: Bytes,
    payload: Vec<Bytes>,
    len: usize,
}

impl Frame {
    /// Encodes a frame without copying the payload.
    ///
    /// # Errors
    /// Returns an error if the length of the meta or payload does not fit into the header.
    pub(crate) fn new(
        kind: FrameKind,
        correlation: Correlation,
        meta: &impl Message,
        payload: Vec<Bytes>,
    ) -> Result<Self, PeerError> {
        let meta_len = meta.encoded_len();
        let payload_len = payload.iter().map(Bytes::len).sum();
        let mut head = BytesMut::with_capacity(HEADER_LEN + meta_len);
        head.put_slice(&MAGIC);
        head.put_u8(kind.number());
        head.put_bytes(0, 3);
        head.put_u32_le(stated("meta", meta_len)?);
        head.put_u32_le(stated("payload", payload_len)?);
        head.put_u64_le(correlation.0);
        head.put_u32_le(0);
        meta.encode(&mut head).map_err(|error| PeerError::Malformed { problem: error.to_string() })?;
        let crc = crc32c::crc32c_append(crc32c::crc32c(&head[..CRC_AT]), &head[HEADER_LEN..]);
        head[CRC_AT..HEADER_LEN].copy_from_slice(&crc.to_le_bytes());
        Ok(Self { head: head.freeze(), payload, len: HEADER_LEN + meta_len + payload_len })
    }

    /// Creates a keep-alive frame.
    pub(crate) fn keep_alive() -> Self {
        let mut head = [0; HEADER_LEN];
        head[..4].copy_from_slice(&MAGIC);
        head[4] = FrameKind::KeepAlive.number();
        let crc = crc32c::crc32c(&head[..CRC_AT]);
        head[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        Self { head: Bytes::copy_from_slice(&head), payload: Vec::new(), len: HEADER_LEN }
    }

    /// Returns the total length of the frame in bytes.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the length of the meta in bytes.
    pub(crate) fn meta_len(&self) -> usize {
        self.head.len() - HEADER_LEN
    }

    /// Returns the length of the payload in bytes.
    pub(crate) fn payload_len(&self) -> usize {
        self.len - self.head.len()
    }

    /// Returns the frame's buffers in write order.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.head).chain(&self.payload)
    }
}

fn stated(part: &'static str, len: usize) -> Result<u32, PeerError> {
    u32::try_from(len).map_err(|_| PeerError::TooLong { part, len, max: u32::MAX as usize })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_own_number() {
        for number in 0..=u8::MAX {
            assert_eq!(FrameKind::from_number(number).number(), number);
        }
    }

    #[test]
    fn a_keep_alive_is_encoded_like_any_other_frame() {
        let built = Frame::new(FrameKind::KeepAlive, Correlation::NONE, &(), Vec::new()).unwrap();
        assert_eq!(Frame::keep_alive().head, built.head);
    }

    #[test]
    fn the_layout_is_what_the_ruler_says() {
        let frame =
            Frame::new(FrameKind::Reply, Correlation(0x0102_0304_0506_0708), &7_u32, vec![Bytes::from("ab")]);
        let frame = frame.unwrap();
        let bytes: Vec<u8> = frame.pieces().flatten().copied().collect();
        assert_eq!(bytes[..8], *b"HWPR\x08\0\0\0");
        assert_eq!(bytes[8..16], [2, 0, 0, 0, 2, 0, 0, 0]);
        assert_eq!(bytes[16..24], [8, 7, 6, 5, 4, 3, 2, 1]);
        assert_eq!(bytes[28..], *b"\x08\x07ab");
        assert_eq!(bytes.len(), frame.len());
    }
}
