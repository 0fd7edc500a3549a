//! Checks that go beyond parsing a batch: the checksum, the consistency of the header, and the records.

use std::io::BufReader;

use bytes::Bytes;
use highwater_types::{TimestampMs, TimestampType};

use crate::attributes::Compression;
use crate::compression::{Decompressor, READ_BYTES};
use crate::decode_record::{RawRecord, decode_record};
use crate::error::RecordsError;
use crate::header::BatchHeader;
use crate::record_input::{self, RecordInput, StreamInput};

/// Verifies the checksum first, because the fields of a corrupt batch are meaningless, and then the consistency
/// of the header. `covered` is the part of the batch that the checksum covers: everything from the attributes
/// onward.
pub(crate) fn batch(header: &BatchHeader, covered: &[u8]) -> Result<(), RecordsError> {
    let computed = crc32c::crc32c(covered);
    if computed != header.crc {
        return Err(RecordsError::ChecksumMismatch { stated: header.crc, computed });
    }
    for timestamp in [header.base_timestamp, header.max_timestamp] {
        if timestamp < TimestampMs::NONE {
            return Err(RecordsError::TimestampOutOfRange { timestamp: timestamp.0 });
        }
    }
    producer_fields(header)
}

/// Checks that the producer fields are consistent. A batch with a producer id must also have an epoch and,
/// unless it is a control batch, a sequence number. Without a producer id, the epoch and the sequence number
/// are ignored, because clients differ in what they write there.
pub(crate) fn producer_fields(header: &BatchHeader) -> Result<(), RecordsError> {
    let transactional = header.attributes.is_transactional();
    let consistent = match header.producer_id.0 {
        -1 => !transactional,
        0.. => {
            let sequenced = header.base_sequence.0 >= 0 || header.attributes.is_control();
            header.producer_epoch.0 >= 0 && sequenced
        }
        _ => false,
    };
    if consistent {
        return Ok(());
    }
    Err(RecordsError::ProducerFields {
        producer_id: header.producer_id.0,
        producer_epoch: header.producer_epoch.0,
        base_sequence: header.base_sequence.0,
        transactional,
    })
}

pub(crate) fn allowed_from_producer(header: &BatchHeader) -> Result<(), RecordsError> {
    if header.attributes.is_control() {
        return Err(RecordsError::ControlFromProducer);
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        return Err(RecordsError::LogAppendTimeFromProducer);
    }
    Ok(())
}

pub(crate) fn records(header: &BatchHeader, payload: &Bytes, bytes_max: usize) -> Result<(), RecordsError> {
    let compression = header.compression();
    if compression == Compression::None {
        return walk(header, &mut StreamInput::new(&payload[..], compression, payload.len()), |_| {});
    }
    let stream = Decompressor::new(compression, payload.clone(), bytes_max)?;
    let buffered = BufReader::with_capacity(READ_BYTES, stream);
    walk(header, &mut StreamInput::new(buffered, compression, record_input::UNKNOWN), |_| {})
}

pub(crate) fn walk<I: RecordInput>(
    header: &BatchHeader,
    input: &mut I,
    mut visit: impl FnMut(&RawRecord<I::Chunk>),
) -> Result<(), RecordsError> {
    let count = usize::try_from(header.record_count).expect("a parsed header has a positive count");
    let mut latest = TimestampMs::NONE;
    for index in 0..count {
        let record = decode_record(header, index, input)?;
        latest = latest.max(record.timestamp);
        visit(&record);
    }
    if !input.at_end()? {
        return Err(RecordsError::BytesAfterRecords { count });
    }
    if latest != header.max_timestamp {
        return Err(RecordsError::MaxTimestampMismatch { stated: header.max_timestamp.0, actual: latest.0 });
    }
    Ok(())
}
