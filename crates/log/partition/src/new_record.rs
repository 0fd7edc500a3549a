//! Individual records from clients that do not build batches. The partition combines them into batches.

use bytes::Bytes;
use highwater_records::{Header, Inspector, RecordView, RecordsError};
use highwater_types::TimestampMs;
use highwater_types::limits::RECORD_HEADERS_MAX;

/// A record to append.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewRecord {
    /// The key, or null.
    pub key: Option<Bytes>,
    /// The value, or null.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// The record's timestamp. `None` means the time at which the batch is built.
    pub timestamp: Option<TimestampMs>,
}

impl NewRecord {
    /// Maximum total size of the numeric fields in an encoded record: length, attributes, timestamp delta,
    /// offset delta, key length, value length and header count.
    const OVERHEAD_BYTES_MAX: usize = 5 + 1 + 10 + 5 + 5 + 5 + 5;
    /// Maximum total size of the two length fields in a header: one for the key and one for the value.
    const HEADER_OVERHEAD_BYTES_MAX: usize = 10;

    /// Returns the total size of the key, value and headers, without encoding overhead.
    pub(crate) fn payload_bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter();
        length(&self.key)
            + length(&self.value)
            + headers.map(|header| header.key.len() + length(&header.value)).sum::<usize>()
    }

    /// Lets an inspector see the record as it would see one in a batch.
    pub fn show_to(&self, inspector: &mut dyn Inspector) {
        let headers: Vec<_> =
            self.headers.iter().map(|header| (&header.key[..], header.value.as_deref())).collect();
        inspector.inspect(&RecordView {
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &headers,
        });
    }

    /// Returns an upper bound on the record's size in a batch.
    pub(crate) fn encoded_bytes_max(&self) -> usize {
        Self::OVERHEAD_BYTES_MAX + self.headers.len() * Self::HEADER_OVERHEAD_BYTES_MAX + self.payload_bytes()
    }

    /// Checks the header count and the timestamp. After this check, building a batch can fail only if the batch
    /// is too large.
    pub(crate) fn check(&self, index: usize) -> Result<(), RecordsError> {
        if self.headers.len() > RECORD_HEADERS_MAX {
            return Err(RecordsError::HeaderCount {
                index,
                count: i64::try_from(self.headers.len()).unwrap_or(i64::MAX),
                max: RECORD_HEADERS_MAX,
            });
        }
        match self.timestamp {
            Some(timestamp) if timestamp < TimestampMs::NONE => {
                Err(RecordsError::TimestampOutOfRange { timestamp: timestamp.0 })
            }
            _ => Ok(()),
        }
    }
}
