//! The records that consumers see, and the iterator that decodes them.

use std::borrow::Cow;
use std::fmt;
use std::iter::FusedIterator;

use bytes::Bytes;
use highwater_types::{Offset, TimestampMs};

use crate::attributes::Compression;
use crate::compression::decompress;
use crate::decode_record::{RawRecord, decode_record};
use crate::error::RecordsError;
use crate::header::BatchHeader;
use crate::record_input::RecordInput;

/// A record header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// Header name. UTF-8 by convention, but any bytes are allowed. Names may repeat.
    pub key: Bytes,
    /// Header value, or null.
    pub value: Option<Bytes>,
}

impl Header {
    /// Creates a header.
    pub fn new(key: impl Into<Bytes>, value: Option<Bytes>) -> Self {
        Self { key: key.into(), value }
    }

    /// Returns the name as text, with invalid UTF-8 replaced by U+FFFD.
    pub fn key_lossy(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.key)
    }
}

/// A record. Its key, value and headers are slices of the uncompressed batch, so even a single record keeps
/// the whole batch in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Offset in the partition.
    pub offset: Offset,
    /// Timestamp, set by the producer or the log, depending on the batch's timestamp type.
    pub timestamp: TimestampMs,
    /// Key, or null.
    pub key: Option<Bytes>,
    /// Value, or null.
    pub value: Option<Bytes>,
    /// Headers, in order.
    pub headers: Vec<Header>,
}

impl Record {
    pub(crate) fn of(batch: &BatchHeader, raw: RawRecord<Bytes>) -> Self {
        Self {
            offset: batch.base_offset.plus(raw.offset_delta.into()),
            timestamp: raw.timestamp,
            key: raw.key,
            value: raw.value,
            headers: raw.headers.into_iter().map(|(key, value)| Header { key, value }).collect(),
        }
    }
}

/// Iterator over the records of a batch: see [`crate::Batch::records`].
#[derive(Clone)]
pub struct Records {
    batch: BatchHeader,
    /// Bytes not decoded yet. If the batch is compressed, the first call to `next` decompresses them.
    rest: Bytes,
    compressed: bool,
    decompressed_bytes_max: usize,
    next_index: usize,
    done: bool,
}

impl Records {
    pub(crate) fn new(batch: BatchHeader, payload: Bytes, decompressed_bytes_max: usize) -> Self {
        let compressed = batch.compression() != Compression::None;
        Self { batch, rest: payload, compressed, decompressed_bytes_max, next_index: 0, done: false }
    }

    // Not named `count`, because `self.count()` on a `&mut self` would call `Iterator::count`, which consumes
    // the iterator.
    fn record_count(&self) -> usize {
        usize::try_from(self.batch.record_count).expect("a parsed header has a positive count")
    }

    fn decode_next(&mut self) -> Result<Record, RecordsError> {
        if self.compressed {
            self.rest = decompress(self.batch.compression(), self.rest.clone(), self.decompressed_bytes_max)?;
            self.compressed = false;
        }
        let index = self.next_index;
        let raw = decode_record(&self.batch, index, &mut self.rest)?;
        self.next_index += 1;
        self.done = self.next_index == self.record_count();
        if self.done && !self.rest.at_end()? {
            return Err(RecordsError::BytesAfterRecords { count: self.record_count() });
        }
        Ok(Record::of(&self.batch, raw))
    }
}

impl Iterator for Records {
    type Item = Result<Record, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let record = self.decode_next();
        self.done |= record.is_err();
        Some(record)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        if self.done { (0, Some(0)) } else { (1, Some(self.record_count() - self.next_index)) }
    }
}

impl FusedIterator for Records {}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records")
            .field("batch", &self.batch)
            .field("next_index", &self.next_index)
            .finish_non_exhaustive()
    }
}
