//! Decodes records as plain slices. A reader that copies them anyway then pays for no reference counts.

use bytes::Bytes;
use highwater_types::{Offset, TimestampMs};

use crate::decode_record::decode_record;
use crate::{Batch, BatchHeader, Compression, Header, Record, RecordsError, field};

/// A [`Record`] that borrows its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BorrowedRecord<'a> {
    /// Offset in the partition.
    pub offset: Offset,
    /// Timestamp, set by the producer or the log.
    pub timestamp: TimestampMs,
    /// Key, or null.
    pub key: Option<&'a [u8]>,
    /// Value, or null.
    pub value: Option<&'a [u8]>,
    /// The name and the value of each header.
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

/// Iterator over the records of a batch. It ends after an error.
pub struct BorrowedRecords<'a> {
    batch: &'a BatchHeader,
    /// The records without compression.
    all: &'a Bytes,
    rest: &'a [u8],
    next_index: usize,
}

impl Batch {
    /// Returns the records, unless they are compressed. Does not verify the checksum.
    pub fn plain_records(&self) -> Option<BorrowedRecords<'_>> {
        (self.compression() == Compression::None)
            .then(|| BorrowedRecords::resume(&self.header, &self.bytes, field::RECORDS, 0))
    }
}

impl<'a> BorrowedRecords<'a> {
    /// Continues at the record with the index `next_index`, which begins at `position`.
    pub(crate) fn resume(batch: &'a BatchHeader, all: &'a Bytes, position: usize, next_index: usize) -> Self {
        Self { batch, all, rest: &all[position..], next_index }
    }

    /// Returns the memory that the records borrow.
    pub fn memory(&self) -> &'a Bytes {
        self.all
    }
}

impl<'a> Iterator for BorrowedRecords<'a> {
    type Item = Result<BorrowedRecord<'a>, RecordsError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (index, count) = (self.next_index, self.batch.record_count.unsigned_abs() as usize);
        if index >= count {
            return None;
        }
        let raw = match decode_record(self.batch, index, &mut self.rest) {
            Ok(_) if index + 1 == count && !self.rest.is_empty() => {
                Err(RecordsError::BytesAfterRecords { count })
            }
            decoded => decoded,
        };
        self.next_index = if raw.is_ok() { index + 1 } else { count };
        Some(raw.map(|raw| BorrowedRecord {
            offset: self.batch.base_offset.plus(raw.offset_delta.into()),
            timestamp: raw.timestamp,
            key: raw.key,
            value: raw.value,
            headers: raw.headers,
        }))
    }
}

impl BorrowedRecord<'_> {
    /// Returns the record as slices of [`BorrowedRecords::memory`].
    pub fn share(&self, memory: &Bytes) -> Record {
        let share = |bytes: Option<&[u8]>| bytes.map(|bytes| memory.slice_ref(bytes));
        let headers = self.headers.iter().map(|(key, value)| Header::new(memory.slice_ref(key), share(*value)));
        let (offset, timestamp) = (self.offset, self.timestamp);
        Record { offset, timestamp, key: share(self.key), value: share(self.value), headers: headers.collect() }
    }
}
