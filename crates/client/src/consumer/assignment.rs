//! Tracks a consumer's assigned partitions and its position in each. Its only side effect is to update the
//! [`ReadSet`], which tells the reader what to fetch.
//!
//! Invariant: each partition is read by at most one cursor of the [`ReadSet`]. The consumer's position in a
//! partition advances only when records are delivered to the application. A new cursor therefore resumes right
//! after the last delivered record.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_types::{Offset, PartitionIndex};

use crate::consumer::StartPosition;
use crate::error::ClientError;
use crate::group::{PartitionLag, TopicPartition};
use crate::reader::{CursorId, ReadSet, ReportedWatermark};
use crate::topic::TopicMetadata;

/// State of an assigned partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Read(CursorId),
    Paused,
    /// Stopped by an error.
    Ended,
}

/// An assigned partition.
#[derive(Debug)]
struct Assigned {
    state: State,
    /// Initial position or the target of the last seek.
    start: StartPosition,
    /// Next offset to deliver. `None` until reported by the cluster.
    position: Option<Offset>,
    high_watermark: Option<Offset>,
}

/// Partitions assigned to one consumer.
#[derive(Debug)]
pub(crate) struct Assignment {
    set: Arc<ReadSet>,
    topic: TopicMetadata,
    partitions: BTreeMap<PartitionIndex, Assigned>,
    /// Keys of `partitions`, for callers that need a slice.
    indexes: Vec<PartitionIndex>,
    cursors: BTreeMap<CursorId, PartitionIndex>,
}

impl Assignment {
    /// Creates an empty assignment.
    pub(crate) fn new(set: Arc<ReadSet>, topic: TopicMetadata) -> Self {
        Self { set, topic, partitions: BTreeMap::new(), indexes: Vec::new(), cursors: BTreeMap::new() }
    }

    pub(crate) fn topic(&self) -> &TopicMetadata {
        &self.topic
    }

    pub(crate) fn indexes(&self) -> &[PartitionIndex] {
        &self.indexes
    }

    /// Replaces the assigned partitions. An empty slice assigns all partitions of the topic. Partitions that
    /// stay assigned keep their state. New ones start at `start`.
    ///
    /// # Errors
    /// Returns an error, and leaves the assignment unchanged, if a partition does not exist.
    pub(crate) fn assign(
        &mut self,
        topic: TopicMetadata,
        partitions: &[PartitionIndex],
        start: StartPosition,
    ) -> Result<(), ClientError> {
        let mut wanted: Vec<_> = partitions.iter().map(|p| topic.check(*p)).collect::<Result<_, _>>()?;
        if wanted.is_empty() {
            wanted = (0..topic.partitions).map(PartitionIndex).collect();
        }
        // A recreated topic has the same name but a different id, and none of the old positions apply to it.
        let is_same = topic.id == self.topic.id;
        let gone: Vec<_> =
            self.indexes.iter().copied().filter(|index| !is_same || !wanted.contains(index)).collect();
        for index in gone {
            self.stop(index, State::Ended);
            self.partitions.remove(&index);
        }
        self.topic = topic;
        for index in wanted {
            if !self.partitions.contains_key(&index) {
                self.begin(index, start);
            }
        }
        self.indexes = self.partitions.keys().copied().collect();
        Ok(())
    }

    /// Starts reading a partition at `start`, regardless of its previous state.
    pub(crate) fn begin(&mut self, index: PartitionIndex, start: StartPosition) {
        self.stop(index, State::Ended);
        let cursor = self.set.add(self.topic.key(index), start, None);
        self.cursors.insert(cursor, index);
        let high_watermark = self.partitions.get(&index).and_then(|assigned| assigned.high_watermark);
        self.partitions.insert(
            index,
            Assigned { state: State::Read(cursor), start, position: start.offset(), high_watermark },
        );
    }

    /// Stops reading a partition until it is resumed.
    pub(crate) fn pause(&mut self, index: PartitionIndex) {
        if self.partitions.get(&index).is_some_and(|assigned| matches!(assigned.state, State::Read(_))) {
            self.stop(index, State::Paused);
        }
    }

    /// Resumes a paused partition at its current position.
    pub(crate) fn resume(&mut self, index: PartitionIndex) {
        if let Some(assigned) = self.partitions.get(&index).filter(|assigned| assigned.state == State::Paused) {
            let start = assigned.position.map_or(assigned.start, StartPosition::Offset);
            self.begin(index, start);
        }
    }

    /// Marks the partitions of these cursors as stopped by an error.
    pub(crate) fn end(&mut self, cursors: &[CursorId]) {
        for cursor in cursors {
            if let Some(index) = self.cursors.get(cursor).copied() {
                self.stop(index, State::Ended);
            }
        }
    }

    /// Marks all partitions as stopped by an error.
    pub(crate) fn end_all(&mut self) {
        for index in self.indexes.clone() {
            self.stop(index, State::Ended);
        }
    }

    fn stop(&mut self, index: PartitionIndex, state: State) {
        let Some(assigned) = self.partitions.get_mut(&index) else { return };
        if let State::Read(cursor) = std::mem::replace(&mut assigned.state, state) {
            self.cursors.remove(&cursor);
            self.set.remove(cursor);
        }
    }

    /// Returns true if all partitions were stopped by errors.
    pub(crate) fn is_over(&self) -> bool {
        self.partitions.values().all(|assigned| assigned.state == State::Ended)
    }

    /// Returns the partition read by a cursor, or `None` if the cursor was removed.
    pub(crate) fn of_cursor(&self, cursor: CursorId) -> Option<PartitionIndex> {
        self.cursors.get(&cursor).copied()
    }

    /// Applies a reported high watermark to a partition and returns the resulting value.
    pub(crate) fn on_watermark(&mut self, index: PartitionIndex, end: ReportedWatermark) -> Offset {
        let Some(assigned) = self.partitions.get_mut(&index) else { return end.high_watermark };
        assigned.high_watermark = end.after(assigned.high_watermark);
        // No batch may look like the last one while the end is unknown.
        assigned.high_watermark.unwrap_or(end.high_watermark.next())
    }

    /// Advances a partition's position to `next`. Call this after the records before `next` have been
    /// delivered.
    pub(crate) fn on_delivered(&mut self, index: PartitionIndex, next: Offset) {
        if let Some(assigned) = self.partitions.get_mut(&index) {
            assigned.position = Some(next);
        }
    }

    pub(crate) fn position(&self, index: PartitionIndex) -> Option<Offset> {
        self.partitions.get(&index)?.position
    }

    pub(crate) fn lag(&self) -> Vec<PartitionLag> {
        let lag = |(index, assigned): (&PartitionIndex, &Assigned)| {
            let partition = TopicPartition::new(Arc::clone(&self.topic.name), *index);
            PartitionLag::new(partition, assigned.position, assigned.high_watermark)
        };
        self.partitions.iter().map(lag).collect()
    }

    /// Returns the partition if it is assigned, or an error otherwise.
    pub(crate) fn check(&self, index: PartitionIndex) -> Result<PartitionIndex, ClientError> {
        let not_assigned =
            || ClientError::NotAssigned { topic: self.topic.name.to_string(), partition: index.0 };
        self.partitions.contains_key(&index).then_some(index).ok_or_else(not_assigned)
    }
}
