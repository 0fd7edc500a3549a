//! A record batch: its bytes and its decoded header.
//!
//! A [`Batch`] keeps its bytes in a single buffer, as received. A [`StampedBatch`](crate::StampedBatch) has an
//! offset and a leader epoch assigned by a log. Most operations work on both.

use std::fmt;

use bytes::Bytes;
use highwater_types::limits::{BATCH_BYTES_MAX, BATCH_DECOMPRESSED_BYTES_MAX};
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs, TimestampType};

use crate::attributes::Compression;
use crate::compression::{compress_at, decompress};
use crate::error::RecordsError;
use crate::header::{BatchHeader, field};
use crate::record::Records;
use crate::verify;

/// A complete batch. Clones are cheap and share the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Batch<B = Bytes> {
    pub(crate) header: BatchHeader,
    pub(crate) bytes: B,
}

/// Storage for the bytes of a batch.
pub trait BatchBytes {
    /// Returns the bytes from `position` to the end of the batch without copying. `position` must be at least
    /// [`field::MAGIC`].
    fn slice_from(&self, position: usize) -> Bytes;
}

impl BatchBytes for Bytes {
    fn slice_from(&self, position: usize) -> Bytes {
        self.slice(position..)
    }
}

impl<B: BatchBytes> Batch<B> {
    /// Verifies the checksum, then the timestamps and producer fields in the header. Reads every byte once.
    /// Accepts control batches. To reject them, check [`Batch::is_control`].
    pub fn verify(&self) -> Result<(), RecordsError> {
        verify::batch(&self.header, &self.bytes.slice_from(field::ATTRIBUTES))
    }

    /// Returns how many bytes at the end of the batch its checksum covers.
    pub fn checksummed_bytes(&self) -> usize {
        self.size_in_bytes() - field::ATTRIBUTES
    }

    /// Decodes and checks every record without keeping any of them. Compressed records are streamed through a
    /// fixed-size buffer. Does not repeat the checks of [`Batch::verify`].
    ///
    /// Fails if:
    /// - a field is malformed,
    /// - the offset deltas are not 0, 1, 2, …,
    /// - the max timestamp in the header is not the largest record timestamp,
    /// - bytes follow the last record, or
    /// - the decompressed records exceed [`BATCH_DECOMPRESSED_BYTES_MAX`].
    pub fn verify_records(&self) -> Result<(), RecordsError> {
        self.verify_records_within(BATCH_DECOMPRESSED_BYTES_MAX)
    }

    /// Like [`Batch::verify_records`], but with a custom limit on the decompressed size.
    pub fn verify_records_within(&self, decompressed_bytes_max: usize) -> Result<(), RecordsError> {
        verify::records(&self.header, &self.bytes.slice_from(field::RECORDS), decompressed_bytes_max)
    }

    /// Returns an iterator that decodes the records one by one. The first call to `next` decompresses the whole
    /// batch into one buffer. Keys, values and headers are slices of that buffer or, if the batch is not
    /// compressed, of the batch itself. Iteration ends after an error.
    pub fn records(&self) -> Records {
        self.records_within(BATCH_DECOMPRESSED_BYTES_MAX)
    }

    /// Like [`Batch::records`], but with a custom limit on the decompressed size.
    pub fn records_within(&self, decompressed_bytes_max: usize) -> Records {
        Records::new(self.header, self.bytes.slice_from(field::RECORDS), decompressed_bytes_max)
    }
}

impl<B> Batch<B> {
    /// Returns the decoded header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the size of the whole batch, including the header.
    pub fn size_in_bytes(&self) -> usize {
        self.header.size_in_bytes
    }

    /// Returns the offset of the first record.
    pub fn base_offset(&self) -> Offset {
        self.header.base_offset
    }

    /// Returns the offset of the last record.
    pub fn last_offset(&self) -> Offset {
        self.header.last_offset()
    }

    /// Returns the offset after the last record.
    pub fn next_offset(&self) -> Offset {
        self.header.next_offset()
    }

    /// Returns the number of records, at least 1.
    pub fn record_count(&self) -> i32 {
        self.header.record_count
    }

    /// Returns the epoch of the leader that appended the batch, or −1 before it is appended.
    pub fn partition_leader_epoch(&self) -> LeaderEpoch {
        self.header.partition_leader_epoch
    }

    /// Returns the base timestamp. Records store their timestamps relative to it.
    pub fn base_timestamp(&self) -> TimestampMs {
        self.header.base_timestamp
    }

    /// Returns the largest record timestamp.
    pub fn max_timestamp(&self) -> TimestampMs {
        self.header.max_timestamp
    }

    /// Returns who set the timestamps: the producer or the log.
    pub fn timestamp_type(&self) -> TimestampType {
        self.header.timestamp_type()
    }

    /// Returns the compression codec of the records.
    pub fn compression(&self) -> Compression {
        self.header.compression()
    }

    /// Returns whether the batch is part of a transaction.
    pub fn is_transactional(&self) -> bool {
        self.header.attributes.is_transactional()
    }

    /// Returns whether the batch contains the cluster's control records rather than user records.
    pub fn is_control(&self) -> bool {
        self.header.attributes.is_control()
    }

    /// Returns the id of the idempotent producer, or [`ProducerId::NONE`].
    pub fn producer_id(&self) -> ProducerId {
        self.header.producer_id
    }

    /// Returns the epoch of the idempotent producer.
    pub fn producer_epoch(&self) -> ProducerEpoch {
        self.header.producer_epoch
    }

    /// Returns the sequence number of the first record.
    pub fn base_sequence(&self) -> Sequence {
        self.header.base_sequence
    }
}

impl Batch {
    /// Parses `bytes` as exactly one batch. Checks the length, the magic byte and the ranges of the header
    /// fields (see [`BatchHeader`]), but neither the checksum nor any record. O(1).
    pub fn parse(bytes: Bytes) -> Result<Self, RecordsError> {
        let header = BatchHeader::parse(&bytes)?;
        header.check_size(bytes.len())?;
        Ok(Self { header, bytes })
    }

    /// Like [`Batch::verify`], but also rejects batches that producers must not send: control batches and
    /// batches with `LogAppendTime`.
    pub fn verify_from_producer(&self) -> Result<(), RecordsError> {
        self.verify()?;
        verify::allowed_from_producer(&self.header)
    }

    /// Sets all record timestamps to the append time. The checksum covers timestamps, so this copies the
    /// batch and computes a new checksum.
    #[must_use]
    pub fn with_log_append_time(self, timestamp: TimestampMs) -> Self {
        let mut header = self.header;
        header.attributes = header.attributes.with_log_append_time();
        header.max_timestamp = timestamp;
        Self::assemble(header, &self.bytes[field::RECORDS..])
    }

    /// Replaces the max timestamp in the header. Like [`Batch::with_log_append_time`], this copies the batch.
    #[must_use]
    pub fn with_max_timestamp(self, timestamp: TimestampMs) -> Self {
        let header = BatchHeader { max_timestamp: timestamp, ..self.header };
        Self::assemble(header, &self.bytes[field::RECORDS..])
    }

    /// Returns a copy with another codec, even if that is larger. The encoded records stay the same, and so does the
    /// header, except for the codec, the length and the checksum. Verify the batch first, because the new checksum
    /// would hide damage. Only gzip and Zstandard use `level`, and `None` means their default.
    ///
    /// Fails if the records decompress to more than `decompressed_bytes_max`, or if the copy would exceed
    /// [`BATCH_BYTES_MAX`].
    pub fn with_compression(
        &self,
        compression: Compression,
        level: Option<i32>,
        decompressed_bytes_max: usize,
    ) -> Result<Self, RecordsError> {
        let records =
            decompress(self.compression(), self.bytes.slice(field::RECORDS..), decompressed_bytes_max)?;
        let payload = match compression {
            Compression::None => records,
            codec => Bytes::from(compress_at(codec, level, &records)?),
        };
        let bytes = BatchHeader::LEN + payload.len();
        if bytes > BATCH_BYTES_MAX {
            return Err(RecordsError::BatchTooLarge { bytes, max: BATCH_BYTES_MAX });
        }
        let attributes = self.header.attributes.with_compression(compression);
        Ok(Self::assemble(BatchHeader { attributes, ..self.header }, &payload))
    }

    /// Builds a batch from a header and a payload, filling in the size and the checksum.
    pub(crate) fn assemble(header: BatchHeader, payload: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(BatchHeader::LEN + payload.len());
        bytes.resize(BatchHeader::LEN, 0);
        bytes.extend_from_slice(payload);
        Self::finish(header, bytes)
    }

    /// Like [`Batch::assemble`], but without copying the payload. `bytes` starts with space for the header.
    pub(crate) fn finish(mut header: BatchHeader, mut bytes: Vec<u8>) -> Self {
        header.size_in_bytes = bytes.len();
        bytes[..BatchHeader::LEN].copy_from_slice(&header.to_bytes());
        header.crc = crc32c::crc32c(&bytes[field::ATTRIBUTES..]);
        bytes[field::CRC..field::ATTRIBUTES].copy_from_slice(&header.crc.to_be_bytes());
        Self { header, bytes: Bytes::from(bytes) }
    }

    /// Returns the bytes of the whole batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Consumes the batch and returns its bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }
}

impl<B> fmt::Debug for Batch<B> {
    /// Prints only the header: batches can be megabytes in size, and user records do not belong in log
    /// messages.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("header", &self.header).finish_non_exhaustive()
    }
}
