//! Errors for invalid input from the peer, and the reply code that reports each error.

use crate::frame::{ChannelNumber, FrameKind};
use crate::method::MethodId;
use crate::reply_code::ReplyCode;

/// Why a frame was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame exceeds the negotiated size.
    #[error("a frame of {bytes} bytes exceeds the negotiated maximum of {max} bytes")]
    FrameTooLarge {
        /// Size of the payload.
        bytes: u32,
        /// The maximum.
        max: u32,
    },
    /// The frame does not end with the frame-end octet.
    #[error("a frame ends with the octet {found:#04x} instead of 0xce")]
    InvalidFrameEnd {
        /// The octet in its place.
        found: u8,
    },
    /// The type of the frame is unknown.
    #[error("unknown frame type {octet}")]
    UnknownFrameType {
        /// The first octet of the frame.
        octet: u8,
    },
    /// The channel number exceeds the negotiated maximum.
    #[error("channel number {} exceeds the negotiated maximum of {}", .channel.0, .max.0)]
    ChannelTooHigh {
        /// Channel on which the frame was sent.
        channel: ChannelNumber,
        /// The maximum.
        max: ChannelNumber,
    },
    /// A heartbeat arrived on a channel other than 0.
    #[error("a heartbeat arrived on channel {}, but heartbeats are only allowed on channel 0", .channel.0)]
    HeartbeatOnChannel {
        /// Channel on which the frame was sent.
        channel: ChannelNumber,
    },
    /// A frame of this kind cannot follow the previous frame on its channel.
    #[error("expected a {expected} frame, but a {found} frame arrived")]
    UnexpectedFrame {
        /// The only kind of frame that is allowed here.
        expected: FrameKind,
        /// Kind of the received frame.
        found: FrameKind,
    },
    /// The class in the content header differs from the class of the method.
    #[error("expected a content header of class {expected}, but one of class {found} arrived")]
    UnexpectedClass {
        /// Class of the method.
        expected: u16,
        /// Class in the content header.
        found: u16,
    },
    /// The method is unknown.
    #[error("unknown method {method}")]
    UnknownMethod {
        /// The method.
        method: MethodId,
    },
    /// The arguments of a method are not valid.
    #[error("the arguments of {method} are not valid: {reason}")]
    InvalidMethod {
        /// The method.
        method: MethodId,
        /// What is wrong.
        reason: Malformed,
    },
    /// A content header is not valid.
    #[error("the content header of {method} is not valid: {reason}")]
    InvalidContentHeader {
        /// Method that the header belongs to.
        method: MethodId,
        /// What is wrong.
        reason: Malformed,
    },
    /// A message is larger than the server allows.
    #[error("message size {bytes} is larger than configured max size {max}")]
    MessageTooLarge {
        /// Method that the message belongs to.
        method: MethodId,
        /// Size of the message's body.
        bytes: u64,
        /// The maximum.
        max: u64,
    },
    /// A body frame has more bytes than the content header announced.
    #[error("a body frame has {bytes} bytes, but the message has only {missing} bytes left")]
    BodyTooLong {
        /// Size of the frame's payload.
        bytes: usize,
        /// Number of bytes still missing from the message.
        missing: usize,
    },
}

impl DecodeError {
    /// Returns the reply code to send when closing the channel or connection. RabbitMQ sends the same code, except for
    /// errors that it reports as internal errors.
    pub fn reply_code(&self) -> ReplyCode {
        match self {
            Self::FrameTooLarge { .. }
            | Self::InvalidFrameEnd { .. }
            | Self::UnknownFrameType { .. }
            | Self::BodyTooLong { .. } => ReplyCode::FrameError,
            Self::ChannelTooHigh { .. } => ReplyCode::NotAllowed,
            Self::HeartbeatOnChannel { .. } | Self::UnexpectedFrame { .. } | Self::UnexpectedClass { .. } => {
                ReplyCode::UnexpectedFrame
            }
            Self::UnknownMethod { .. } => ReplyCode::NotImplemented,
            Self::InvalidMethod { .. } | Self::InvalidContentHeader { .. } => ReplyCode::SyntaxError,
            Self::MessageTooLarge { .. } => ReplyCode::PreconditionFailed,
        }
    }

    /// Returns the method that caused the error, if it is known.
    pub fn method(&self) -> Option<MethodId> {
        match self {
            Self::UnknownMethod { method }
            | Self::InvalidMethod { method, .. }
            | Self::InvalidContentHeader { method, .. }
            | Self::MessageTooLarge { method, .. } => Some(*method),
            _ => None,
        }
    }
}

/// Why the values in a frame could not be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The bytes end too early.
    #[error("{needed} bytes expected, but only {left} are left")]
    Truncated {
        /// Bytes needed for the next value.
        needed: usize,
        /// Bytes that are left.
        left: usize,
    },
    /// Extra bytes follow the last value.
    #[error("{bytes} bytes follow the last value")]
    TrailingBytes {
        /// Number of bytes.
        bytes: usize,
    },
    /// A field table has a value of an unknown type.
    #[error("a field table has a value of the unknown type {:?}", char::from(*.tag))]
    UnknownValueType {
        /// The type tag.
        tag: u8,
    },
    /// Field tables and arrays are nested too deeply.
    #[error("field tables and arrays are nested more than {max} levels deep")]
    NestedTooDeep {
        /// The maximum.
        max: usize,
    },
    /// The property flags have undefined bits set.
    #[error("the property flags {flags:#06x} contain unknown properties")]
    UnknownProperties {
        /// The flags.
        flags: u16,
    },
}
