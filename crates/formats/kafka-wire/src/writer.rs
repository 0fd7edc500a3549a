//! Encodes a response into chunks for a vectored write. Large byte strings become separate chunks and are not
//! copied. All other values share one buffer, so that a response without records is a single chunk.

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::message::{Message, Version};

/// Byte strings of at least this size are not copied.
const SHARED_BYTES_MIN: usize = 1024;
/// Initial size of a frame's buffer. The response to a produce or fetch request for one partition fits, apart from the
/// records.
const FRAME_BUFFER_BYTES: usize = 256;
/// Size of the length at the start of a frame.
const LENGTH_BYTES: usize = 4;

/// Collects the encoded values of a message.
#[derive(Debug, Default)]
pub struct Writer {
    /// First chunk, unless it is still in `tail`. Stays writable, because a frame's length is known only at the end.
    head: BytesMut,
    /// Chunks between `head` and `tail`.
    chunks: Vec<Bytes>,
    tail: BytesMut,
}

impl Writer {
    /// Creates a writer for a frame. Reserves room for the frame's length.
    pub(crate) fn for_frame() -> Self {
        let mut tail = BytesMut::with_capacity(FRAME_BUFFER_BYTES);
        tail.put_bytes(0, LENGTH_BYTES);
        Self { tail, ..Self::default() }
    }

    /// Appends a copy of the bytes.
    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.tail.put_slice(bytes);
    }

    /// Appends the bytes, without copying them if they are large.
    pub(crate) fn append(&mut self, bytes: Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.put(&bytes);
            return;
        }
        self.end_chunk();
        self.chunks.push(bytes);
    }

    pub(crate) fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.tail.put_u8((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.tail.put_u8(value as u8);
    }

    /// Writes a compact length: 0 for null, otherwise the length plus 1.
    pub(crate) fn compact_length(&mut self, length: Option<usize>) {
        self.unsigned_varint(length.map_or(0, |length| wire_length(length) as u32 + 1));
    }

    pub(crate) fn tagged_fields(&mut self, fields: TaggedFields) {
        self.unsigned_varint(fields.0.len() as u32);
        for (tag, value) in fields.0 {
            self.unsigned_varint(tag);
            self.unsigned_varint(wire_length(value.size()) as u32);
            for chunk in value.into_chunks() {
                self.append(chunk);
            }
        }
    }

    fn size(&self) -> usize {
        self.head.len() + self.chunks.iter().map(Bytes::len).sum::<usize>() + self.tail.len()
    }

    fn end_chunk(&mut self) {
        if self.tail.is_empty() {
            return;
        }
        let chunk = self.tail.split();
        match self.head.is_empty() && self.chunks.is_empty() {
            true => self.head = chunk,
            false => self.chunks.push(chunk.freeze()),
        }
    }

    fn into_chunks(mut self) -> Vec<Bytes> {
        self.end_chunk();
        let mut chunks = Vec::with_capacity(1 + self.chunks.len());
        chunks.push(self.head.freeze());
        chunks.append(&mut self.chunks);
        chunks
    }

    /// Returns the chunks of a frame, which begins with its length. The writer must come from [`Writer::for_frame`].
    pub(crate) fn into_frame(mut self) -> Vec<Bytes> {
        let length = wire_length(self.size() - LENGTH_BYTES);
        self.end_chunk();
        self.head[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        self.into_chunks()
    }
}

/// Tagged fields of a message, ordered by tag.
#[derive(Debug, Default)]
pub(crate) struct TaggedFields(Vec<(u32, Writer)>);

impl TaggedFields {
    /// Adds a field, unless it has its default value.
    pub(crate) fn add<T: Message + PartialEq>(&mut self, tag: u32, value: &T, default: T, version: Version) {
        if *value != default {
            let mut writer = Writer::default();
            value.write(&mut writer, version);
            self.0.push((tag, writer));
        }
    }
}

/// Converts a length to the protocol's 32-bit integer. Messages are far smaller than its maximum of 2 GiB.
pub(crate) fn wire_length(length: usize) -> i32 {
    i32::try_from(length).expect("a response has less than 2 GiB")
}
