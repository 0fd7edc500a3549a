//! Errors for invalid batches. Each message states what was found, where, and what was expected.

use highwater_types::ErrorCode;

use crate::attributes::Compression;

/// Error returned when bytes are not a valid batch or when a batch cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordsError {
    /// There are too few bytes for a batch header.
    #[error("{available} bytes cannot hold a batch header of {needed} bytes")]
    HeaderTruncated {
        /// Number of bytes available.
        available: usize,
        /// Number of bytes needed.
        needed: usize,
    },
    /// The batch is larger than the available data.
    #[error("the batch header states {stated} bytes in all, but only {available} are there")]
    BatchTruncated {
        /// Total size of the batch according to its header.
        stated: usize,
        /// Number of bytes available.
        available: usize,
    },
    /// There are bytes after the batch, although the input must be exactly one batch.
    #[error("the batch header states {stated} bytes in all, but {available} were given")]
    BytesAfterBatch {
        /// Total size of the batch according to its header.
        stated: usize,
        /// Number of bytes given.
        available: usize,
    },
    /// The length field is too small for a batch header, or above the limit.
    #[error("batch length field is {length}; it must be from {min} to {max}")]
    LengthOutOfRange {
        /// Value of the length field, which counts the bytes that follow it.
        length: i64,
        /// Minimum value.
        min: usize,
        /// Maximum value.
        max: usize,
    },
    /// The format version is not supported.
    #[error("batch has magic {magic}; only magic 2 (Kafka 0.11 and later) is supported")]
    UnsupportedMagic {
        /// Magic byte.
        magic: i8,
    },
    /// The base offset is negative, or so large that the last offset overflows.
    #[error("base offset {base_offset} with {count} records is not a valid offset range")]
    OffsetOutOfRange {
        /// Value of the base offset field.
        base_offset: i64,
        /// Value of the record count field.
        count: i32,
    },
    /// The record count is less than 1 or too high for a batch of this size.
    #[error("batch states {count} records; its {payload_bytes} payload bytes can hold 1 to {max}")]
    CountOutOfRange {
        /// Value of the record count field.
        count: i32,
        /// Maximum number of records for this batch.
        max: usize,
        /// Number of bytes after the header.
        payload_bytes: usize,
    },
    /// The last offset delta contradicts the record count.
    #[error("last offset delta is {last_offset_delta} in a batch of {count} records; {} was expected", .count - 1)]
    OffsetDeltaMismatch {
        /// Value of the last offset delta field.
        last_offset_delta: i32,
        /// Value of the record count field.
        count: i32,
    },
    /// The compression codec is unknown.
    #[error("compression type {id} is unknown (0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd)")]
    UnknownCompression {
        /// Codec number.
        id: u8,
    },
    /// Reserved attribute bits are set.
    #[error("batch attributes {attributes:#06x} set reserved bits {reserved:#06x}")]
    ReservedAttributes {
        /// All attribute bits.
        attributes: u16,
        /// Reserved bits that are set.
        reserved: u16,
    },
    /// The checksum does not match: the batch is corrupt.
    #[error(
        "batch checksum (CRC32C) is {computed:#010x}, its header states {stated:#010x}: the batch is damaged"
    )]
    ChecksumMismatch {
        /// Checksum in the header.
        stated: u32,
        /// Checksum computed from the data.
        computed: u32,
    },
    /// The producer id, epoch and sequence number are inconsistent.
    #[error("producer id {producer_id}, epoch {producer_epoch} and base sequence {base_sequence} contradict each other{}", if *.transactional { " in a transactional batch" } else { "" })]
    ProducerFields {
        /// Value of the producer id field.
        producer_id: i64,
        /// Value of the producer epoch field.
        producer_epoch: i16,
        /// Value of the base sequence field.
        base_sequence: i32,
        /// Whether the batch is marked as part of a transaction.
        transactional: bool,
    },
    /// A timestamp in a batch header, or of a record being appended, is less than −1 (no timestamp) or
    /// overflows.
    #[error("timestamp {timestamp} is invalid: it must be −1 (none) or larger")]
    TimestampOutOfRange {
        /// Timestamp in milliseconds.
        timestamp: i64,
    },
    /// The timestamp of a decoded record is less than −1 (no timestamp) or overflows.
    #[error("record {index}: timestamp delta {delta} from {base_timestamp} is invalid")]
    TimestampDelta {
        /// Index of the record in the batch.
        index: usize,
        /// Base timestamp of the batch.
        base_timestamp: i64,
        /// Timestamp delta of the record.
        delta: i64,
    },
    /// The max timestamp in the header is not the largest record timestamp.
    #[error("batch states max timestamp {stated}, but the largest of its records is {actual}")]
    MaxTimestampMismatch {
        /// Value of the max timestamp field.
        stated: i64,
        /// Largest record timestamp.
        actual: i64,
    },
    /// A producer sent a control batch.
    #[error("only the cluster can write control batches")]
    ControlFromProducer,
    /// A producer sent a batch with the timestamp type `LogAppendTime`.
    #[error("only the log can set the timestamp type LogAppendTime")]
    LogAppendTimeFromProducer,
    /// A record, or one of its fields, extends past the available data.
    #[error("record {index}: {needed} bytes are needed, but only {remaining} remain")]
    RecordTruncated {
        /// Index of the record in the batch.
        index: usize,
        /// Number of bytes needed.
        needed: usize,
        /// Number of bytes left in the record or the batch.
        remaining: usize,
    },
    /// The data contains fewer complete records than the header states.
    #[error("the data ends at or within record {index}; the batch states {count} records")]
    RecordsEndEarly {
        /// Index of the first missing or incomplete record.
        index: usize,
        /// Value of the record count field.
        count: i32,
    },
    /// A record contains more bytes than its fields use.
    #[error("record {index}: {extra} unexpected bytes at its end")]
    RecordLeftover {
        /// Index of the record in the batch.
        index: usize,
        /// Number of bytes after the record's last field.
        extra: usize,
    },
    /// A variable-length integer overflows its type.
    #[error("record {index}: a variable-length integer does not end within {bytes_max} bytes")]
    VarintOverflow {
        /// Index of the record in the batch.
        index: usize,
        /// Maximum encoded size of the integer in bytes.
        bytes_max: usize,
    },
    /// A length is negative. The only exception is −1, which stands for null in a nullable field.
    #[error("record {index}: length {length} is invalid")]
    NegativeLength {
        /// Index of the record in the batch.
        index: usize,
        /// The invalid length.
        length: i32,
    },
    /// A record's offset delta does not match its index in the batch.
    #[error("record {index} states offset delta {offset_delta}; {index} was expected")]
    RecordOffsetDelta {
        /// Index of the record in the batch.
        index: usize,
        /// Offset delta of the record.
        offset_delta: i32,
    },
    /// A record has more headers than the limit allows, or more than could fit into the rest of the record.
    #[error("record {index}: {count} headers; at most {max} are allowed")]
    HeaderCount {
        /// Index of the record in the batch.
        index: usize,
        /// Header count in the record.
        count: i64,
        /// Maximum number of headers for this record.
        max: usize,
    },
    /// There are bytes after the last record.
    #[error("unexpected bytes after all {count} records of the batch")]
    BytesAfterRecords {
        /// Number of records in the batch.
        count: usize,
    },
    /// The compressed data is corrupt.
    #[error("{compression} data is damaged: {detail}")]
    Decompress {
        /// Compression codec.
        compression: Compression,
        /// Error message from the codec.
        detail: String,
    },
    /// The decompressed records exceed the size limit.
    #[error("{compression} data of {compressed_bytes} bytes decompresses to more than {max} bytes")]
    DecompressedTooLarge {
        /// Compression codec.
        compression: Compression,
        /// Size of the compressed data in bytes.
        compressed_bytes: usize,
        /// Maximum decompressed size in bytes.
        max: usize,
    },
    /// The codec failed to compress the records.
    #[error("{compression} compression failed: {detail}")]
    Compress {
        /// Compression codec.
        compression: Compression,
        /// Error message from the codec.
        detail: String,
    },
    /// A batch without records cannot be built.
    #[error("a batch needs at least one record")]
    EmptyBatch,
    /// The batch has reached its maximum number of records.
    #[error("a batch holds at most {max} records")]
    TooManyRecords {
        /// Maximum number of records per batch.
        max: usize,
    },
    /// The batch would exceed the size limit.
    #[error("the batch would have {bytes} bytes; at most {max} are allowed")]
    BatchTooLarge {
        /// Size of the resulting batch in bytes.
        bytes: usize,
        /// Maximum size in bytes.
        max: usize,
    },
}

impl RecordsError {
    /// Returns the error code to send to the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownCompression { .. } => ErrorCode::UnsupportedCompressionType,
            Self::TimestampOutOfRange { .. }
            | Self::TimestampDelta { .. }
            | Self::LogAppendTimeFromProducer => ErrorCode::InvalidTimestamp,
            Self::TooManyRecords { .. } | Self::BatchTooLarge { .. } | Self::DecompressedTooLarge { .. } => {
                ErrorCode::MessageTooLarge
            }
            Self::UnsupportedMagic { .. }
            | Self::CountOutOfRange { .. }
            | Self::OffsetDeltaMismatch { .. }
            | Self::ReservedAttributes { .. }
            | Self::ProducerFields { .. }
            | Self::MaxTimestampMismatch { .. }
            | Self::ControlFromProducer
            | Self::RecordOffsetDelta { .. }
            | Self::HeaderCount { .. }
            | Self::Compress { .. }
            | Self::EmptyBatch => ErrorCode::InvalidRecord,
            Self::HeaderTruncated { .. }
            | Self::BatchTruncated { .. }
            | Self::BytesAfterBatch { .. }
            | Self::LengthOutOfRange { .. }
            | Self::OffsetOutOfRange { .. }
            | Self::ChecksumMismatch { .. }
            | Self::RecordTruncated { .. }
            | Self::RecordsEndEarly { .. }
            | Self::RecordLeftover { .. }
            | Self::VarintOverflow { .. }
            | Self::NegativeLength { .. }
            | Self::BytesAfterRecords { .. }
            | Self::Decompress { .. } => ErrorCode::CorruptMessage,
        }
    }
}
