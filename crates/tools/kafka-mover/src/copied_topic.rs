//! How far a topic has been copied. No I/O.
//!
//! Invariant: a partition's objects end at its cursor, with a record or with a placeholder.

use highwater_archive::{ObjectRecord, PartitionEntry};
use highwater_partition::state_with_gaps;
use highwater_records::Batch;
use highwater_types::{ConfigOverrides, Offset, PartitionId, Term, TimestampMs};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::batches::EPOCH;
use crate::survey::Topic;

/// The bucket has this as JSON, beside the point. Only fields with a default may be added.
#[derive(Serialize, Deserialize)]
pub(crate) struct CopiedTopic {
    /// Its id in the point.
    pub(crate) id: String,
    pub(crate) kafka_id: String,
    pub(crate) settings: ConfigOverrides,
    pub(crate) partitions: Vec<CopiedPartition>,
    /// The key of the point from which `--finish` restores it. A repeated restore must name the same one.
    pub(crate) final_point: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CopiedPartition {
    /// Inclusive.
    start: i64,
    pub(crate) cursor: Cursor,
    /// The point has these.
    #[serde(skip)]
    pub(crate) objects: Vec<ObjectRecord>,
    /// No tombstone that the copy may lack is older.
    pub(crate) complete_at_ms: i64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// The next offset to fetch.
    pub(crate) next: i64,
    /// Kafka's epoch of the offset before it, or -1.
    pub(crate) epoch: i32,
    /// Kafka's checksum of the batch that ends there.
    #[serde(default)]
    pub(crate) checksum: Option<u32>,
    /// The offset after the last record.
    records_end: i64,
    /// The time for a placeholder, so that retention treats it like the record before it.
    pub(crate) last_time_ms: i64,
    has_gaps: bool,
}

impl CopiedTopic {
    /// Returns whether this is a copy of the topic, up to its ends. An upgrade of Kafka gives an id to each topic that had none.
    pub(crate) fn is_complete(&self, topic: &Topic) -> bool {
        [topic.id, Uuid::nil()].iter().any(|id| self.kafka_id == id.to_string())
            && self
                .partitions
                .iter()
                .map(CopiedPartition::next)
                .eq(topic.partitions.iter().map(|partition| partition.end))
    }
}

impl CopiedPartition {
    pub(crate) fn new(Offset(start): Offset, TimestampMs(now_ms): TimestampMs) -> Self {
        let cursor = Cursor {
            next: start,
            epoch: -1,
            checksum: None,
            records_end: start,
            last_time_ms: now_ms,
            has_gaps: false,
        };
        Self { start, cursor, objects: Vec::new(), complete_at_ms: now_ms }
    }

    pub(crate) fn next(&self) -> Offset {
        Offset(self.cursor.next)
    }

    /// Forgets what Kafka has deleted.
    pub(crate) fn delete_before(&mut self, start: Offset) {
        assert!(start <= self.next(), "a partition that Kafka has deleted beyond its copy starts over");
        self.start = self.start.max(start.0);
        self.objects.retain(|object| object.next_offset() > start);
    }

    pub(crate) fn entry(&self, id: PartitionId) -> PartitionEntry {
        let (start, end, Cursor { records_end, has_gaps, .. }) = (Offset(self.start), self.next(), self.cursor);
        assert_eq!(
            self.objects.last().map_or(start, ObjectRecord::next_offset),
            end,
            "the objects end at the cursor"
        );
        let has_gaps = start < end && (has_gaps || records_end < end.0);
        PartitionEntry {
            start,
            end,
            term: Term(EPOCH.0.unsigned_abs().into()),
            tail: self.objects.clone(),
            state: if has_gaps { state_with_gaps(Offset(records_end).max(start)) } else { Default::default() },
            ..PartitionEntry::new(id)
        }
    }
}

impl Cursor {
    /// Notes the next batch with records.
    pub(crate) fn pass(&mut self, batch: &Batch) {
        self.has_gaps |= self.records_end + i64::from(batch.record_count()) != batch.next_offset().0;
        (self.records_end, self.last_time_ms) = (batch.next_offset().0, batch.max_timestamp().0);
    }
}
