//! Builds batches from some of the records of another one. The records keep their offsets, timestamps and bytes.

use bytes::Bytes;
use highwater_types::limits::{BATCH_BYTES_MAX, BATCH_DECOMPRESSED_BYTES_MAX};
use highwater_types::{Offset, TimestampMs};

use crate::compression::{compress, decompress};
use crate::decode_record::decode_record;
use crate::{Batch, BatchHeader, Compression, Record, RecordsError, field, varint};

/// A batch whose records are decompressed.
pub struct UnpackedBatch {
    header: BatchHeader,
    records: Bytes,
}

/// A record within an [`UnpackedBatch`].
#[derive(Clone, Copy)]
pub struct EncodedRecord<'a> {
    /// Offset in the partition.
    pub offset: Offset,
    /// `None` for a null key, and for a marker.
    pub key: Option<&'a [u8]>,
    /// Whether the record has a key and no value, which deletes the key. A marker counts too: like a tombstone, it must
    /// outlive the records that it cancels on every replica.
    pub is_tombstone: bool,
    /// See [`Batch::is_eraser`].
    pub is_eraser: bool,
    timestamp: TimestampMs,
    index: usize,
    encoded: &'a [u8],
}

impl Batch {
    /// Decompresses the records. Does not verify the checksum.
    pub fn unpack(&self) -> Result<UnpackedBatch, RecordsError> {
        let payload = self.bytes.slice(field::RECORDS..);
        let records = decompress(self.compression(), payload, BATCH_DECOMPRESSED_BYTES_MAX)?;
        Ok(UnpackedBatch { header: self.header, records })
    }
}

impl UnpackedBatch {
    /// Decodes all records without copying them. Their offsets increase.
    pub fn records(&self) -> Result<Vec<EncodedRecord<'_>>, RecordsError> {
        let count = usize::try_from(self.header.record_count).expect("a parsed header has a positive count");
        let mut records: Vec<EncodedRecord<'_>> = Vec::with_capacity(count.min(self.records.len()));
        let mut rest = &self.records[..];
        for index in 0..count {
            let before = rest;
            let raw = decode_record(&self.header, index, &mut rest)?;
            let offset = self.header.base_offset.plus(raw.offset_delta.into());
            if records.last().is_some_and(|last| last.offset >= offset) {
                return Err(RecordsError::RecordOffsetDelta { index, offset_delta: raw.offset_delta });
            }
            let is_marker = self.header.attributes.is_control();
            let (is_tombstone, encoded) =
                (is_marker || raw.key.is_some() && raw.value.is_none(), &before[..before.len() - rest.len()]);
            records.push(EncodedRecord {
                offset,
                key: raw.key.filter(|_| !is_marker),
                is_tombstone,
                is_eraser: self.header.is_eraser(),
                timestamp: raw.timestamp,
                index,
                encoded,
            });
        }
        Ok(records)
    }

    /// Decodes one of [`UnpackedBatch::records`] into memory of its own.
    pub fn copy(&self, record: &EncodedRecord<'_>) -> Result<Record, RecordsError> {
        let raw = decode_record(&self.header, record.index, &mut Bytes::copy_from_slice(record.encoded))?;
        Ok(Record::of(&self.header, raw))
    }

    /// Builds a batch that begins with the first of `records` and ends with the last, because several Kafka clients hang on a
    /// batch with a trimmed end. It has a producer only if it needs its marker, because the sequence is wrong. Builds none
    /// without records, and several if they no longer fit into one: the producer may have compressed them better.
    ///
    /// `records` must be a part of [`UnpackedBatch::records`], in order.
    pub fn pack(
        &self,
        records: &[EncodedRecord<'_>],
        compression: Compression,
    ) -> Result<Vec<Batch>, RecordsError> {
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(Vec::new()) };
        let mut plain = Vec::with_capacity(records.iter().map(EncodedRecord::size_in_bytes).sum());
        records.iter().for_each(|record| record.encode(first.offset, &mut plain));
        let compressed =
            (compression != Compression::None).then(|| compress(compression, &plain)).transpose()?;
        let (codec, payload) = match compressed {
            Some(compressed) if compressed.len() < plain.len() => (compression, compressed),
            _ => (Compression::None, plain),
        };
        let bytes = BatchHeader::LEN + payload.len();
        if bytes > BATCH_BYTES_MAX {
            return match records.split_at(records.len() / 2) {
                ([], _) => Err(RecordsError::BatchTooLarge { bytes, max: BATCH_BYTES_MAX }),
                (front, back) => Ok([self.pack(front, compression)?, self.pack(back, compression)?].concat()),
            };
        }
        let record_count = i32::try_from(records.len()).expect("they were in one batch");
        let header = BatchHeader {
            base_offset: first.offset,
            attributes: self.header.attributes.with_compression(codec),
            max_timestamp: records.iter().fold(first.timestamp, |latest, record| latest.max(record.timestamp)),
            record_count,
            gaps: i32::try_from(last.offset.0 - first.offset.0 + 1).expect("they were in one batch")
                - record_count,
            ..self.header
        };
        let header = if header.attributes.is_transactional() { header } else { header.without_producer() };
        Ok(vec![Batch::assemble(header, &payload)])
    }
}

impl EncodedRecord<'_> {
    /// Returns the record's size without compression.
    pub fn size_in_bytes(&self) -> usize {
        self.encoded.len()
    }

    /// Copies the record, with its offset relative to another base.
    fn encode(&self, base: Offset, out: &mut Vec<u8>) {
        let varint_len = |bytes: &[u8]| 1 + bytes.iter().take_while(|byte| **byte >= 0x80).count();
        let body = &self.encoded[varint_len(self.encoded)..];
        let (attributes_and_timestamp, rest) = body.split_at(1 + varint_len(&body[1..]));
        let (delta, rest) = (self.offset.0 - base.0, &rest[varint_len(rest)..]);
        varint::put(out, (attributes_and_timestamp.len() + varint::size(delta) + rest.len()) as i64);
        out.extend_from_slice(attributes_and_timestamp);
        varint::put(out, delta);
        out.extend_from_slice(rest);
    }
}

#[cfg(test)]
mod tests {
    use crate::{BatchBuilder, Header, split_compacted_batches};

    use super::*;

    #[test]
    fn any_part_of_a_batch_keeps_its_records_and_only_readers_of_compacted_logs_accept_gaps() {
        for (codec, has_append_time) in
            Compression::ALL.into_iter().flat_map(|codec| [(codec, false), (codec, true)])
        {
            let mut builder = BatchBuilder::new().compression(codec);
            for number in 0..200_u8 {
                let (value, time) = (vec![number; number.into()], TimestampMs(i64::from(number) * 7919 % 1000));
                let value = (number % 5 > 0).then_some(&value[..]);
                builder.append(Some(&[number]), value, &[Header::new("name", None)], time).unwrap();
            }
            let whole = builder.build().unwrap();
            let whole = if has_append_time { whole.with_log_append_time(TimestampMs(5)) } else { whole };
            let (unpacked, all) = (whole.unpack().unwrap(), whole.records().map(Result::unwrap));
            for (skip, step) in [(0, 1), (70, 1), (0, 2), (65, 67), (199, 1)] {
                let kept: Vec<_> = unpacked.records().unwrap().into_iter().skip(skip).step_by(step).collect();
                let bytes = unpacked.pack(&kept, codec).unwrap().remove(0).into_bytes();
                assert_eq!(Batch::parse(bytes.clone()).is_ok(), step == 1);
                let part = split_compacted_batches(bytes).next().unwrap().unwrap();
                part.verify().and_then(|()| part.verify_records()).unwrap();
                let expected: Vec<Record> = all.clone().skip(skip).step_by(step).collect();
                assert_eq!(part.last_offset(), expected.last().unwrap().offset);
                assert_eq!(part.records().map(Result::unwrap).collect::<Vec<_>>(), expected, "{codec}");
            }
        }
    }
}
