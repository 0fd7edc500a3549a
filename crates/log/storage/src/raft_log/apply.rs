//! Applies committed entries: writes record batches to their segments, runs the state machine, and advances
//! the high watermark.
//!
//! Invariant: each batch is applied at the high watermark, which then is the first offset of the tail.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_types::limits::{APPLIED_AT_ONCE_MAX, WRITE_BUFFER_MS_MAX};
use highwater_types::{Offset, TimestampMs};

use super::snapshot::RaftLogSnapshot;
use super::{LogError, LogState, RaftLog};
use crate::applier::{Applied, Applier};
use crate::entry::{Entry, LogId, Payload};
use crate::history::HistoryError;
use crate::segment::{Append, SegmentedLog, Wait};

/// Result of applying one entry.
#[derive(Debug, Clone)]
pub struct AppliedEntry {
    /// Term and index of the entry.
    pub id: LogId,
    /// Base offset, if the entry is a record batch.
    pub base_offset: Option<Offset>,
    /// Response from the state machine.
    pub response: Bytes,
}

/// State as of the last applied entry.
pub(super) struct AppliedState {
    pub(super) last: Option<LogId>,
    pub(super) membership: Option<Entry>,
    pub(super) machine: StateMachine,
}

/// The group's state machine. Until [`RaftLog::install`] provides a live one, only the encoded state is kept.
pub(super) enum StateMachine {
    Encoded(Bytes),
    Live(Box<dyn Applier>),
}

impl AppliedState {
    pub(super) fn encoded(last: Option<LogId>, membership: Option<Entry>, state: Bytes) -> Self {
        Self { last, membership, machine: StateMachine::Encoded(state) }
    }

    /// Encodes the state machine's state.
    pub(super) fn encode(&self) -> Bytes {
        match &self.machine {
            StateMachine::Encoded(bytes) => bytes.clone(),
            StateMachine::Live(applier) => applier.snapshot(),
        }
    }

    /// Returns the snapshot as of the last applied entry, or `None` if no entry has been applied yet.
    /// `next_offset` is the base offset of the next batch.
    pub(super) fn snapshot(&self, log: &LogState, next_offset: Offset) -> Option<RaftLogSnapshot> {
        assert_eq!((self.last, next_offset), (log.applied, log.high_watermark), "a snapshot mixes two states");
        Some(RaftLogSnapshot {
            last: self.last?,
            membership: self.membership.clone(),
            next_offset,
            log_start: log.log_start,
            state: self.encode(),
            history: None,
        })
    }
}

impl RaftLog {
    /// Restores `applier` to the state as of the last applied entry and installs it as the group's state
    /// machine. Call this before applying any entries.
    ///
    /// # Errors
    /// Returns an error if the stored state is unreadable.
    pub fn install(&self, mut applier: Box<dyn Applier>) -> Result<(), LogError> {
        let mut applied = self.applied.lock();
        applier.restore(&applied.encode())?;
        applied.machine = StateMachine::Live(applier);
        Ok(())
    }

    /// Returns the last applied entry and the membership entry in effect at that point.
    pub fn applied(&self) -> (Option<LogId>, Option<Entry>) {
        let applied = self.applied.lock();
        (applied.last, applied.membership.clone())
    }

    /// Returns the last applied entry and the encoded state of the state machine at that point.
    pub fn snapshot(&self) -> (Option<LogId>, Bytes) {
        let applied = self.applied.lock();
        (applied.last, applied.encode())
    }

    /// Returns the log start if other replicas may have records below it that are not deleted, and otherwise 0.
    pub(crate) fn lacks_below(&self) -> Offset {
        match &self.applied.lock().machine {
            StateMachine::Live(applier) if applier.returnable_from().is_none() => Offset::ZERO,
            _ => self.watermarks().log_start(),
        }
    }

    /// Moves the log start from the end of `offsets` to their start. No entry and no checkpoint comes between that and `publish`.
    pub(crate) fn lower_start(
        &self,
        offsets: Range<Offset>,
        publish: impl FnOnce() -> Result<u64, HistoryError>,
    ) -> Result<(), HistoryError> {
        let applied = self.applied.lock();
        let StateMachine::Live(applier) = &applied.machine else { return Err(HistoryError::Outdated) };
        let lowest = applier.returnable_from().ok_or(HistoryError::Outdated)?;
        let mut state = self.state.lock();
        if state.log_start != offsets.end || lowest >= offsets.end || state.early_start.unconfirmed.is_some() {
            return Err(HistoryError::Outdated);
        }
        publish()?;
        let start = offsets.start.max(lowest);
        state.log_start = start;
        state.held_from = state.held_from.map(|held| held.min(start));
        Ok(())
    }

    /// Applies committed entries, which must follow the last applied one. They are visible to readers on
    /// return.
    ///
    /// Writes only to the page cache, but that can block (see [`RaftLog::appending`]). Must not be called concurrently.
    ///
    /// # Errors
    /// Returns an error if a segment cannot be written, or if this version cannot apply an entry. The entries
    /// before the failed one have been applied.
    pub fn apply(
        self: &Arc<Self>,
        entries: Vec<Entry>,
        now: TimestampMs,
    ) -> Result<Vec<AppliedEntry>, LogError> {
        let mut results = Vec::with_capacity(entries.len());
        self.apply_from(&mut entries.into(), now, &mut results)?;
        Ok(results)
    }

    /// Like [`RaftLog::apply`], but moves applied entries from `entries` to `results`. After a transient
    /// error, such as a full disk, call this again with the remaining entries.
    ///
    /// # Errors
    /// Same as [`RaftLog::apply`]. On error, `entries` starts with the failed entry.
    pub fn apply_from(
        self: &Arc<Self>,
        entries: &mut VecDeque<Entry>,
        now: TimestampMs,
        results: &mut Vec<AppliedEntry>,
    ) -> Result<(), LogError> {
        self.apply_with(Wait::ForDisk, entries, now, results)
    }

    /// Like [`RaftLog::apply_from`], for async workers. Stops at the first batch that needs the disk.
    ///
    /// # Errors
    /// Returns an error if this version cannot apply an entry.
    pub fn apply_in_memory(
        self: &Arc<Self>,
        entries: &mut VecDeque<Entry>,
        now: TimestampMs,
        results: &mut Vec<AppliedEntry>,
    ) -> Result<(), LogError> {
        self.apply_with(Wait::Never, entries, now, results)
    }

    fn apply_with(
        &self,
        wait: Wait,
        entries: &mut VecDeque<Entry>,
        now: TimestampMs,
        results: &mut Vec<AppliedEntry>,
    ) -> Result<(), LogError> {
        // A checkpoint holds this lock while it waits for the segments' writer.
        let is_patient = wait == Wait::ForDisk || entries.front().and_then(as_append).is_none();
        let locked = if is_patient { Some(self.applied.lock()) } else { self.applied.try_lock() };
        let Some(mut applied) = locked else { return Ok(()) };
        let done = self.apply_each(wait, &mut applied, entries, now, results);
        if let StateMachine::Live(applier) = &mut applied.machine {
            applier.applied();
        }
        done
    }

    /// Runs work that applies record batches on the threads for appends. A write to the page cache waits for the disk
    /// if too many pages are dirty, or if the file system's own journal hangs. If the future is dropped, the work still
    /// runs.
    pub async fn appending<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.services.threads.appends.run(work).await
    }

    fn apply_each(
        &self,
        wait: Wait,
        applied: &mut AppliedState,
        entries: &mut VecDeque<Entry>,
        now: TimestampMs,
        results: &mut Vec<AppliedEntry>,
    ) -> Result<(), LogError> {
        while let Some(first) = entries.front() {
            if let (StateMachine::Live(applier), Payload::Control(_)) = (&applied.machine, &first.payload) {
                let unknown = |reason| LogError::UnknownEntry { group: self.id, id: first.id, reason };
                applier.check(first).map_err(unknown)?;
            }
            let (stored, failure) = self.store_front(wait, entries, now);
            if stored == 0 {
                return failure;
            }
            for entry in entries.drain(..stored) {
                results.push(self.apply_stored(applied, entry));
            }
            failure?;
        }
        Ok(())
    }

    /// Writes the record batches at the front of `entries` to their segments, but at most
    /// [`APPLIED_AT_ONCE_MAX`]. Returns the number of entries that can now be applied, and the error that
    /// stopped the write, if any. If the first entry is not a record batch, writes nothing and returns 1.
    fn store_front(
        &self,
        wait: Wait,
        entries: &VecDeque<Entry>,
        now: TimestampMs,
    ) -> (usize, Result<(), LogError>) {
        let Some(segments) = &self.segments else { return (1, Ok(())) };
        let batches: Vec<Append<'_>> = entries.iter().map_while(as_append).take(APPLIED_AT_ONCE_MAX).collect();
        if batches.is_empty() {
            return (1, Ok(()));
        }
        if wait == Wait::Never {
            let Some(appended) = segments.try_append(&batches, now) else { return (0, Ok(())) };
            if appended.needs_timer {
                self.write_buffers_later(segments);
            }
            return (appended.count, Ok(()));
        }
        match segments.append_all(&batches, now) {
            Ok(()) => (batches.len(), Ok(())),
            Err(error) => {
                let end = segments.next_offset();
                let stored = batches.iter().take_while(|append| append.batch.next_offset() <= end).count();
                (stored, Err(error.into()))
            }
        }
    }

    /// One timer serves all logs of the node.
    fn write_buffers_later(&self, segments: &SegmentedLog) {
        let (buffers, threads) =
            (Arc::clone(&segments.budget.write_buffers), Arc::clone(&self.services.threads));
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(WRITE_BUFFER_MS_MAX)).await;
            threads.appends.run(move || buffers.write_all()).await;
        });
    }

    /// Applies an entry. A record batch must already be in its segment.
    fn apply_stored(&self, applied: &mut AppliedState, mut entry: Entry) -> AppliedEntry {
        let next = applied.last.map_or(0, |last| last.index.0 + 1);
        assert_eq!(entry.id.index.0, next, "group {} applies its log in order", self.id);
        if let Payload::Membership(bytes) | Payload::Control(bytes) = &mut entry.payload {
            // The entry stays in memory. As a slice, it would keep the whole buffer alive in which it was received.
            *bytes = Bytes::copy_from_slice(bytes);
        }
        let base_offset = match (&entry.payload, &self.segments) {
            (Payload::Batch(batch), Some(_)) => Some(batch.base_offset()),
            _ => None,
        };
        if let Some(offset) = base_offset {
            self.retain_snapshot_before_segment(applied, offset);
        }
        let Applied { response, log_start } = match &mut applied.machine {
            StateMachine::Live(applier) => applier.apply(&entry),
            StateMachine::Encoded(_) => {
                panic!("group {} applies before its state machine is installed", self.id)
            }
        };
        applied.last = Some(entry.id);
        if matches!(entry.payload, Payload::Membership(_)) {
            applied.membership = Some(entry.clone());
        }
        let id = entry.id;
        self.note_applied(entry, log_start);
        AppliedEntry { id, base_offset, response }
    }

    /// Called before the batch at `offset` is applied. If this batch starts a new segment, retains a snapshot
    /// of the current state. Followers will need this snapshot if all earlier segments are purged.
    fn retain_snapshot_before_segment(&self, applied: &AppliedState, offset: Offset) {
        let begins_segment = self.segments.as_ref().is_some_and(|segments| segments.starts_segment(offset));
        if !begins_segment || applied.last.is_none() {
            return;
        }
        let mut state = self.state.lock();
        if !state.snapshots.reach(offset)
            && let Some(snapshot) = applied.snapshot(&state, offset)
        {
            state.snapshots.retain(&snapshot);
        }
    }

    /// Removes the entry from the tail and advances the watermarks. If this advances the log start, the records
    /// before it stay on disk until they are purged, because followers might still need them.
    fn note_applied(&self, entry: Entry, log_start: Option<Offset>) {
        let mut state = self.state.lock();
        let popped = state.tail.pop_applied();
        assert_eq!(popped.map(|p| p.id()), Some(entry.id), "group {} applies what it appended", self.id);
        state.applied = Some(entry.id);
        match &entry.payload {
            Payload::Batch(batch) => {
                let (base, end) = (batch.base_offset(), state.high_watermark);
                assert!(base == end || self.segments.is_none(), "group {} applies {base} at {end}", self.id);
                state.high_watermark = batch.next_offset();
                assert_eq!(state.tail.start_offset(), state.high_watermark, "the tail of group {}", self.id);
            }
            Payload::Blank | Payload::Membership(_) | Payload::Control(_) => {
                state.kept.insert(entry.id.index, Box::new(entry));
            }
        }
        if let Some(start) = log_start {
            state.log_start = state.log_start.max(start.min(state.high_watermark));
            state.early_start.confirm(start);
        }
    }
}

pub(super) fn as_append(entry: &Entry) -> Option<Append<'_>> {
    match &entry.payload {
        Payload::Batch(batch) => Some(Append { batch, index: entry.id.index, term: entry.id.term }),
        Payload::Blank | Payload::Membership(_) | Payload::Control(_) => None,
    }
}
