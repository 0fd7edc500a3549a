//! Decodes the bytes of a frame.
//!
//! Every length and count is checked against the remaining bytes before memory is allocated. The memory for
//! decoded arrays is also limited, because an element can be much larger in memory than on the wire.

use bytes::{Buf as _, Bytes};

/// Memory that decoded arrays may use, in bytes per byte of the frame. Real requests need fewer than 10.
const ARRAY_BYTES_PER_BYTE: usize = 32;
/// Memory that decoded arrays may use in addition, in bytes, whatever the size of the frame.
const ARRAY_BYTES_MIN: usize = 4096;
/// A request that names each of a cluster's 200,000 partitions needs less than half of this.
const ARRAY_BYTES_MAX: usize = 64 << 20;
/// Maximum length of an encoded 32-bit varint.
const VARINT_BYTES_MAX: usize = 5;

/// Why a frame could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame ends too early.
    #[error("{needed} bytes expected, but the request ends after {left}")]
    Truncated {
        /// Bytes needed for the next value.
        needed: usize,
        /// Bytes left in the frame.
        left: usize,
    },
    /// Extra bytes follow the last field.
    #[error("{bytes} bytes follow the end of the request")]
    TrailingBytes {
        /// Number of bytes.
        bytes: usize,
    },
    /// A value is null although its field does not allow null.
    #[error("a required value is null")]
    UnexpectedNull,
    /// A string is not valid UTF-8.
    #[error("a string is not valid UTF-8")]
    NotUtf8,
    /// A varint is longer than 5 bytes or does not fit into 32 bits.
    #[error("a varint does not fit into 32 bits")]
    VarintTooLarge,
    /// The request's arrays would use too much memory for a request of this size.
    #[error("an array of {count} elements is too large for a request of this size")]
    ArrayTooLarge {
        /// Number of elements.
        count: usize,
    },
    /// The API is unknown.
    #[error("unknown API key {key}")]
    UnknownApi {
        /// The API key.
        key: i16,
    },
    /// The API does not support the version.
    #[error("version {version} of the {api} API is not supported")]
    UnsupportedVersion {
        /// Name of the API.
        api: &'static str,
        /// The requested version.
        version: i16,
    },
}

/// Reads the values in a frame one after another.
#[derive(Debug)]
pub struct Reader {
    bytes: Bytes,
    /// Memory that is left for decoded arrays, in bytes.
    array_bytes: usize,
}

impl Reader {
    /// Creates a reader for a frame. `frame` must not include the length prefix.
    pub fn new(frame: Bytes) -> Self {
        let array_bytes =
            ARRAY_BYTES_MIN + frame.len().saturating_mul(ARRAY_BYTES_PER_BYTE).min(ARRAY_BYTES_MAX);
        Self { bytes: frame, array_bytes }
    }

    /// Returns the memory that decoded arrays may still use.
    pub fn array_bytes_left(&self) -> usize {
        self.array_bytes
    }

    /// Returns a reader at the same position whose arrays may use at most this much memory.
    #[must_use]
    pub fn within(&self, array_bytes_max: usize) -> Self {
        Self { bytes: self.bytes.clone(), array_bytes: self.array_bytes.min(array_bytes_max) }
    }

    /// Checks that the whole frame has been read.
    ///
    /// # Errors
    /// Returns an error if bytes are left.
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.bytes.len() {
            0 => Ok(()),
            bytes => Err(DecodeError::TrailingBytes { bytes }),
        }
    }

    /// Returns the next `count` bytes as a slice of the frame.
    pub(crate) fn take(&mut self, count: usize) -> Result<Bytes, DecodeError> {
        self.check_left(count)?;
        Ok(self.bytes.split_to(count))
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.check_left(N)?;
        let mut array = [0; N];
        self.bytes.copy_to_slice(&mut array);
        Ok(array)
    }

    fn check_left(&self, needed: usize) -> Result<(), DecodeError> {
        let left = self.bytes.len();
        if needed > left { Err(DecodeError::Truncated { needed, left }) } else { Ok(()) }
    }

    pub(crate) fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0_u64;
        for place in 0..VARINT_BYTES_MAX {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << (7 * place);
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| DecodeError::VarintTooLarge);
            }
        }
        Err(DecodeError::VarintTooLarge)
    }

    /// Reads a compact length: 0 for null, otherwise the length plus 1.
    pub(crate) fn compact_length(&mut self) -> Result<Option<usize>, DecodeError> {
        Ok(self.unsigned_varint()?.checked_sub(1).map(|length| length as usize))
    }

    /// Checks that the rest of the frame can contain `count` elements, and creates a vector for them.
    pub(crate) fn vec_for<T>(&mut self, count: usize) -> Result<Vec<T>, DecodeError> {
        // Every element takes at least one byte, because no array has elements without fields.
        self.check_left(count)?;
        let needed = count.saturating_mul(size_of::<T>());
        let left = self.array_bytes.checked_sub(needed).ok_or(DecodeError::ArrayTooLarge { count })?;
        self.array_bytes = left;
        Ok(Vec::with_capacity(count))
    }

    /// Reads the tagged fields at the end of a message. Calls `read` with the tag and the contents of each
    /// field. `read` can ignore unknown tags.
    pub(crate) fn tagged_fields(
        &mut self,
        mut read: impl FnMut(u32, &mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        for _ in 0..self.unsigned_varint()? {
            let tag = self.unsigned_varint()?;
            let size = self.unsigned_varint()? as usize;
            let mut field = Self { bytes: self.take(size)?, array_bytes: self.array_bytes };
            read(tag, &mut field)?;
            self.array_bytes = field.array_bytes;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn millions_of_empty_names_are_refused_before_they_take_memory() {
        let count = 4 << 20;
        let mut reader = Reader::new(vec![1_u8; count].into());
        assert_eq!(reader.vec_for::<String>(count), Err(DecodeError::ArrayTooLarge { count }));
        assert!(reader.vec_for::<String>(200_000).is_ok());
    }
}
