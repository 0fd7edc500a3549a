//! Shows the records of a batch to a caller while they are verified, so that the batch is decompressed only once.

use crate::batch::Batch;
use crate::compression::decompress;
use crate::error::RecordsError;
use crate::header::field;
use crate::verify;

/// A record that borrows its bytes.
#[derive(Debug, Clone, Copy)]
pub struct RecordView<'a> {
    /// The key, or null.
    pub key: Option<&'a [u8]>,
    /// The value, or null.
    pub value: Option<&'a [u8]>,
    /// The name and the value of each header.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Looks at the records of a batch, in order.
pub trait Inspector {
    /// The batch may still turn out to be invalid after this record.
    fn inspect(&mut self, record: &RecordView<'_>);
}

impl Batch {
    /// Like [`Batch::verify_records_within`], but holds the whole decompressed batch. If that is too large, the inspector
    /// sees no record.
    pub fn inspect_records_within(
        &self,
        decompressed_bytes_max: usize,
        inspector: &mut dyn Inspector,
    ) -> Result<(), RecordsError> {
        let records =
            decompress(self.compression(), self.bytes.slice(field::RECORDS..), decompressed_bytes_max)?;
        verify::walk(&self.header, &mut &records[..], |record| {
            inspector.inspect(&RecordView { key: record.key, value: record.value, headers: &record.headers });
        })
    }
}
