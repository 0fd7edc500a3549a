//! Records in the encoding of `PollResponse.records`. A leader writes them straight from its batches, and the client's
//! node only cuts them between two records. No node builds a struct for each record.
//!
//! ```text
//! 0x0a | length (varint) | StoredRecord | 0x0a | length | StoredRecord | ...
//! ```

use bytes::Bytes;
use highwater_proto::v1;
use highwater_records::{Batch, BorrowedRecord};
use prost::Message as _;
use prost::encoding::encoded_len_varint;

use super::record_format::{FetchedRecords, Output, timestamp_ms};

/// Field numbers and wire types, as protobuf combines them.
const RECORDS: u8 = 1 << 3 | 2;
const KEY: u8 = 1 << 3 | 2;
const VALUE: u8 = 2 << 3 | 2;
const HEADERS: u8 = 3 << 3 | 2;
const TIMESTAMP: u8 = 4 << 3;
const OFFSET: u8 = 5 << 3;
const PARTITION: u8 = 6 << 3;
const TOPIC: u8 = 7 << 3 | 2;

/// What a record usually gains through its tags, its whole offset and its time.
const NUMBERS_BYTES: usize = 16;

/// Encodes the records of one partition.
pub(crate) struct Encoder {
    out: Vec<u8>,
    /// The fields that all records share.
    partition_and_topic: Vec<u8>,
    /// The headers of the current record.
    headers: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new(topic: &str, partition: u32, expected_bytes: usize) -> Self {
        // Even partition 0 is written. The Python package reads a field much faster if all records of a page have it.
        let mut partition_and_topic = Vec::new();
        put_number(&mut partition_and_topic, PARTITION, partition.into());
        put_bytes(&mut partition_and_topic, TOPIC, Some(topic.as_bytes()));
        Self { out: Vec::with_capacity(expected_bytes), partition_and_topic, headers: Vec::new() }
    }
}

impl Output for Encoder {
    #[inline]
    fn push(&mut self, record: &BorrowedRecord<'_>, _: &Bytes, room: usize) -> Option<usize> {
        self.headers.clear();
        for &(name, value) in &record.headers {
            // A header's name and value have the numbers of a record's key and value.
            let name = String::from_utf8_lossy(name);
            let name = Some(name.as_bytes());
            put_number(&mut self.headers, HEADERS, (bytes_size(name) + bytes_size(value)) as u64);
            put_bytes(&mut self.headers, KEY, name);
            put_bytes(&mut self.headers, VALUE, value);
        }
        let (key, value) = (record.key, record.value);
        let (time, offset) =
            (timestamp_ms(record.timestamp).map(i64::cast_unsigned), record.offset.0.cast_unsigned());
        let numbers = time.map_or(0, number_size) + number_size(offset);
        let length =
            bytes_size(key) + bytes_size(value) + self.headers.len() + numbers + self.partition_and_topic.len();
        let size = number_size(length as u64) + length;
        if size > room {
            return None;
        }
        let out = &mut self.out;
        put_number(out, RECORDS, length as u64);
        put_bytes(out, KEY, key);
        put_bytes(out, VALUE, value);
        out.extend_from_slice(&self.headers);
        if let Some(time) = time {
            put_number(out, TIMESTAMP, time);
        }
        put_number(out, OFFSET, offset);
        out.extend_from_slice(&self.partition_and_topic);
        Some(size)
    }

    fn copies_whole(&self, batch: &Batch, room: usize) -> bool {
        let growth = self.partition_and_topic.len() + NUMBERS_BYTES;
        batch.size_in_bytes() + growth * batch.record_count().unsigned_abs() as usize <= room
    }

    /// They are copies already.
    fn detach_last(&mut self, _: usize) {}

    fn finish(self, fetched: &mut FetchedRecords) {
        fetched.encoded = self.out.into();
    }
}

/// Encodes records that a leader has decoded.
pub(crate) fn encode(topic: &str, partition: u32, records: Vec<v1::Record>) -> Bytes {
    let records = records.into_iter().map(|record| stored(topic, partition, record)).collect();
    v1::PollResponse { records, ..Default::default() }.encode_to_vec().into()
}

/// Adds its place to a record.
pub fn stored(topic: &str, partition: u32, record: v1::Record) -> v1::StoredRecord {
    let offset = record.offset();
    let v1::Record { key, value, headers, timestamp_ms, .. } = record;
    v1::StoredRecord { key, value, headers, timestamp_ms, offset, partition, topic: topic.to_owned() }
}

/// Returns the size of each record. Ends early at one that is cut short.
pub fn sizes(mut encoded: &[u8]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let (before, mut rest) = (encoded.len(), encoded.get(1..)?);
        let length = prost::decode_length_delimiter(&mut rest).ok()?;
        encoded = rest.get(length..)?;
        Some(before - encoded.len())
    })
}

/// Returns the first record and its size, unless there is none or it is damaged.
pub fn first(encoded: &Bytes) -> Option<(v1::StoredRecord, usize)> {
    let size = sizes(encoded).next()?;
    Some((v1::StoredRecord::decode_length_delimited(encoded.slice(1..size)).ok()?, size))
}

fn number_size(number: u64) -> usize {
    1 + encoded_len_varint(number)
}

fn bytes_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(0, |bytes| number_size(bytes.len() as u64) + bytes.len())
}

fn put_number(out: &mut Vec<u8>, tag: u8, mut number: u64) {
    out.push(tag);
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: Option<&[u8]>) {
    if let Some(bytes) = bytes {
        put_number(out, tag, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use highwater_records::{Header, Record};
    use highwater_types::{Offset, TimestampMs};
    use proptest::collection::vec;
    use proptest::option::of;
    use proptest::prelude::*;

    use super::*;
    use crate::convert::record_format::structured;

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop_oneof![vec(any::<u8>(), 0..2), vec(any::<u8>(), 120..200)].prop_map(Bytes::from)
    }

    fn record() -> impl Strategy<Value = Record> {
        let header = (bytes(), of(bytes())).prop_map(|(key, value)| Header { key, value });
        let number = |least: i64| prop_oneof![least..2, 2..i64::MAX];
        let fields = (number(0), number(-1), of(bytes()), of(bytes()), vec(header, 0..3));
        fields.prop_map(|(offset, time, key, value, headers)| Record {
            offset: Offset(offset),
            timestamp: TimestampMs(time),
            key,
            value,
            headers,
        })
    }

    fn borrowed(Record { offset, timestamp, key, value, headers }: &Record) -> BorrowedRecord<'_> {
        let headers = headers.iter().map(|header| (&header.key[..], header.value.as_deref())).collect();
        BorrowedRecord {
            offset: *offset,
            timestamp: *timestamp,
            key: key.as_deref(),
            value: value.as_deref(),
            headers,
        }
    }

    proptest! {
        #[test]
        fn a_client_decodes_the_records_that_a_read_returns(records in vec(record(), 1..5), partition in 0..300_u32) {
            let mut encoder = Encoder::new("orders", partition, 0);
            let mut push = |record: &Record, room| encoder.push(&borrowed(record), &Bytes::new(), room);
            let pushed: Vec<_> = records.iter().filter_map(|record| push(record, usize::MAX)).collect();
            prop_assert_eq!(push(&records[0], pushed[0] - 1), None);
            let encoded = Bytes::from(encoder.out);
            let expected = records.into_iter().map(structured).map(|record| {
                let (offset, topic) = (record.offset(), "orders".to_owned());
                let v1::Record { key, value, headers, timestamp_ms, .. } = record;
                v1::StoredRecord { key, value, headers, timestamp_ms, offset, partition, topic }
            });
            let expected: Vec<_> = expected.collect();
            prop_assert_eq!(first(&encoded), Some((expected[0].clone(), pushed[0])));
            prop_assert_eq!(sizes(&encoded[..encoded.len() - 1]).count(), pushed.len() - 1);
            prop_assert_eq!(sizes(&encoded).collect::<Vec<_>>(), pushed);
            prop_assert_eq!(v1::PollResponse::decode(encoded)?.records, expected);
        }
    }
}
