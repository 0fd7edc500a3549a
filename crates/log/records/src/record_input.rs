//! Inputs for the record decoder: a buffer or a stream. Records decoded from a buffer are slices of it. A
//! stream is only used to validate records. Validation keeps no records, so a fixed-size buffer is enough.

use std::io::{self, BufRead};

use bytes::{Buf, Bytes};

use crate::attributes::Compression;
use crate::error::RecordsError;

/// Value of `remaining_max` for streams of unknown length. The stream itself limits its output.
pub(crate) const UNKNOWN: usize = usize::MAX;

/// A source of record bytes. Methods return `None` if fewer bytes remain than were requested.
pub(crate) trait RecordInput {
    /// Type returned by [`take`](Self::take) for a range of bytes.
    type Chunk;

    /// Returns the buffered bytes, reading more first if there are none. An empty result means the end of the
    /// source.
    fn buffered(&mut self) -> Result<&[u8], RecordsError>;

    /// Consumes `len` buffered bytes.
    fn consume(&mut self, len: usize);

    /// Reads the next byte.
    #[inline]
    fn byte(&mut self) -> Result<Option<u8>, RecordsError> {
        let byte = self.buffered()?.first().copied();
        self.consume(usize::from(byte.is_some()));
        Ok(byte)
    }

    /// Reads the next `len` bytes.
    fn take(&mut self, len: usize) -> Result<Option<Self::Chunk>, RecordsError>;

    /// Returns an upper bound on the number of remaining bytes: exact for a slice, [`UNKNOWN`] for a stream
    /// of unknown length.
    fn remaining_max(&self) -> usize;

    /// Returns whether no bytes remain.
    fn at_end(&mut self) -> Result<bool, RecordsError>;
}

/// Yields slices that share the memory of the whole input.
impl RecordInput for Bytes {
    type Chunk = Bytes;

    #[inline]
    fn buffered(&mut self) -> Result<&[u8], RecordsError> {
        Ok(self)
    }

    #[inline]
    fn consume(&mut self, len: usize) {
        self.advance(len);
    }

    fn take(&mut self, len: usize) -> Result<Option<Bytes>, RecordsError> {
        Ok((len <= self.len()).then(|| self.split_to(len)))
    }

    fn remaining_max(&self) -> usize {
        self.len()
    }

    fn at_end(&mut self) -> Result<bool, RecordsError> {
        Ok(self.is_empty())
    }
}

/// Yields borrowed slices, which need no reference count.
impl<'a> RecordInput for &'a [u8] {
    type Chunk = &'a [u8];

    #[inline]
    fn buffered(&mut self) -> Result<&[u8], RecordsError> {
        Ok(self)
    }

    #[inline]
    fn consume(&mut self, len: usize) {
        self.advance(len);
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<Option<&'a [u8]>, RecordsError> {
        Ok(self.split_off(..len))
    }

    fn remaining_max(&self) -> usize {
        self.len()
    }

    fn at_end(&mut self) -> Result<bool, RecordsError> {
        Ok(self.is_empty())
    }
}

/// Reads a stream without keeping its bytes.
pub(crate) struct StreamInput<R> {
    source: R,
    compression: Compression,
    remaining_max: usize,
}

impl<R: BufRead> StreamInput<R> {
    /// Creates an input. `remaining_max` is an upper bound on the number of bytes in `source`.
    pub(crate) fn new(source: R, compression: Compression, remaining_max: usize) -> Self {
        Self { source, compression, remaining_max }
    }
}

impl<R: BufRead> RecordInput for StreamInput<R> {
    type Chunk = ();

    #[inline]
    fn buffered(&mut self) -> Result<&[u8], RecordsError> {
        self.source.fill_buf().map_err(|error| from_io(self.compression, error))
    }

    #[inline]
    fn consume(&mut self, len: usize) {
        self.source.consume(len);
        self.remaining_max = self.remaining_max.saturating_sub(len);
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<Option<()>, RecordsError> {
        let mut missing = len;
        while missing > 0 {
            let step = self.buffered()?.len().min(missing);
            if step == 0 {
                return Ok(None);
            }
            self.consume(step);
            missing -= step;
        }
        Ok(Some(()))
    }

    fn remaining_max(&self) -> usize {
        self.remaining_max
    }

    fn at_end(&mut self) -> Result<bool, RecordsError> {
        self.buffered().map(<[u8]>::is_empty)
    }
}

/// Unwraps a [`RecordsError`] that was wrapped in an `io::Error` to pass through `Read`. Any other error comes
/// from the codec.
pub(crate) fn from_io(compression: Compression, error: io::Error) -> RecordsError {
    match error.downcast::<RecordsError>() {
        Ok(ours) => ours,
        Err(codec) => RecordsError::Decompress { compression, detail: codec.to_string() },
    }
}
