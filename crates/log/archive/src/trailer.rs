//! The end of each object in the bucket. All integers are little-endian.
//!
//! ```text
//!                  -24       -16      -12        -8         0
//!  ┄─ protobuf ─────┼─ length ─┼─ CRC ──┼─ version ─┼─ magic ─┤
//! ```
//!
//! Length and CRC32C are those of the protobuf message.

use bytes::{Buf as _, BufMut as _, Bytes};
use highwater_records::RecordsError;

/// Version 1 has no packs.
const VERSION: u32 = 2;
const LEN: usize = size_of::<u64>() + 2 * size_of::<u32>() + size_of::<[u8; 8]>();
const _: () = assert!(LEN == 24);

/// What an object has before its trailer.
pub(crate) struct Body {
    pub(crate) data: Bytes,
    /// The protobuf message, whose checksum is right.
    pub(crate) description: Bytes,
}

/// Why bytes are no valid object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The magic bytes are missing.
    #[error("it is cut short, or is another kind of file")]
    Magic,
    /// A later build wrote it.
    #[error("it has format version {0}, and this program reads up to {VERSION}: use a newer one")]
    Newer(u32),
    /// A part other than a block has a wrong checksum, or makes no sense.
    #[error("its {0} is damaged")]
    Part(&'static str),
    /// The block at this position has a wrong checksum.
    #[error("its block at byte {0} is damaged")]
    Block(u64),
    /// The checksums are right, but a batch is not.
    #[error("a batch is invalid: {0}")]
    Batch(#[from] RecordsError),
}

/// Appends the trailer to a protobuf message.
pub(crate) fn encode(description: Vec<u8>, magic: &[u8; 8]) -> Bytes {
    let length = description.len();
    let crc = crc32c::crc32c(&description);
    let mut out = description;
    out.put_u64_le(length as u64);
    out.put_u32_le(crc);
    out.put_u32_le(VERSION);
    out.put_slice(magic);
    assert_eq!(out.len(), length + LEN);
    out.into()
}

pub(crate) fn decode(mut bytes: Bytes, magic: &[u8; 8]) -> Result<Body, FormatError> {
    if bytes.len() < LEN || !bytes.ends_with(magic) {
        return Err(FormatError::Magic);
    }
    let mut trailer = bytes.split_off(bytes.len() - LEN);
    let length = trailer.get_u64_le();
    let crc = trailer.get_u32_le();
    let version = trailer.get_u32_le();
    if version > VERSION {
        return Err(FormatError::Newer(version));
    }
    let start = usize::try_from(length).ok().and_then(|length| bytes.len().checked_sub(length));
    let description = bytes.split_off(start.ok_or(FormatError::Part("description"))?);
    if version == 0 || crc32c::crc32c(&description) != crc {
        return Err(FormatError::Part("description"));
    }
    Ok(Body { data: bytes, description })
}
