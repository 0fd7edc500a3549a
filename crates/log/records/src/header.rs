//! Fixed-size header of a batch.
//!
//! ```text
//! byte  0         8       12      16 17      21   23        27         35        43
//!       +---------+-------+-------+--+-------+----+---------+----------+---------+
//!       |base     |length |leader |m |CRC32C |attr|last     |base      |max      |
//!       |offset   |(rest) |epoch  |2 |of 21..|    |off.delta|timestamp |timestamp|
//!       +---------+-------+-------+--+-------+----+---------+----------+---------+
//! byte  43        51      53       57      61
//!       +---------+-------+--------+-------+=========
//!       |producer |prod.  |base    |record |records,
//!       |id       |epoch  |sequence|count  |compressed or not
//!       +---------+-------+--------+-------+=========
//! ```
//!
//! All integers are big-endian. `length` counts the bytes that follow it. The CRC does not cover the first 21
//! bytes, so a log can stamp the base offset and the leader epoch without recomputing the CRC.

use std::cmp::Ordering;

use highwater_types::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs, TimestampType};

use crate::attributes::{Attributes, Compression};
use crate::error::RecordsError;

/// Byte position of each header field.
pub mod field {
    /// Offset of the first record, `i64`.
    pub const BASE_OFFSET: usize = 0;
    /// Number of bytes after this field, `i32`.
    pub const LENGTH: usize = 8;
    /// Epoch of the leader that appended the batch, `i32`.
    pub const LEADER_EPOCH: usize = 12;
    /// Format version, `i8`.
    pub const MAGIC: usize = 16;
    /// CRC32C of everything from [`ATTRIBUTES`] onward, `u32`.
    pub const CRC: usize = 17;
    /// Attribute bits, `u16`. First field covered by the checksum.
    pub const ATTRIBUTES: usize = 21;
    /// Offset of the last record minus the base offset, `i32`.
    pub const LAST_OFFSET_DELTA: usize = 23;
    /// Timestamp of the first record, `i64`.
    pub const BASE_TIMESTAMP: usize = 27;
    /// Largest record timestamp, `i64`.
    pub const MAX_TIMESTAMP: usize = 35;
    /// Producer id, or −1 if there is none, `i64`.
    pub const PRODUCER_ID: usize = 43;
    /// Producer epoch, or −1 if there is none, `i16`.
    pub const PRODUCER_EPOCH: usize = 51;
    /// Sequence number of the first record, or −1 if there is none, `i32`.
    pub const BASE_SEQUENCE: usize = 53;
    /// Number of records, `i32`.
    pub const RECORD_COUNT: usize = 57;
    /// End of the header and start of the records.
    pub const RECORDS: usize = 61;
}

/// Number of bytes not counted by the `length` field: the base offset and the `length` field itself.
const LENGTH_OVERHEAD: usize = field::LEADER_EPOCH;
const LENGTH_MIN: usize = BatchHeader::LEN - LENGTH_OVERHEAD;
const LENGTH_MAX: usize = BATCH_BYTES_MAX - LENGTH_OVERHEAD;
/// Minimum size of a record: seven one-byte fields.
const RECORD_BYTES_MIN: usize = 7;

/// Decoded header of a batch, with every field in its valid range:
///
/// `61 ≤ size_in_bytes ≤ BATCH_BYTES_MAX`, `1 ≤ record_count ≤ BATCH_RECORDS_MAX`, `0 ≤ base_offset`, and the
/// offset after the last record does not overflow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Size of the whole batch, including this header.
    pub size_in_bytes: usize,
    /// Epoch of the leader that appended the batch, or −1 before it is appended.
    pub partition_leader_epoch: LeaderEpoch,
    /// Checksum stored in the header: the CRC32C of everything from the attributes onward.
    pub crc: u32,
    /// Compression codec, timestamp type, and flags for transactional and control batches.
    pub attributes: Attributes,
    /// Base timestamp. Records store their timestamps relative to it.
    pub base_timestamp: TimestampMs,
    /// Largest record timestamp. With `LogAppendTime`, the append time.
    pub max_timestamp: TimestampMs,
    /// Id of the idempotent producer, or [`ProducerId::NONE`].
    pub producer_id: ProducerId,
    /// Epoch of the idempotent producer.
    pub producer_epoch: ProducerEpoch,
    /// Sequence number of the first record.
    pub base_sequence: Sequence,
    /// Number of records.
    pub record_count: i32,
    /// Number of offsets between the first and the last record whose records compaction has removed.
    pub gaps: i32,
}

impl BatchHeader {
    /// Size of the header in bytes.
    pub const LEN: usize = field::RECORDS;
    /// Supported format version.
    pub const MAGIC: i8 = 2;
    /// Number of bytes needed by [`BatchHeader::peek_size`].
    pub const PEEK_LEN: usize = field::LEADER_EPOCH;

    /// Returns the total size of the batch at the start of `bytes`, including the header. Reads and checks
    /// only the length field. Fails if there are fewer than [`BatchHeader::PEEK_LEN`] bytes.
    pub fn peek_size(bytes: &[u8]) -> Result<usize, RecordsError> {
        let Some(prefix) = bytes.first_chunk::<{ Self::PEEK_LEN }>() else {
            return Err(RecordsError::HeaderTruncated { available: bytes.len(), needed: Self::PEEK_LEN });
        };
        let length = i32::from_be_bytes(field_at::<4>(prefix, field::LENGTH));
        match usize::try_from(length) {
            Ok(rest) if (LENGTH_MIN..=LENGTH_MAX).contains(&rest) => Ok(rest + LENGTH_OVERHEAD),
            _ => Err(RecordsError::LengthOutOfRange {
                length: i64::from(length),
                min: LENGTH_MIN,
                max: LENGTH_MAX,
            }),
        }
    }

    /// Decodes and checks the header at the start of `bytes`, which need not contain the rest of the batch.
    /// Does not verify the checksum.
    pub fn parse(bytes: &[u8]) -> Result<Self, RecordsError> {
        Self::parse_with(bytes, false)
    }

    pub(crate) fn parse_with(bytes: &[u8], allows_gaps: bool) -> Result<Self, RecordsError> {
        let Some(raw) = bytes.first_chunk::<{ Self::LEN }>() else {
            return Err(RecordsError::HeaderTruncated { available: bytes.len(), needed: Self::LEN });
        };
        let magic = i8::from_be_bytes(field_at(raw, field::MAGIC));
        if magic != Self::MAGIC {
            return Err(RecordsError::UnsupportedMagic { magic });
        }
        let mut header = Self {
            base_offset: Offset(i64::from_be_bytes(field_at(raw, field::BASE_OFFSET))),
            size_in_bytes: Self::peek_size(raw)?,
            partition_leader_epoch: LeaderEpoch(i32::from_be_bytes(field_at(raw, field::LEADER_EPOCH))),
            crc: u32::from_be_bytes(field_at(raw, field::CRC)),
            attributes: Attributes::from_bits(u16::from_be_bytes(field_at(raw, field::ATTRIBUTES)))?,
            base_timestamp: TimestampMs(i64::from_be_bytes(field_at(raw, field::BASE_TIMESTAMP))),
            max_timestamp: TimestampMs(i64::from_be_bytes(field_at(raw, field::MAX_TIMESTAMP))),
            producer_id: ProducerId(i64::from_be_bytes(field_at(raw, field::PRODUCER_ID))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(field_at(raw, field::PRODUCER_EPOCH))),
            base_sequence: Sequence(i32::from_be_bytes(field_at(raw, field::BASE_SEQUENCE))),
            record_count: i32::from_be_bytes(field_at(raw, field::RECORD_COUNT)),
            gaps: 0,
        };
        header.check_count()?;
        let last_offset_delta = i32::from_be_bytes(field_at(raw, field::LAST_OFFSET_DELTA));
        let delta_max = if allows_gaps { BATCH_RECORDS_MAX as i32 } else { header.record_count } - 1;
        if !(header.record_count - 1..=delta_max).contains(&last_offset_delta) {
            return Err(RecordsError::OffsetDeltaMismatch { last_offset_delta, count: header.record_count });
        }
        header.gaps = last_offset_delta + 1 - header.record_count;
        if !header.has_valid_offsets() {
            return Err(RecordsError::OffsetOutOfRange {
                base_offset: header.base_offset.0,
                count: header.record_count,
            });
        }
        Ok(header)
    }

    /// Checks that `available` is exactly the batch size in the header.
    pub(crate) fn check_size(&self, available: usize) -> Result<(), RecordsError> {
        let stated = self.size_in_bytes;
        match available.cmp(&stated) {
            Ordering::Less => Err(RecordsError::BatchTruncated { stated, available }),
            Ordering::Equal => Ok(()),
            Ordering::Greater => Err(RecordsError::BytesAfterBatch { stated, available }),
        }
    }

    /// Returns whether the base offset is non-negative and the offset after the last record does not
    /// overflow.
    pub(crate) fn has_valid_offsets(&self) -> bool {
        let next_offset = self.base_offset.0.checked_add(i64::from(self.record_count + self.gaps));
        self.base_offset.0 >= 0 && next_offset.is_some()
    }

    /// Encodes the header.
    pub fn to_bytes(&self) -> [u8; Self::LEN] {
        let length = i32::try_from(self.size_in_bytes - LENGTH_OVERHEAD).expect("a batch length fits 31 bits");
        let mut raw = [0; Self::LEN];
        let mut put = |at: usize, value: &[u8]| raw[at..at + value.len()].copy_from_slice(value);
        put(field::BASE_OFFSET, &self.base_offset.0.to_be_bytes());
        put(field::LENGTH, &length.to_be_bytes());
        put(field::LEADER_EPOCH, &self.partition_leader_epoch.0.to_be_bytes());
        put(field::MAGIC, &Self::MAGIC.to_be_bytes());
        put(field::CRC, &self.crc.to_be_bytes());
        put(field::ATTRIBUTES, &self.attributes.bits().to_be_bytes());
        put(field::LAST_OFFSET_DELTA, &(self.record_count + self.gaps - 1).to_be_bytes());
        put(field::BASE_TIMESTAMP, &self.base_timestamp.0.to_be_bytes());
        put(field::MAX_TIMESTAMP, &self.max_timestamp.0.to_be_bytes());
        put(field::PRODUCER_ID, &self.producer_id.0.to_be_bytes());
        put(field::PRODUCER_EPOCH, &self.producer_epoch.0.to_be_bytes());
        put(field::BASE_SEQUENCE, &self.base_sequence.0.to_be_bytes());
        put(field::RECORD_COUNT, &self.record_count.to_be_bytes());
        raw
    }

    /// Returns the offset of the last record.
    pub fn last_offset(&self) -> Offset {
        self.base_offset.plus(i64::from(self.record_count + self.gaps) - 1)
    }

    /// Returns the offset after the last record, where the next batch starts.
    pub fn next_offset(&self) -> Offset {
        self.base_offset.plus(i64::from(self.record_count + self.gaps))
    }

    /// Returns the compression codec of the records.
    pub fn compression(&self) -> Compression {
        self.attributes.compression()
    }

    /// Returns who set the timestamps: the producer or the log.
    pub fn timestamp_type(&self) -> TimestampType {
        self.attributes.timestamp_type()
    }

    /// Checks that `record_count` records can fit into the payload, so that later code can rely on the count.
    /// For compressed batches, the only upper limit is [`BATCH_RECORDS_MAX`].
    fn check_count(&self) -> Result<(), RecordsError> {
        let payload_bytes = self.size_in_bytes - Self::LEN;
        let max = match self.compression() {
            Compression::None => BATCH_RECORDS_MAX.min(payload_bytes / RECORD_BYTES_MIN),
            _ => BATCH_RECORDS_MAX,
        };
        match usize::try_from(self.record_count) {
            Ok(count) if (1..=max).contains(&count) => Ok(()),
            _ => Err(RecordsError::CountOutOfRange { count: self.record_count, max, payload_bytes }),
        }
    }
}

fn field_at<const N: usize>(raw: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&raw[at..at + N]);
    out
}

const _: () = assert!(BatchHeader::LEN == 61);
