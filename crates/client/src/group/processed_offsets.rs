//! Tracks the delivered, processed and committed offsets of a member's partitions. Performs no I/O.
//!
//! Invariants for each partition:
//! - Offsets are committed only for processed records, and `processed ≤ position`.
//! - No records are delivered after the partition is stopped.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_types::{Offset, PartitionId};

use crate::consumer::StartPosition;
use crate::group::{OffsetCommit, TopicPartition};
use crate::reader::{CursorId, ReportedWatermark};
use crate::topic::PartitionKey;

/// Offsets of one partition.
#[derive(Debug)]
pub(crate) struct Owned {
    pub(crate) key: PartitionKey,
    /// Cursor reading the partition. `None` while the partition is paused, being revoked or unreadable.
    cursor: Option<CursorId>,
    /// Initial position or the target of the last seek.
    start: StartPosition,
    /// Next offset to deliver. `None` while unknown.
    pub(crate) position: Option<Offset>,
    /// Offset after the last processed record.
    processed: Option<Offset>,
    committed: Option<Offset>,
    /// Whether the next commit is allowed to lower the committed offset, for example after a seek.
    may_rewind: bool,
    /// The leader epoch in which `position` was last valid. A commit has it, so that the partition's next owner notices
    /// if the log loses records.
    leader_epoch: Option<u64>,
    /// Last reported high watermark.
    pub(crate) high_watermark: Option<Offset>,
}

impl Owned {
    pub(crate) fn name(&self) -> TopicPartition {
        TopicPartition::new(Arc::clone(&self.key.topic), self.key.partition)
    }
}

/// Progress in the partition that most recently delivered records. It is copied to the partition's [`Owned`]
/// state only when needed, so that consecutive deliveries from one partition are cheap.
#[derive(Debug)]
struct LastDelivered {
    partition: PartitionId,
    /// Offset after the last processed record. If this is `None`, `Owned::processed` applies.
    done: Option<Offset>,
    next: Offset,
}

/// An offset ready to be committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DueCommit {
    pub(crate) partition: PartitionId,
    pub(crate) topic_id: Arc<str>,
    pub(crate) commit: OffsetCommit,
}

/// Offsets of all partitions owned by a member.
#[derive(Debug)]
pub(crate) struct OffsetTracker {
    /// Whether requesting the next record marks the previous ones as processed.
    next_marks_processed: bool,
    partitions: BTreeMap<PartitionId, Owned>,
    cursors: HashMap<CursorId, PartitionId>,
    last: Option<LastDelivered>,
    /// Partition of the record that the application may currently be processing.
    processing: Option<PartitionId>,
    /// Incremented whenever a partition's cursor is removed, so that open batches are revalidated.
    version: u64,
}

impl OffsetTracker {
    pub(crate) fn new(next_marks_processed: bool) -> Self {
        Self {
            next_marks_processed,
            partitions: BTreeMap::new(),
            cursors: HashMap::new(),
            last: None,
            processing: None,
            version: 1,
        }
    }

    /// Adds a partition.
    pub(crate) fn begin(
        &mut self,
        partition: PartitionId,
        key: PartitionKey,
        start: StartPosition,
        committed: Option<Offset>,
    ) {
        let owned = Owned {
            key,
            cursor: None,
            start,
            position: start.offset(),
            processed: committed,
            committed,
            may_rewind: false,
            leader_epoch: None,
            high_watermark: None,
        };
        self.partitions.insert(partition, owned);
    }

    /// Sets the cursor that reads the partition from the position returned by [`OffsetTracker::start`].
    pub(crate) fn read(&mut self, partition: PartitionId, cursor: CursorId) {
        if let Some(owned) = self.partitions.get_mut(&partition) {
            owned.cursor = Some(cursor);
            self.cursors.insert(cursor, partition);
        }
    }

    /// Returns the position at which to start reading a partition, or `None` if the partition is already being
    /// read or not assigned to this member.
    pub(crate) fn start(&mut self, partition: PartitionId) -> Option<(PartitionKey, StartPosition)> {
        self.flush_last();
        let owned = self.partitions.get(&partition).filter(|owned| owned.cursor.is_none())?;
        let start = owned.position.map_or(owned.start, StartPosition::Offset);
        Some((owned.key.clone(), start))
    }

    /// Stops delivering records from a partition. Returns its cursor, if any.
    pub(crate) fn stop(&mut self, partition: PartitionId) -> Option<CursorId> {
        self.flush_last();
        let cursor = self.partitions.get_mut(&partition)?.cursor.take()?;
        self.cursors.remove(&cursor);
        self.version += 1;
        Some(cursor)
    }

    /// Removes a partition that this member no longer owns. Returns its cursor, if any.
    pub(crate) fn remove(&mut self, partition: PartitionId) -> Option<CursorId> {
        let cursor = self.stop(partition);
        self.partitions.remove(&partition);
        self.last.take_if(|last| last.partition == partition);
        cursor
    }

    /// Sets the position from which to resume reading a partition. Records before that position count as
    /// processed. Returns the partition's cursor, if any.
    pub(crate) fn seek(&mut self, partition: PartitionId, to: StartPosition) -> Option<CursorId> {
        let cursor = self.stop(partition);
        self.last.take_if(|last| last.partition == partition);
        if let Some(owned) = self.partitions.get_mut(&partition) {
            owned.start = to;
            owned.position = to.offset();
            owned.leader_epoch = None;
            owned.processed = owned.position;
            owned.may_rewind = true;
        }
        cursor
    }

    /// Called when the application has finished processing the previous record, which is usually when it
    /// requests the next one. Returns the previous record's partition.
    pub(crate) fn finish_processing(&mut self) -> Option<PartitionId> {
        let settled = self.processing.take()?;
        if let Some(last) = self.last.as_mut().filter(|_| self.next_marks_processed) {
            last.done = Some(last.next);
        }
        Some(settled)
    }

    /// Advances a partition's position to `next`. Call this after the records before `next` have been
    /// delivered.
    pub(crate) fn on_delivered(&mut self, partition: PartitionId, next: Offset) {
        self.processing = Some(partition);
        match &mut self.last {
            Some(last) if last.partition == partition => last.next = next,
            _ => {
                self.flush_last();
                self.last = Some(LastDelivered { partition, done: None, next });
            }
        }
    }

    /// Stores a partition's position and high watermark as reported by the cluster.
    pub(crate) fn on_position(&mut self, partition: PartitionId, next: Offset, end: ReportedWatermark) {
        self.flush_last();
        if let Some(last) = self.last.as_mut().filter(|last| last.partition == partition) {
            last.next = next;
        }
        if let Some(owned) = self.partitions.get_mut(&partition) {
            // The position moves back only if reading continues at an earlier offset after an out-of-range
            // read. The next commit must then be allowed to lower the committed offset.
            owned.may_rewind |= owned.position.is_some_and(|position| next < position);
            owned.position = Some(next);
            // If nothing has been processed yet, commit the start offset. Without this commit, the
            // partition's next owner could start at the end and skip any records written in the meantime.
            owned.processed.get_or_insert(next);
        }
        self.on_watermark(partition, end);
    }

    /// Stores a partition's high watermark as reported by the cluster.
    pub(crate) fn on_watermark(&mut self, partition: PartitionId, end: ReportedWatermark) {
        if let Some(owned) = self.partitions.get_mut(&partition) {
            owned.high_watermark = end.after(owned.high_watermark);
            owned.leader_epoch = end.leader_epoch;
        }
    }

    /// Stores the leader epoch that the group has committed with the start offset.
    pub(crate) fn on_start_epoch(&mut self, partition: PartitionId, leader_epoch: Option<u64>) {
        if let Some(owned) = self.partitions.get_mut(&partition) {
            owned.leader_epoch = leader_epoch;
        }
    }

    /// Returns a leader epoch in which an offset was valid. There is none for an offset that the member has not reached.
    pub(crate) fn leader_epoch_of(&mut self, partition: PartitionId, offset: Offset) -> Option<u64> {
        self.partitions().get(&partition).filter(|owned| Some(offset) <= owned.position)?.leader_epoch
    }

    /// Marks all records before `offset` as processed. Called when the application commits this offset. Returns
    /// true if this commit is allowed to lower the committed offset, for example after a seek.
    pub(crate) fn mark_processed(&mut self, partition: PartitionId, offset: Offset) -> bool {
        self.flush_last();
        if let Some(last) = self.last.as_mut().filter(|last| last.partition == partition) {
            last.done = None;
        }
        let Some(owned) = self.partitions.get_mut(&partition) else { return false };
        let is_news = owned.processed.is_none_or(|processed| processed <= offset);
        if is_news {
            owned.processed = Some(offset);
        }
        owned.may_rewind && is_news
    }

    /// Marks all delivered records as processed.
    pub(crate) fn mark_all_processed(&mut self) {
        if let Some(last) = &mut self.last {
            last.done = Some(last.next);
        }
        self.flush_last();
        for owned in self.partitions.values_mut() {
            owned.processed = owned.position.or(owned.processed);
        }
    }

    /// Returns the processed but uncommitted offsets of the partitions in `only`, or of all partitions if
    /// `only` is `None`.
    pub(crate) fn due(&mut self, only: Option<&BTreeSet<PartitionId>>) -> Vec<DueCommit> {
        self.flush_last();
        let owned = self.partitions.iter().filter(|(id, _)| only.is_none_or(|only| only.contains(id)));
        let due = |(partition, owned): (&PartitionId, &Owned)| {
            let offset = owned.processed?;
            let goes_back = owned.committed.is_some_and(|committed| offset < committed);
            if owned.committed == Some(offset) || (goes_back && !owned.may_rewind) {
                return None;
            }
            let commit = OffsetCommit { may_rewind: goes_back, ..OffsetCommit::new(owned.name(), offset) };
            Some(DueCommit { partition: *partition, topic_id: Arc::clone(&owned.key.topic_id), commit })
        };
        owned.filter_map(due).collect()
    }

    /// Returns the offset after the last delivered records, if their partition has been owned ever since. A transaction commits
    /// it, so the member must not rewind to an earlier seek when it gives up the partition.
    pub(crate) fn hand_over_last(&mut self) -> Option<DueCommit> {
        let LastDelivered { partition, next, .. } = *self.last.as_ref()?;
        let owned = self.partitions.get_mut(&partition)?;
        let commit = OffsetCommit {
            may_rewind: std::mem::take(&mut owned.may_rewind),
            ..OffsetCommit::new(owned.name(), next)
        };
        Some(DueCommit { partition, topic_id: Arc::clone(&owned.key.topic_id), commit })
    }

    /// Marks an offset as committed.
    pub(crate) fn committed(&mut self, partition: PartitionId, offset: Offset) {
        if let Some(owned) = self.partitions.get_mut(&partition) {
            owned.committed = Some(offset);
            owned.may_rewind &= owned.processed != Some(offset);
        }
    }

    /// Returns the partition of the record that the application may currently be processing.
    pub(crate) fn processing(&self) -> Option<PartitionId> {
        self.processing
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Returns the partition read by a cursor.
    pub(crate) fn of_cursor(&self, cursor: CursorId) -> Option<(PartitionId, &Owned)> {
        let partition = self.cursors.get(&cursor)?;
        Some((*partition, self.partitions.get(partition)?))
    }

    /// Returns all partitions assigned to this member.
    pub(crate) fn partitions(&mut self) -> &BTreeMap<PartitionId, Owned> {
        self.flush_last();
        &self.partitions
    }

    /// Returns the id of this partition, or `None` if it is not assigned to this member.
    pub(crate) fn find(&self, of: &TopicPartition) -> Option<PartitionId> {
        let is_it = |owned: &Owned| owned.key.partition == of.partition && owned.key.topic == of.topic;
        self.partitions.iter().find(|(_, owned)| is_it(owned)).map(|(id, _)| *id)
    }

    fn flush_last(&mut self) {
        let Some(last) = &self.last else { return };
        if let Some(owned) = self.partitions.get_mut(&last.partition) {
            owned.position = Some(last.next);
            owned.processed = last.done.or(owned.processed);
        }
    }
}

#[cfg(test)]
#[path = "processed_offsets_tests.rs"]
mod tests;
