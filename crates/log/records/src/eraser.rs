//! An eraser is a tombstone that also cancels all older records of its key. It has a batch of its own.
//!
//! Released clients refuse a batch with an unknown attribute. The mark is therefore a producer epoch, which means
//! nothing to them in a batch without a producer.

use highwater_types::{ProducerEpoch, ProducerId, TimestampMs};

use crate::batch::BatchBytes;
use crate::{Batch, BatchBuilder, BatchHeader, Header, Record, RecordsError, field};

/// Tells consumers that a tombstone is an eraser. Nodes go by the batch, because any producer can set a header.
pub const ERASED_HEADER: &str = "highwater-erased";
const ERASER_EPOCH: ProducerEpoch = ProducerEpoch(i16::MIN);

impl Batch {
    /// Builds the eraser of a key. Fails if the key does not fit into a batch.
    pub fn of_eraser(key: &[u8], now: TimestampMs) -> Result<Self, RecordsError> {
        let mut builder = BatchBuilder::new();
        builder.append(Some(key), None, &[Header::new(ERASED_HEADER, Some("true".into()))], now)?;
        let plain = builder.build()?;
        let header = BatchHeader { producer_epoch: ERASER_EPOCH, ..plain.header };
        Ok(Self::assemble(header, &plain.bytes[field::RECORDS..]))
    }

    /// Turns an eraser into an ordinary tombstone, and leaves any other batch as it is. Verify the batch first.
    #[must_use]
    pub fn without_eraser_mark(self) -> Self {
        if self.is_eraser() { self.without_transaction() } else { self }
    }
}

impl<B: BatchBytes> Batch<B> {
    /// Returns whether the batch has the mark of [`Batch::of_eraser`].
    pub fn is_eraser(&self) -> bool {
        self.header.is_eraser()
    }
}

impl BatchHeader {
    pub(crate) fn is_eraser(&self) -> bool {
        self.producer_epoch == ERASER_EPOCH && self.producer_id == ProducerId::NONE
    }
}

impl Record {
    /// Returns whether the record says that the older ones of its key were erased.
    pub fn is_erasure(&self) -> bool {
        self.value.is_none() && self.headers.iter().any(|header| header.key == ERASED_HEADER)
    }
}
