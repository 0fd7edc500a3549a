//! A decompressed batch that can be read from any offset, without decoding all the records before it.

use bytes::Bytes;
use highwater_types::Offset;

use crate::attributes::Compression;
use crate::batch::Batch;
use crate::borrowed_records::BorrowedRecords;
use crate::compression::decompress;
use crate::decode_record::{decode_record, skip_record};
use crate::error::RecordsError;
use crate::header::field;

/// A read decodes fewer records than this in vain, and the index takes half a byte per record.
const RECORDS_PER_MARK: usize = 32;

/// A batch, its decompressed records, and a sparse index of them. It shares no memory with the batch that it was made
/// from, which may lie in a mapped file.
pub struct IndexedRecords {
    batch: Batch,
    records: Bytes,
    /// Element `n` is the offset and the position in `records` of record `(n + 1) * RECORDS_PER_MARK`.
    marks: Vec<(Offset, usize)>,
}

impl IndexedRecords {
    /// Copies, decompresses and indexes a batch. Does not verify its checksum.
    pub fn new(batch: &Batch, decompressed_bytes_max: usize) -> Result<Self, RecordsError> {
        let (header, bytes) = (batch.header, Bytes::copy_from_slice(&batch.bytes));
        let records = decompress(header.compression(), bytes.slice(field::RECORDS..), decompressed_bytes_max)?;
        let (mut rest, mut marks) = (&records[..], Vec::new());
        for index in 1..header.record_count.unsigned_abs() as usize {
            skip_record(&header, index - 1, &mut rest)?;
            if index == (marks.len() + 1) * RECORDS_PER_MARK {
                let mut marked = rest;
                let delta = decode_record(&header, index, &mut marked)?.offset_delta;
                marks.push((header.base_offset.plus(delta.into()), records.len() - rest.len()));
            }
        }
        Ok(Self { batch: Batch { header, bytes }, records, marks })
    }

    /// Returns the batch as it is stored.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// Returns the size of both forms of the batch and of the index.
    pub fn memory_bytes(&self) -> usize {
        let decompressed = if self.batch.compression() == Compression::None { 0 } else { self.records.len() };
        self.batch.size_in_bytes() + decompressed + size_of_val(self.marks.as_slice())
    }

    /// Returns the records from shortly before an offset on.
    pub fn starting_near(&self, from: Offset) -> BorrowedRecords<'_> {
        let passed = self.marks.partition_point(|(offset, _)| *offset <= from);
        let position = self.marks[..passed].last().map_or(0, |(_, position)| *position);
        BorrowedRecords::resume(&self.batch.header, &self.records, position, passed * RECORDS_PER_MARK)
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::TimestampMs;

    use super::*;
    use crate::BatchBuilder;

    #[test]
    fn every_offset_of_a_whole_and_of_a_compacted_batch_is_found() -> Result<(), RecordsError> {
        let mut builder = BatchBuilder::new().compression(Compression::Zstd);
        for length in 0..200 {
            builder.append(None, Some(&vec![7; length]), &[], TimestampMs(1))?;
        }
        let whole = builder.build()?;
        let unpacked = whole.unpack()?;
        let mut kept = unpacked.records()?;
        kept.retain(|record| record.offset.0 % 3 == 1);
        for batch in unpacked.pack(&kept, Compression::None)?.iter().chain([&whole]) {
            let indexed = IndexedRecords::new(batch, 1 << 20)?;
            for from in (0..=200).map(Offset) {
                let expected: Vec<_> =
                    batch.records().flatten().filter(|record| record.offset >= from).collect();
                let records = indexed.starting_near(from);
                let memory = records.memory();
                let found = records
                    .map(|record| Ok(record?.share(memory)))
                    .collect::<Result<Vec<_>, RecordsError>>()?;
                let passed = found.partition_point(|record| record.offset < from);
                assert!(passed <= RECORDS_PER_MARK);
                assert_eq!(found[passed..], expected);
            }
        }
        Ok(())
    }
}
