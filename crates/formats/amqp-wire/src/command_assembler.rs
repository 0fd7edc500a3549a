//! Assembles a channel's frames into commands. A command is a method and, for some methods, the message that follows
//! it.
//!
//! ```text
//! method frame ─▶ header frame ─▶ body frames until the body has the size from the header
//! ```

use std::mem;

use bytes::{Bytes, BytesMut};

use crate::cursor::Cursor;
use crate::decode_error::{DecodeError, Malformed};
use crate::frame::{Frame, FrameKind};
use crate::methods::Method;
use crate::properties::Properties;

/// Body frames smaller than this are copied into a common buffer. Kept as a slice, even a small frame would keep its
/// whole receive buffer in memory. If a message has only one body frame, the frame is not copied.
const SMALL_FRAME_BYTES: usize = 4 << 10;

/// A complete command from a client or a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The method.
    pub method: Method,
    /// The message, if the method has one. Boxed, because it has many properties, and commands are moved often.
    pub content: Option<Box<Content>>,
}

/// A message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Content {
    /// The properties.
    pub properties: Properties,
    /// The body in one or more parts, none of which is empty.
    pub body: Vec<Bytes>,
}

/// Assembles the frames of one channel.
#[derive(Debug)]
pub struct CommandAssembler {
    body_bytes_max: u64,
    expected: Expected,
}

/// What the next frame must contain.
#[derive(Debug, Default)]
enum Expected {
    #[default]
    Method,
    Header(Method),
    Body(PartialMessage),
}

/// A message whose body is not complete yet.
#[derive(Debug)]
struct PartialMessage {
    method: Method,
    content: Box<Content>,
    /// Small frames received since the last part was added to the body.
    small: BytesMut,
    missing_bytes: usize,
}

impl CommandAssembler {
    /// Creates the assembler for a new channel. `body_bytes_max` is the maximum size of a message's body.
    pub fn new(body_bytes_max: u64) -> Self {
        Self { body_bytes_max, expected: Expected::Method }
    }

    /// Returns how many bytes of a message's body have yet to arrive.
    pub fn missing_bytes(&self) -> usize {
        match &self.expected {
            Expected::Body(message) => message.missing_bytes,
            Expected::Method | Expected::Header(_) => 0,
        }
    }

    /// Adds the next frame. Returns a command if the frame completes one. Ignores heartbeats.
    ///
    /// # Errors
    /// Returns an error if the frame is not valid. If the error's reply code closes only the channel, the client may
    /// already have sent more frames on this channel. Ignore these frames until the client confirms that the channel is
    /// closed.
    pub fn push(&mut self, frame: Frame) -> Result<Option<Command>, DecodeError> {
        if frame.kind == FrameKind::Heartbeat {
            return Ok(None);
        }
        match (mem::take(&mut self.expected), frame.kind) {
            (Expected::Method, FrameKind::Method) => {
                let method = Method::decode(&frame.payload)?;
                if method.has_content() {
                    self.expected = Expected::Header(method);
                    return Ok(None);
                }
                Ok(Some(Command { method, content: None }))
            }
            (Expected::Header(method), FrameKind::Header) => {
                let (properties, body_bytes) = self.read_header(&method, &frame.payload)?;
                let content = Box::new(Content { properties, body: Vec::new() });
                if body_bytes == 0 {
                    return Ok(Some(Command { method, content: Some(content) }));
                }
                let message =
                    PartialMessage { method, content, small: BytesMut::new(), missing_bytes: body_bytes };
                self.expected = Expected::Body(message);
                Ok(None)
            }
            (Expected::Body(mut message), FrameKind::Body) => {
                message.push(frame.payload)?;
                if message.missing_bytes > 0 {
                    self.expected = Expected::Body(message);
                    return Ok(None);
                }
                Ok(Some(Command { method: message.method, content: Some(message.content) }))
            }
            (expected, found) => Err(DecodeError::UnexpectedFrame { expected: expected.kind(), found }),
        }
    }

    /// Decodes a content header. Returns the properties of the message, and the size of its body.
    ///
    /// ```text
    /// 0       2        4           12               14
    /// │ class │ unused │ body size │ property flags │ properties │
    /// ```
    fn read_header(&self, method: &Method, payload: &Bytes) -> Result<(Properties, usize), DecodeError> {
        let id = method.id();
        let invalid = |reason: Malformed| DecodeError::InvalidContentHeader { method: id, reason };
        let mut rest = Cursor(payload);
        let found = u16::from_be_bytes(rest.array().map_err(invalid)?);
        if found != id.class_id {
            return Err(DecodeError::UnexpectedClass { expected: id.class_id, found });
        }
        let _unused: [u8; 2] = rest.array().map_err(invalid)?;
        let bytes = u64::from_be_bytes(rest.array().map_err(invalid)?);
        let too_large = DecodeError::MessageTooLarge { method: id, bytes, max: self.body_bytes_max };
        if bytes > self.body_bytes_max {
            return Err(too_large);
        }
        let body_bytes = usize::try_from(bytes).map_err(|_| too_large)?;
        let properties = Properties::decode(&payload.slice_ref(rest.0)).map_err(invalid)?;
        Ok((properties, body_bytes))
    }
}

impl Expected {
    fn kind(&self) -> FrameKind {
        match self {
            Self::Method => FrameKind::Method,
            Self::Header(_) => FrameKind::Header,
            Self::Body(_) => FrameKind::Body,
        }
    }
}

impl PartialMessage {
    /// Adds the payload of a body frame.
    fn push(&mut self, part: Bytes) -> Result<(), DecodeError> {
        let bytes = part.len();
        let missing = self.missing_bytes;
        self.missing_bytes = missing.checked_sub(bytes).ok_or(DecodeError::BodyTooLong { bytes, missing })?;
        let is_last = self.missing_bytes == 0;
        // The last frame of a message is often small. If no other small frame precedes it, it is not worth copying.
        if bytes < SMALL_FRAME_BYTES && !(is_last && self.small.is_empty()) {
            self.small.extend_from_slice(&part);
            if is_last {
                self.end_small_frames();
            }
            return Ok(());
        }
        self.end_small_frames();
        self.content.body.push(part);
        Ok(())
    }

    fn end_small_frames(&mut self) {
        if !self.small.is_empty() {
            self.content.body.push(self.small.split().freeze());
        }
    }
}
