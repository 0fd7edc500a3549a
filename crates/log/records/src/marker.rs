//! Markers as Kafka's control batches, which have one record:
//!
//! ```text
//! key:    version (i16, 0) | type (i16: 0 abort, 1 commit)
//! value:  version (i16, 0) | coordinator epoch (i32)
//! ```
//!
//! The transaction's number takes the place of the coordinator epoch, which clients ignore.

use highwater_types::{Marker, ProducerEpoch, ProducerId, Sequence, TimestampMs, TransactionNumber};

use crate::batch::BatchBytes;
use crate::{Attributes, Batch, BatchBuilder, BatchHeader, field};

impl Batch {
    /// Size of each batch with a marker.
    pub const MARKER_BYTES: usize = 78;

    /// Builds the control batch for a marker.
    pub fn of_marker(marker: Marker, now: TimestampMs) -> Self {
        let (key, mut value) = ([0, 0, 0, marker.is_commit.into()], [0; 6]);
        value[2..].copy_from_slice(&marker.number.0.to_be_bytes());
        let mut builder = BatchBuilder::new();
        builder.append(Some(&key), Some(&value), &[], now.max(TimestampMs(0))).expect("the record is tiny");
        let plain = builder.build().expect("it has a record");
        assert_eq!(plain.size_in_bytes(), Self::MARKER_BYTES, "markers have one size");
        let header = BatchHeader {
            attributes: Attributes::MARKER,
            producer_id: marker.producer,
            producer_epoch: marker.epoch,
            ..plain.header
        };
        Self::assemble(header, &plain.bytes[field::RECORDS..])
    }

    /// Builds a batch that takes one offset and means nothing: the commit marker of an unused id. Every reader of
    /// committed records can skip a marker, which is not true of a batch without records.
    pub fn placeholder() -> Self {
        let marker = Marker {
            // A marker without a producer is malformed, and no real one gets this id.
            producer: ProducerId(i64::MAX),
            epoch: ProducerEpoch(0),
            number: TransactionNumber(0),
            is_commit: true,
        };
        Self::of_marker(marker, TimestampMs(0))
    }

    /// Turns a batch of a committed transaction into one that needs no marker. Does not verify the old checksum.
    #[must_use]
    pub fn without_transaction(self) -> Self {
        Self::assemble(self.header.without_producer(), &self.bytes[field::RECORDS..])
    }
}

impl BatchHeader {
    pub(crate) fn without_producer(self) -> Self {
        Self {
            attributes: self.attributes.without_transaction(),
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch(-1),
            base_sequence: Sequence::NONE,
            ..self
        }
    }
}

impl<B: BatchBytes> Batch<B> {
    /// Returns the marker that this batch stands for, or `None` if it has other records.
    pub fn marker(&self) -> Option<Marker> {
        let record = self.is_control().then(|| self.records().next())??.ok()?;
        let (key, value) = record.key.zip(record.value)?;
        let (&[0, 0, 0, kind @ (0 | 1)], [0, 0, number @ ..]) = (&key[..], &value[..]) else { return None };
        let number = TransactionNumber(i32::from_be_bytes(number.try_into().ok()?));
        Some(Marker {
            producer: self.producer_id(),
            epoch: self.producer_epoch(),
            number,
            is_commit: kind == 1,
        })
    }
}
