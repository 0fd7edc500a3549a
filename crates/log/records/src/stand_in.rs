//! A stand-in takes the place of a batch that a disk has lost, so that the batches behind it keep their offsets.
//!
//! It has the size and the record count of the lost batch, and a wrong checksum. Whoever reads it finds damage.

use bytes::Bytes;
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::attributes::{Attributes, Compression};
use crate::batch::{Batch, BatchBytes};
use crate::error::RecordsError;
use crate::header::{BatchHeader, field};

impl Batch {
    /// Turns what is left of a batch into its stand-in. Only the header is replaced, so that a person can still look at
    /// the records. Fails if no batch can have this size and count.
    pub fn stand_in(mut remains: Vec<u8>, record_count: i32) -> Result<Self, RecordsError> {
        remains.resize(remains.len().max(BatchHeader::LEN), 0);
        let header = BatchHeader {
            base_offset: Offset::ZERO,
            size_in_bytes: remains.len(),
            partition_leader_epoch: LeaderEpoch(-1),
            crc: 0,
            // Only compressed records can have any size.
            attributes: Attributes::new(Compression::Zstd, false),
            base_timestamp: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch(-1),
            base_sequence: Sequence(-1),
            record_count,
            gaps: 0,
        };
        let mut bytes = Vec::from(Self::finish(header, remains).into_bytes());
        bytes[field::CRC] ^= u8::MAX;
        Self::parse(Bytes::from(bytes))
    }
}

impl<B: BatchBytes> Batch<B> {
    /// Returns whether a batch of a log is a stand-in. Reads only the header of a batch that has a timestamp.
    pub fn is_stand_in(&self) -> bool {
        self.max_timestamp() == TimestampMs::NONE
            && matches!(self.verify(), Err(RecordsError::ChecksumMismatch { .. }))
    }
}
