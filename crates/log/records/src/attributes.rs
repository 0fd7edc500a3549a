//! Attribute bits of a batch.
//!
//! ```text
//! bit  15                 7 6 5 4 3 2 1 0
//!      +-------------------+-+-+-+-+-----+
//!      |     reserved      |r|C|T|L| zip |
//!      +-------------------+-+-+-+-+-----+
//! zip  compression codec          L  timestamps set by the log (LogAppendTime)
//! T    part of a transaction      C  control batch, written by the cluster
//! r    Kafka's delete horizon, set only by log compaction; rejected like the reserved bits
//! ```

use std::fmt;

use highwater_types::TimestampType;

use crate::error::RecordsError;

/// Compression codec of a batch. The discriminants are the codec numbers in the batch format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[repr(u8)]
pub enum Compression {
    /// Uncompressed.
    #[default]
    None = 0,
    /// Gzip members.
    Gzip = 1,
    /// Snappy in the snappy-java stream format.
    Snappy = 2,
    /// LZ4 frame.
    Lz4 = 3,
    /// Zstandard frames.
    Zstd = 4,
}

impl Compression {
    /// All codecs, ordered by number.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec with this number.
    pub fn from_id(id: u8) -> Result<Self, RecordsError> {
        Self::ALL.into_iter().find(|codec| *codec as u8 == id).ok_or(RecordsError::UnknownCompression { id })
    }

    /// Returns the codec's name, as used in Kafka's `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Returns the codec with this name. Inverse of [`Compression::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Attribute bits of a batch. They are always valid: the codec is known, and no reserved bit is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attributes(u16);

impl Attributes {
    const COMPRESSION: u16 = 0b111;
    const LOG_APPEND_TIME: u16 = 1 << 3;
    const TRANSACTIONAL: u16 = 1 << 4;
    const CONTROL: u16 = 1 << 5;
    const RESERVED: u16 = !0b11_1111;
    pub(crate) const MARKER: Self = Self(Self::TRANSACTIONAL | Self::CONTROL);

    /// Creates the attributes for a batch whose timestamps are set by the producer.
    pub fn new(compression: Compression, transactional: bool) -> Self {
        let transactional = if transactional { Self::TRANSACTIONAL } else { 0 };
        Self(compression as u16 | transactional)
    }

    /// Parses attribute bits. Fails if the codec is unknown or a reserved bit is set.
    pub fn from_bits(bits: u16) -> Result<Self, RecordsError> {
        let reserved = bits & Self::RESERVED;
        if reserved != 0 {
            return Err(RecordsError::ReservedAttributes { attributes: bits, reserved });
        }
        let attributes = Self(bits);
        Compression::from_id(attributes.compression_id())?;
        Ok(attributes)
    }

    /// Returns the bits as stored in the header.
    pub fn bits(self) -> u16 {
        self.0
    }

    /// Returns the compression codec.
    pub fn compression(self) -> Compression {
        Compression::from_id(self.compression_id()).expect("attributes have a known codec")
    }

    /// Returns who set the timestamps: the producer or the log.
    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Returns whether the batch is part of a transaction.
    pub fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Returns whether the batch contains the cluster's control records rather than user records.
    pub fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Returns these attributes with the timestamp type set to `LogAppendTime`.
    #[must_use]
    pub fn with_log_append_time(self) -> Self {
        Self(self.0 | Self::LOG_APPEND_TIME)
    }

    pub(crate) fn without_transaction(self) -> Self {
        Self(self.0 & !Self::TRANSACTIONAL)
    }

    pub(crate) fn with_compression(self, compression: Compression) -> Self {
        Self(self.0 & !Self::COMPRESSION | compression as u16)
    }

    fn compression_id(self) -> u8 {
        (self.0 & Self::COMPRESSION) as u8
    }
}
