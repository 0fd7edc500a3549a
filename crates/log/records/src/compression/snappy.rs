//! Snappy compression. Kafka's clients use the stream format of snappy-java, but a few old clients write a
//! single raw block.
//!
//! ```text
//! byte  0                       8         12        16
//!       +-----------------------+---------+---------+--------+=======+--------+=======+
//!       | 82 53 4e 41 50 50 59 0| version | oldest  | length | block | length | block | …
//!       |     "\x82SNAPPY\0"    | (1)     | reader  |        | (raw) |        |       |
//!       +-----------------------+---------+---------+--------+=======+--------+=======+
//! ```
//!
//! Integers are big-endian. Blocks are decompressed one at a time. A decompressed block is at most
//! `EXPANSION_MAX` times as large as its compressed data, so a larger claimed size is rejected before memory is
//! allocated for it.

use std::io;

use bytes::{Buf, Bytes};

const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
const STREAM_HEADER_LEN: usize = 16;
/// Version written by snappy-java, and the latest one supported here.
const VERSION: u32 = 1;
/// Uncompressed block size, as in snappy-java.
const BLOCK_BYTES: usize = 32 << 10;
/// Maximum ratio of decompressed to compressed size. A copy element produces at most 64 bytes and takes at
/// least two bytes of input.
const EXPANSION_MAX: usize = 32;

pub(super) fn compress(records: &[u8]) -> io::Result<Vec<u8>> {
    let mut out = Vec::with_capacity(STREAM_HEADER_LEN + records.len() / 2);
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&VERSION.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in records.chunks(BLOCK_BYTES) {
        let compressed = encoder.compress_vec(block).map_err(io::Error::from)?;
        let len = u32::try_from(compressed.len()).map_err(io::Error::other)?;
        out.extend_from_slice(&len.to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    Ok(out)
}

/// Decompresses the blocks in sequence.
pub(super) struct Blocks {
    compressed: Bytes,
    /// `true` for the stream format: a stream header, followed by length-prefixed blocks. `false` for a single
    /// raw block.
    framed: bool,
    block: Vec<u8>,
    /// Number of bytes of `block` already read.
    position: usize,
}

impl Blocks {
    pub(super) fn new(compressed: Bytes) -> Self {
        Self { compressed, framed: false, block: Vec::new(), position: 0 }
    }

    /// Reads into `out`. Fails with [`io::ErrorKind::FileTooLarge`] if a block would decompress to more than
    /// `bytes_left` bytes.
    pub(super) fn read(&mut self, out: &mut [u8], bytes_left: usize) -> io::Result<usize> {
        while self.position == self.block.len() {
            if self.compressed.is_empty() {
                return Ok(0);
            }
            let block = self.next_block()?;
            self.decompress(&block, bytes_left)?;
        }
        let len = out.len().min(self.block.len() - self.position);
        out[..len].copy_from_slice(&self.block[self.position..self.position + len]);
        self.position += len;
        Ok(len)
    }

    fn next_block(&mut self) -> io::Result<Bytes> {
        if !self.framed {
            if !self.compressed.starts_with(&MAGIC) {
                return Ok(std::mem::take(&mut self.compressed));
            }
            self.stream_header()?;
            self.framed = true;
        }
        let stated =
            self.compressed.try_get_u32().map_err(|_| damaged("the stream ends within a block's length"))?;
        match usize::try_from(stated) {
            Ok(len) if len <= self.compressed.len() => Ok(self.compressed.split_to(len)),
            _ => Err(damaged(&format!("a block of {stated} bytes where {} remain", self.compressed.len()))),
        }
    }

    fn stream_header(&mut self) -> io::Result<()> {
        if self.compressed.len() < STREAM_HEADER_LEN {
            return Err(damaged("the stream ends within its header"));
        }
        self.compressed.advance(MAGIC.len());
        let (_version, oldest_reader) = (self.compressed.get_u32(), self.compressed.get_u32());
        if oldest_reader > VERSION {
            return Err(damaged(&format!(
                "the stream needs a reader of version {oldest_reader}, this is {VERSION}"
            )));
        }
        Ok(())
    }

    fn decompress(&mut self, block: &[u8], bytes_left: usize) -> io::Result<()> {
        let stated = snap::raw::decompress_len(block).map_err(io::Error::from)?;
        if stated > bytes_left {
            return Err(io::Error::from(io::ErrorKind::FileTooLarge));
        }
        if stated > block.len().saturating_mul(EXPANSION_MAX) {
            return Err(damaged(&format!("{} bytes cannot decompress to the stated {stated}", block.len())));
        }
        self.block.resize(stated, 0);
        self.position = 0;
        let len = snap::raw::Decoder::new().decompress(block, &mut self.block).map_err(io::Error::from)?;
        self.block.truncate(len);
        Ok(())
    }
}

fn damaged(detail: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, detail)
}
