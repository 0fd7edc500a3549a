//! Frames, the units that a connection transports.
//!
//! ```text
//! 0      1         3      7         7 + size
//! │ type │ channel │ size │ payload │ 0xce │
//! ```

use std::fmt;

use bytes::{Buf as _, Bytes, BytesMut};

use crate::decode_error::DecodeError;

/// Size of everything before the payload.
pub(crate) const FRAME_HEADER_BYTES: usize = 7;
/// The last octet of every frame.
pub(crate) const FRAME_END: u8 = 0xce;
/// Size of a frame without a payload.
pub(crate) const EMPTY_FRAME_BYTES: usize = FRAME_HEADER_BYTES + 1;

/// Number of a channel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ChannelNumber(pub u16);

impl ChannelNumber {
    /// Channel 0, for methods and heartbeats that concern the connection.
    pub const CONNECTION: Self = Self(0);
}

/// What a frame contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameKind {
    /// A method with its arguments.
    Method,
    /// The size and properties of a message. Follows a method that carries a message.
    Header,
    /// A part of a message's body.
    Body,
    /// A keep-alive from an idle peer.
    Heartbeat,
}

impl FrameKind {
    const ALL: [Self; 4] = [Self::Method, Self::Header, Self::Body, Self::Heartbeat];

    pub(crate) fn octet(self) -> u8 {
        match self {
            Self::Method => 1,
            Self::Header => 2,
            Self::Body => 3,
            Self::Heartbeat => 8,
        }
    }
}

impl fmt::Display for FrameKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Method => "method",
            Self::Header => "content header",
            Self::Body => "content body",
            Self::Heartbeat => "heartbeat",
        })
    }
}

/// The limits that client and server have negotiated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameLimits {
    /// Maximum size of a frame.
    pub frame_bytes_max: u32,
    /// The highest allowed channel number.
    pub channel_max: ChannelNumber,
}

/// A received frame with its payload still encoded. A closing connection ignores most frames, even if their payload is
/// invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// What the frame contains.
    pub kind: FrameKind,
    /// The channel.
    pub channel: ChannelNumber,
    /// The payload, as a slice of the received bytes.
    pub payload: Bytes,
}

/// The result of decoding the received bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decoded {
    /// A complete frame. It has been removed from the buffer.
    Frame(Frame),
    /// The frame is not complete yet.
    Incomplete {
        /// The minimum number of bytes to receive before the next attempt.
        missing: usize,
    },
}

impl Frame {
    /// Takes the next frame from the start of the received bytes.
    ///
    /// # Errors
    /// Returns an error if no valid frame starts here. The frames after it cannot be decoded either.
    pub fn decode(received: &mut BytesMut, limits: &FrameLimits) -> Result<Decoded, DecodeError> {
        let Some(&[octet, c0, c1, s0, s1, s2, s3]) = received.first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(Decoded::Incomplete { missing: EMPTY_FRAME_BYTES - received.len() });
        };
        let channel = ChannelNumber(u16::from_be_bytes([c0, c1]));
        let payload_bytes = u32::from_be_bytes([s0, s1, s2, s3]);
        let kind = FrameKind::ALL.into_iter().find(|kind| kind.octet() == octet);
        let kind = kind.ok_or(DecodeError::UnknownFrameType { octet })?;
        check_header(kind, channel, payload_bytes, limits)?;

        let end = FRAME_HEADER_BYTES + payload_bytes as usize;
        match received.get(end) {
            None => return Ok(Decoded::Incomplete { missing: end + 1 - received.len() }),
            Some(&FRAME_END) => {}
            Some(&found) => return Err(DecodeError::InvalidFrameEnd { found }),
        }
        received.advance(FRAME_HEADER_BYTES);
        let payload = received.split_to(payload_bytes as usize).freeze();
        received.advance(1);
        Ok(Decoded::Frame(Self { kind, channel, payload }))
    }
}

fn check_header(
    kind: FrameKind,
    channel: ChannelNumber,
    payload_bytes: u32,
    limits: &FrameLimits,
) -> Result<(), DecodeError> {
    // The negotiated maximum includes the frame's header and end, but some clients apply it to the payload alone. Like
    // RabbitMQ, accept their frames.
    if payload_bytes > limits.frame_bytes_max {
        return Err(DecodeError::FrameTooLarge { bytes: payload_bytes, max: limits.frame_bytes_max });
    }
    if channel > limits.channel_max {
        return Err(DecodeError::ChannelTooHigh { channel, max: limits.channel_max });
    }
    if kind == FrameKind::Heartbeat && channel != ChannelNumber::CONNECTION {
        return Err(DecodeError::HeartbeatOnChannel { channel });
    }
    Ok(())
}
