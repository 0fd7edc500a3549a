//! Takes values from the front of a slice. Every length is checked against the remaining bytes.

use crate::decode_error::Malformed;

/// The bytes that have not been read yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let left = self.0.len();
        let (taken, rest) =
            self.0.split_at_checked(count).ok_or(Malformed::Truncated { needed: count, left })?;
        self.0 = rest;
        Ok(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let left = self.0.len();
        let (taken, rest) = self.0.split_first_chunk().ok_or(Malformed::Truncated { needed: N, left })?;
        self.0 = rest;
        Ok(*taken)
    }

    /// Reads a string with an 8-bit length prefix.
    pub(crate) fn short_string(&mut self) -> Result<&'a [u8], Malformed> {
        let [length] = self.array()?;
        self.take(usize::from(length))
    }

    /// Reads a string, table or array with a 32-bit length prefix.
    pub(crate) fn long_string(&mut self) -> Result<&'a [u8], Malformed> {
        let length = u32::from_be_bytes(self.array()?);
        self.take(length as usize)
    }

    /// Checks that everything has been read.
    pub(crate) fn finish(self) -> Result<(), Malformed> {
        match self.0.len() {
            0 => Ok(()),
            bytes => Err(Malformed::TrailingBytes { bytes }),
        }
    }
}
