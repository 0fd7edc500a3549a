//! Encodes frames into chunks for a vectored write. Large parts of message bodies become chunks of their own and
//! are not copied.

use std::mem;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::command_assembler::Content;
use crate::field::wire_length;
use crate::frame::{ChannelNumber, EMPTY_FRAME_BYTES, FRAME_END, FRAME_HEADER_BYTES, FrameKind};
use crate::methods::Method;

/// Parts of a body with at least this size are not copied.
const SHARED_BYTES_MIN: usize = 1024;
/// Position of the payload's size in a frame.
const SIZE_AT: usize = 3;

/// Collects encoded frames until they are written to the connection.
#[derive(Debug)]
pub struct FrameWriter {
    /// Maximum size of a body frame's payload.
    body_frame_bytes_max: usize,
    /// Everything before `tail`.
    chunks: Vec<Bytes>,
    chunks_bytes: usize,
    tail: BytesMut,
}

impl FrameWriter {
    /// Creates a writer. `frame_bytes_max` is the negotiated maximum size of a frame, at least 4096.
    pub fn new(frame_bytes_max: u32) -> Self {
        let mut writer =
            Self { body_frame_bytes_max: 0, chunks: Vec::new(), chunks_bytes: 0, tail: BytesMut::new() };
        writer.set_frame_bytes_max(frame_bytes_max);
        writer
    }

    /// Sets the maximum size of the frames that are added from now on.
    pub fn set_frame_bytes_max(&mut self, frame_bytes_max: u32) {
        self.body_frame_bytes_max = (frame_bytes_max as usize).saturating_sub(EMPTY_FRAME_BYTES).max(1);
    }

    /// Adds a method without a message.
    pub fn method(&mut self, channel: ChannelNumber, method: impl Into<Method>) {
        let method = method.into();
        self.frame(FrameKind::Method, channel, |out| method.encode(out));
    }

    /// Adds a method and its message. The body is split into frames of the negotiated size. Properties cannot be split,
    /// so the frame that contains them can exceed the negotiated size. This happens only if the producer of the message
    /// negotiated larger frames.
    pub fn method_with_content(
        &mut self,
        channel: ChannelNumber,
        method: impl Into<Method>,
        content: &Content,
    ) {
        let method = method.into();
        let mut missing_bytes: usize = content.body.iter().map(Bytes::len).sum();
        self.frame(FrameKind::Method, channel, |out| method.encode(out));
        self.frame(FrameKind::Header, channel, |out| {
            out.put_u16(method.id().class_id);
            out.put_u16(0);
            out.put_u64(missing_bytes as u64);
            content.properties.encode(out);
        });
        // Bytes that still fit into the current body frame.
        let mut room = 0;
        for part in &content.body {
            let mut part = part.clone();
            while !part.is_empty() {
                if room == 0 {
                    room = missing_bytes.min(self.body_frame_bytes_max);
                    missing_bytes -= room;
                    self.frame_header(FrameKind::Body, channel, room);
                }
                let slice = part.split_to(part.len().min(room));
                room -= slice.len();
                self.append(slice);
                if room == 0 {
                    self.tail.put_u8(FRAME_END);
                }
            }
        }
    }

    /// Adds a heartbeat.
    pub fn heartbeat(&mut self) {
        self.frame(FrameKind::Heartbeat, ChannelNumber::CONNECTION, |_| ());
    }

    /// Returns the total size of the frames that were added since the last call of [`take`](Self::take).
    pub fn size(&self) -> usize {
        self.chunks_bytes + self.tail.len()
    }

    /// Removes the frames and returns them as chunks.
    pub fn take(&mut self) -> Vec<Bytes> {
        self.end_chunk();
        self.chunks_bytes = 0;
        mem::take(&mut self.chunks)
    }

    /// Adds a frame whose size is not known until its payload has been written.
    fn frame(&mut self, kind: FrameKind, channel: ChannelNumber, write: impl FnOnce(&mut BytesMut)) {
        let start = self.tail.len();
        self.frame_header(kind, channel, 0);
        write(&mut self.tail);
        let size = wire_length(self.tail.len() - start - FRAME_HEADER_BYTES);
        self.tail[start + SIZE_AT..start + FRAME_HEADER_BYTES].copy_from_slice(&size.to_be_bytes());
        self.tail.put_u8(FRAME_END);
    }

    fn frame_header(&mut self, kind: FrameKind, channel: ChannelNumber, payload_bytes: usize) {
        self.tail.put_u8(kind.octet());
        self.tail.put_u16(channel.0);
        self.tail.put_u32(wire_length(payload_bytes));
    }

    /// Appends a part of a body. Large parts are not copied.
    fn append(&mut self, bytes: Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.tail.put_slice(&bytes);
            return;
        }
        self.end_chunk();
        self.push_chunk(bytes);
    }

    fn end_chunk(&mut self) {
        if !self.tail.is_empty() {
            let tail = self.tail.split().freeze();
            self.push_chunk(tail);
        }
    }

    fn push_chunk(&mut self, chunk: Bytes) {
        self.chunks_bytes += chunk.len();
        self.chunks.push(chunk);
    }
}
