//! The records that a consumer group member returns, and the member's position and lag.

use std::sync::Arc;

use highwater_records::Record;
use highwater_types::{Offset, PartitionIndex};

use crate::group::TopicPartition;

/// A record for a consumer group member to process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRecord {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The record, including its offset.
    pub record: Record,
}

/// Consecutive records from one partition that were stored as a batch. Contains at least one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupBatch {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The records.
    pub records: Vec<Record>,
    /// Offset after these records. Commit it once they have been processed.
    pub next_offset: Offset,
}

/// Position and lag of a consumer in one of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionLag {
    /// The partition.
    pub partition: TopicPartition,
    /// Offset of the next record to return. `None` until the cluster has reported the start offset.
    pub position: Option<Offset>,
    /// Last reported end of what the consumer can read: the high watermark, unless a transaction is open.
    /// [`Admin::log_ends`](crate::Admin::log_ends) tells what waits behind that. `None` until a leader has confirmed
    /// the end.
    pub high_watermark: Option<Offset>,
    /// Number of offsets between `position` and `high_watermark`.
    pub lag: Option<u64>,
}

impl PartitionLag {
    pub(crate) fn new(
        partition: TopicPartition,
        position: Option<Offset>,
        high_watermark: Option<Offset>,
    ) -> Self {
        let lag = position.zip(high_watermark).map(|(at, end)| u64::try_from(end.0 - at.0).unwrap_or(0));
        Self { partition, position, high_watermark, lag }
    }
}
