//! Compression codecs, with the framing used by Kafka. Decompression is streamed and stops at an output
//! limit, which protects against decompression bombs. Lengths claimed by the compressed data are checked
//! before memory is allocated for them.

mod gzip;
mod lz4;
mod snappy;

use std::io::{self, Read, Write};

use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use flate2::write::GzEncoder;

use crate::attributes::Compression;
use crate::error::RecordsError;
use crate::record_input::from_io;

/// Maximum accepted window size of a Zstandard frame, as a base-2 logarithm. Kafka's highest compression level
/// (22) uses this size. The decoder fills the window's memory only as it produces output.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// Size of the buffer that codecs write their output to, in bytes. Reading and verifying must use the same
/// size, because some kinds of corruption in Zstandard frames are detected only with certain buffer sizes.
pub(crate) const READ_BYTES: usize = 16 << 10;
/// Kafka's default compression levels.
const ZSTD_LEVEL: i32 = 3;
const GZIP_LEVEL: u32 = 6;
/// Window size for a chosen level of Zstandard, as a base-2 logarithm. Level 3 has the same. The window limits the
/// encoder's tables to about 32 MiB. Without it, level 22 takes hundreds of MiB for a large batch.
const ZSTD_ENCODER_WINDOW_LOG: u32 = 21;

/// Compresses `records` at the codec's default level.
pub(crate) fn compress(compression: Compression, records: &[u8]) -> Result<Vec<u8>, RecordsError> {
    let compressed = match compression {
        Compression::None => Ok(records.to_vec()),
        Compression::Gzip => gzip_member(records),
        Compression::Snappy => snappy::compress(records),
        Compression::Lz4 => lz4::compress(records),
        Compression::Zstd => zstd::stream::encode_all(records, ZSTD_LEVEL),
    };
    compressed.map_err(|error| RecordsError::Compress { compression, detail: error.to_string() })
}

/// Compresses `records` at `level`, or at the codec's default. Only gzip and Zstandard have levels.
pub(crate) fn compress_at(
    compression: Compression,
    level: Option<i32>,
    records: &[u8],
) -> Result<Vec<u8>, RecordsError> {
    let compressed = match (compression, level) {
        (Compression::Gzip, Some(level)) => gzip_member_at(level.clamp(1, 9).unsigned_abs(), records),
        (Compression::Zstd, Some(level)) => zstd_frame_at(level, records),
        _ => return compress(compression, records),
    };
    compressed.map_err(|error| RecordsError::Compress { compression, detail: error.to_string() })
}

/// Compresses in one call, so that the encoder knows the size and takes small tables for a small batch.
fn zstd_frame_at(level: i32, records: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = zstd::bulk::Compressor::new(level)?;
    encoder.window_log(ZSTD_ENCODER_WINDOW_LOG)?;
    encoder.compress(records)
}

/// Returns a reader of the data in a gzip stream. The caller must limit how much it reads.
pub fn gzip_reader(compressed: Bytes) -> Box<dyn Read + Send> {
    Box::new(gzip::Members::new(compressed))
}

/// Compresses data into one gzip member.
pub fn gzip_member(data: &[u8]) -> io::Result<Vec<u8>> {
    gzip_member_at(GZIP_LEVEL, data)
}

fn gzip_member_at(level: u32, data: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::new(level));
    encoder.write_all(data)?;
    encoder.finish()
}

/// Decompresses all of `compressed`. Fails if the output exceeds `bytes_max`.
pub(crate) fn decompress(
    compression: Compression,
    compressed: Bytes,
    bytes_max: usize,
) -> Result<Bytes, RecordsError> {
    if compression == Compression::None {
        return Ok(compressed);
    }
    let mut stream = Decompressor::new(compression, compressed, bytes_max)?;
    let (mut records, mut len) = (Vec::new(), 0);
    loop {
        records.resize(len + READ_BYTES, 0);
        match stream.read(&mut records[len..]).map_err(|error| from_io(compression, error))? {
            0 => break,
            more => len += more,
        }
    }
    records.truncate(len);
    Ok(Bytes::from(records))
}

/// A stream of decompressed bytes that fails once its output exceeds the limit.
pub(crate) struct Decompressor {
    codec: Codec,
    compression: Compression,
    compressed_bytes: usize,
    bytes_max: usize,
    /// Number of output bytes left before the limit is reached.
    bytes_left: usize,
}

enum Codec {
    None(Reader<Bytes>),
    Gzip(Box<gzip::Members>),
    Snappy(snappy::Blocks),
    Lz4(lz4::Frame),
    Zstd(zstd::stream::read::Decoder<'static, Reader<Bytes>>),
}

impl Decompressor {
    pub(crate) fn new(
        compression: Compression,
        compressed: Bytes,
        bytes_max: usize,
    ) -> Result<Self, RecordsError> {
        let compressed_bytes = compressed.len();
        let codec = Codec::open(compression, compressed).map_err(|error| from_io(compression, error))?;
        Ok(Self { codec, compression, compressed_bytes, bytes_max, bytes_left: bytes_max })
    }

    fn too_large(&self) -> io::Error {
        io::Error::other(RecordsError::DecompressedTooLarge {
            compression: self.compression,
            compressed_bytes: self.compressed_bytes,
            max: self.bytes_max,
        })
    }
}

impl Codec {
    fn open(compression: Compression, compressed: Bytes) -> io::Result<Self> {
        Ok(match compression {
            Compression::None => Self::None(compressed.reader()),
            Compression::Gzip => Self::Gzip(Box::new(gzip::Members::new(compressed))),
            Compression::Snappy => Self::Snappy(snappy::Blocks::new(compressed)),
            Compression::Lz4 => Self::Lz4(lz4::Frame::new(compressed)?),
            Compression::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(compressed.reader())?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                Self::Zstd(decoder)
            }
        })
    }
}

impl Read for Decompressor {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        // Request one byte more than allowed, to detect output beyond the limit.
        let room = out.len().min(self.bytes_left.saturating_add(1));
        let out = &mut out[..room];
        let len = match &mut self.codec {
            Codec::None(source) => source.read(out)?,
            Codec::Gzip(decoder) => decoder.read(out)?,
            Codec::Snappy(blocks) => match blocks.read(out, self.bytes_left) {
                Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                    return Err(self.too_large());
                }
                read => read?,
            },
            Codec::Lz4(frame) => frame.read(out)?,
            Codec::Zstd(decoder) => decoder.read(out)?,
        };
        match self.bytes_left.checked_sub(len) {
            Some(left) => self.bytes_left = left,
            None => return Err(self.too_large()),
        }
        Ok(len)
    }
}
