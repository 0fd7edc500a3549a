//! The batches and records that a consumer returns.

use std::pin::Pin;
use std::task::{Context, Poll};

use highwater_records::Record;
use highwater_types::{Offset, PartitionIndex};
use tokio_stream::Stream;

use crate::consumer::Consumer;
use crate::error::ClientError;
use crate::reader::BatchRecords;

/// Consecutive records from one partition that were stored as a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedBatch {
    /// The partition.
    pub partition: PartitionIndex,
    /// The records. Empty in a batch that only reports the position and the high watermark. The consumer
    /// returns such a batch when it starts reading a partition and when the high watermark changes.
    pub records: Vec<Record>,
    /// Offset right after these records, from which to resume reading.
    pub next_offset: Offset,
    /// High watermark of the partition (first offset not yet replicated to a majority) when the records were
    /// sent. It never decreases, unless records at the end of the log were lost, for example after `highwater
    /// recover --unsafe`.
    ///
    /// If it equals `next_offset`, the consumer has all records that were acknowledged before it started, except
    /// for those behind an open transaction. Until a leader has confirmed the end, it is therefore 1 too high.
    pub high_watermark: Offset,
}

/// A record and its partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The partition.
    pub partition: PartitionIndex,
    /// The record, including its offset.
    pub record: Record,
}

/// A batch whose records are being returned one at a time.
#[derive(Debug)]
pub(crate) struct OpenBatch {
    pub(crate) partition: PartitionIndex,
    records: BatchRecords,
    high_watermark: Offset,
}

impl OpenBatch {
    pub(crate) fn new(batch: ConsumedBatch) -> Self {
        let ConsumedBatch { partition, records, next_offset, high_watermark } = batch;
        Self { partition, records: BatchRecords::new(records, next_offset), high_watermark }
    }

    /// Returns the next record and the consumer's position after it.
    pub(crate) fn next(&mut self) -> Option<(Record, Offset)> {
        self.records.next()
    }

    /// Returns the remaining records as a batch, or `None` if there are none left.
    pub(crate) fn rest(self) -> Option<ConsumedBatch> {
        let Self { partition, records, high_watermark } = self;
        let (records, next_offset) = records.into_rest();
        (!records.is_empty()).then_some(ConsumedBatch { partition, records, next_offset, high_watermark })
    }
}

/// [`Stream`] of a [`Consumer`]'s individual records. Dropping the stream loses no records: the consumer
/// continues after the last record returned.
#[derive(Debug)]
pub struct Records<'a>(pub(crate) &'a mut Consumer);

impl Stream for Records<'_> {
    type Item = Result<ConsumedRecord, ClientError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_record(context)
    }
}
