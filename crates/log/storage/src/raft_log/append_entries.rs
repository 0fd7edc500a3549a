//! Appends entries to the log and truncates uncommitted ones.
//!
//! Invariant: neither a committed entry (R23) nor a quarantined log (R1) is truncated.

use std::sync::Arc;

use highwater_records::{Batch, StampedBatch};
use highwater_types::{Offset, RaftIndex, mutant};

use super::tail::{TailEntry, offset_after};
use super::{LogError, LogState, RaftLog};
use crate::entry::{Entry, LogId, Payload};
use crate::journal::frame::{Change, Frame};
use crate::journal::{Completion, JournalError};

/// An entry to append.
#[derive(Debug, Clone)]
pub struct NewEntry {
    /// Term and index of the entry.
    pub id: LogId,
    /// Contents of the entry.
    pub payload: NewPayload,
}

/// Contents of an entry to append.
#[derive(Debug, Clone)]
pub enum NewPayload {
    /// A batch proposed by this leader. The log stamps it with its base offset and leader epoch.
    Proposed(Batch),
    /// A payload to append unchanged: either a non-batch payload, or a batch that already has its base offset
    /// and leader epoch. Such a batch must start at the log end offset.
    Ready(Payload),
}

impl RaftLog {
    /// Appends entries, which must directly follow the last entry of the log. Proposed batches are stamped
    /// with their offset and epoch. `done` runs once the entries are as durable as the group's options
    /// require. The callbacks of successive calls run in call order (R15). A task must not block its thread while it
    /// waits for `done`.
    ///
    /// # Errors
    /// Returns an error and appends nothing if an entry does not follow the previous one, or if the store is
    /// read-only.
    pub fn append(
        self: &Arc<Self>,
        entries: impl IntoIterator<Item = NewEntry>,
        done: impl FnOnce(Result<(), JournalError>) + Send + 'static,
    ) -> Result<(), LogError> {
        let journal = self.services.journal.get().ok_or(JournalError::Closed)?;
        // The journal never splits submissions. One that is larger than the prepared files would need space
        // that was not reserved (R3).
        let submission_bytes_max = journal.options().commit_batch_bytes_max();
        let mut state = self.state.lock();
        let entries = self.stamp(&state, entries)?;
        if entries.is_empty() {
            self.submit(Vec::new(), self.is_synced(), Box::new(|result| done(result.map(drop))));
            return Ok(());
        }
        let mut chunk =
            AppendChunk { is_synced: self.must_record_memory(&mut state), ..AppendChunk::default() };
        if chunk.is_synced {
            chunk.frames.push(Frame::new(self.id, &Change::Options(self.options().encode())));
        }
        for entry in entries {
            let (id, next_offset) = (entry.id, offset_after(&entry.payload, state.tail.next_offset()));
            let change = Change::Append(entry);
            let frame = Frame::new(self.id, &change);
            let has_records = matches!(&change, Change::Append(entry) if matches!(&entry.payload, Payload::Batch(batch) if !batch.is_control()));
            if let Some(full) = chunk.push(frame, id, has_records, submission_bytes_max) {
                journal.submit(self.submission(full, |_| ()));
            }
            if let Change::Append(entry) = change {
                state.tail.push(TailEntry::InMemory(entry), next_offset, None);
            }
        }
        if let Some(committed) = state.committed.filter(|_| state.committed != state.committed_saved) {
            chunk.frames.push(Frame::new(self.id, &Change::Committed(committed)));
            state.committed_saved = state.committed;
        }
        journal.submit_with_others(self.submission(chunk, done));
        Ok(())
    }

    /// Checks that the entries are contiguous with the log and stamps proposed batches with their offset and
    /// epoch.
    fn stamp(
        &self,
        state: &LogState,
        entries: impl IntoIterator<Item = NewEntry>,
    ) -> Result<Vec<Entry>, LogError> {
        let mut previous = state.last();
        let mut offset = state.tail.next_offset();
        let mut stamped = Vec::new();
        for entry in entries {
            let expected = previous.map_or(RaftIndex::ZERO, |id| id.index.next());
            if entry.id.index != expected || previous.is_some_and(|id| entry.id.term < id.term) {
                return Err(self.not_contiguous(entry.id, format!("index {expected} after {previous:?}")));
            }
            let payload = match entry.payload {
                NewPayload::Proposed(batch) => Payload::Batch(batch.stamp(offset, entry.id.term.into())),
                NewPayload::Ready(payload) => payload,
            };
            if let Payload::Batch(batch) = &payload {
                self.check_batch(batch, entry.id, offset)?;
            }
            offset = offset_after(&payload, offset);
            previous = Some(entry.id);
            stamped.push(Entry { id: entry.id, payload });
        }
        Ok(stamped)
    }

    /// Checks a batch's offset and epoch against the log, because its CRC does not cover them (R5).
    fn check_batch(&self, batch: &StampedBatch, id: LogId, offset: Offset) -> Result<(), LogError> {
        if batch.base_offset() != offset || batch.partition_leader_epoch() != id.term.into() {
            return Err(self.not_contiguous(id, format!("a batch at offset {offset} of epoch {}", id.term)));
        }
        Ok(())
    }

    fn not_contiguous(&self, id: LogId, expected: String) -> LogError {
        LogError::NotContiguous { group: self.id, id, expected }
    }

    /// Truncates the uncommitted entries after `index`, or the whole tail if `None`. If a crash brings the entries
    /// back, they conflict with the leader's log and are truncated again.
    ///
    /// Until the truncation is [durable](RaftLog::sync), applying their successors can fail with a transient error.
    ///
    /// # Panics
    /// Panics if `index` is before the last applied or committed entry, or if the log is quarantined.
    pub fn truncate_after(&self, index: Option<RaftIndex>) {
        let mut state = self.state.lock();
        let applied = state.applied.map(|id| id.index);
        assert!(index >= applied, "group {} truncates to {index:?}, below applied {applied:?}", self.id);
        let committed = state.committed.map(|id| id.index);
        assert!(index >= committed, "group {} truncates to {index:?}, below committed {committed:?}", self.id);
        assert_eq!(self.quarantine(), None, "group {} truncates to {index:?}", self.id);
        state.tail.truncate_after(index);
        let done = self.unstage_when_durable(index, Box::new(|_| ()));
        self.submit(vec![Frame::new(self.id, &Change::Truncate(index))], true, done);
    }

    /// Returns the completion for a change that removes the entries after `index`. Until it runs, a crash could bring
    /// back pointers to their places in the segment (R27).
    pub(super) fn unstage_when_durable(&self, index: Option<RaftIndex>, done: Completion) -> Completion {
        let Some(segments) = self.segments.clone() else { return done };
        if mutant!(PlaceReusedEarly) {
            segments.unstage_after(index);
        }
        Box::new(move |result| {
            if result.is_ok() {
                segments.unstage_after(index);
            }
            done(result);
        })
    }
}

/// Consecutive entries submitted to the journal together.
#[derive(Default)]
pub(super) struct AppendChunk {
    pub(super) frames: Vec<Frame>,
    /// Whether the entries must be synced before they are acknowledged, regardless of the group's durability
    /// option. Only record batches can be acknowledged before the sync (R20).
    pub(super) is_synced: bool,
    bytes: u64,
    /// Index of the first entry and id of the last one.
    pub(super) ids: Option<(RaftIndex, LogId)>,
}

impl AppendChunk {
    /// Adds an entry. If the chunk would exceed `bytes_max`, starts a new chunk with this entry and returns
    /// the full one.
    fn push(&mut self, frame: Frame, id: LogId, has_records: bool, bytes_max: u64) -> Option<Self> {
        let bytes = frame.len() as u64;
        let is_full = self.ids.is_some() && self.bytes + bytes > bytes_max;
        let full = is_full.then(|| std::mem::take(self));
        self.frames.push(frame);
        self.is_synced |= !has_records;
        self.bytes += bytes;
        self.ids = Some((self.ids.map_or(id.index, |(first, _)| first), id));
        full
    }
}
