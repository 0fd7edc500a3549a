//! Purges the start of a log: determines the purge point and removes the entries and segments up to it.
//!
//! A log with record batches is purged up to a [retained snapshot](super::retained_snapshots) at or before
//! its log start or its history's end, once a durable checkpoint lists that snapshot. A log without record batches is purged up to
//! the last applied entry of the newest checkpoint.
//!
//! Invariant: `purged` and `checkpointed` only move forward, and stay at or before the last applied entry.

use highwater_types::limits::KEPT_ENTRIES_BYTES_MAX;
use highwater_types::{Offset, mutant};

use super::retained_snapshots::{CapturedSnapshots, RetainedSnapshot, remove_files};
use super::{LogError, LogState, RaftLog};
use crate::disk::blocking_in_place;
use crate::entry::LogId;
use crate::history::CapturedHistory;
use crate::journal::frame::{Change, Frame};
use crate::layout;
use crate::segment::{SegmentError, SegmentedLog};

/// Number of applied non-batch entries above which a purge is worthwhile.
pub(super) const KEPT_ENTRIES_MAX: usize = 256;

impl RaftLog {
    /// Returns the last entry that can be purged, or `None` if a purge is impossible or not worthwhile. May
    /// block on disk I/O: in a log with record batches, this call reads and verifies the snapshot as of that
    /// entry.
    pub fn purge_point(&self) -> Option<LogId> {
        let Some(segments) = &self.segments else {
            let state = self.state.lock();
            let point = state.checkpointed.filter(|point| Some(*point) > state.purged)?;
            return has_many_kept_entries(&state, point).then_some(point);
        };
        loop {
            let snapshot = {
                let state = self.state.lock();
                let newest = state.snapshots.iter().rev().find(|snapshot| can_purge_to(snapshot, &state))?;
                let point = newest.last();
                if first_needed_offset(segments, point) <= segments.start_offset()
                    && !has_many_kept_entries(&state, point)
                {
                    return None;
                }
                newest.clone()
            };
            if blocking_in_place(|| self.read_retained(&snapshot)).is_some() {
                return Some(snapshot.last());
            }
        }
    }

    /// Purges the entries up to and including `upto` and detaches the segments that contain only purged
    /// entries. Their files are deleted after the next checkpoint. Does nothing if `upto` has already been
    /// purged. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the active segment needs to be sealed and sealing fails.
    ///
    /// # Panics
    /// Panics if `upto` has not been applied yet.
    pub fn purge(&self, upto: LogId) -> Result<(), LogError> {
        {
            let mut state = self.state.lock();
            assert!(
                Some(upto) <= state.applied,
                "group {} purges {upto} above applied {:?}",
                self.id,
                state.applied
            );
            if Some(upto) <= state.purged {
                return Ok(());
            }
            let old = state.purged.replace(upto);
            assert!(old.is_none_or(|old| old.index < upto.index), "{upto} is purged after {old:?}");
            state.kept.retain(|index, _| *index > upto.index);
            state.snapshots.drop_before(upto);
            state.assert_order(self.id);
            self.submit(vec![Frame::new(self.id, &Change::Purge(upto))], false, Box::new(|_| ()));
        }
        if let Some(segments) = &self.segments {
            detach(segments, upto)?;
            if let Some(journal) = self.services.journal.get() {
                journal.space_detached();
            }
        }
        Ok(())
    }

    /// Seals the active segment if the log starts in it, and many commands wait for its purge. A queue that is never empty
    /// would otherwise keep each move of its start, in memory and in each checkpoint, until the segment is full.
    ///
    /// # Errors
    /// Returns an error if sealing fails.
    pub fn roll_for_purge(&self) -> Result<(), SegmentError> {
        let is_worth_a_look = self.quarantine.is_none() && self.state.lock().kept.len() > KEPT_ENTRIES_MAX;
        let Some(segments) = self.segments.as_ref().filter(|_| is_worth_a_look) else { return Ok(()) };
        let is_due = segments.segments().last().is_some_and(|last| {
            let state = self.state.lock();
            let kept = last.first_index.map_or(0, |first| state.kept.range(first..).count());
            !last.sealed && last.base < state.log_start && kept > KEPT_ENTRIES_MAX
        });
        if is_due {
            blocking_in_place(|| segments.seal_active())?;
        }
        Ok(())
    }

    /// Keeps the files of all present records, even if the log start moves. A restart ends the hold.
    pub fn hold_records(&self) {
        let mut state = self.state.lock();
        state.held_from = Some(state.log_start);
    }

    /// Ends the hold of [`Self::hold_records`].
    pub fn release_records(&self) {
        self.state.lock().held_from = None;
    }

    /// Returns the log start, or the earlier offset from which records are held.
    pub fn needed_from(&self) -> Offset {
        self.state.lock().needed_from()
    }

    /// Returns the offset below which no segment is needed, if there still is such a segment. A checkpoint purges it.
    pub fn unneeded_segments_below(&self) -> Option<Offset> {
        let below = self.needed_from().max(self.history.end());
        self.segments.as_ref()?.has_segment_before(below).then_some(below)
    }

    /// Returns whether the next checkpoint frees disk space.
    pub fn awaits_checkpoint(&self) -> bool {
        self.segments.as_ref().is_some_and(|segments| segments.detached_bytes() > segments.pinned_bytes())
            || self.history.has_garbage(self.needed_from())
    }

    /// Called after a checkpoint has become durable. Removes the files that the checkpoint no longer
    /// lists. Takes the checkpoint's last applied entry and its log start.
    pub(crate) fn checkpointed(
        &self,
        (applied, log_start): (Option<LogId>, Offset),
        snapshots: &CapturedSnapshots,
        history: CapturedHistory,
    ) -> Result<(), SegmentError> {
        let (unlisted, purged) = {
            let mut state = self.state.lock();
            let known = state.checkpointed..=state.applied;
            assert!(known.contains(&applied), "group {} checkpoints {applied:?}, not in {known:?}", self.id);
            state.checkpointed = applied;
            state.early_start.checkpointed(log_start);
            state.durable_history_end = state.durable_history_end.max(history.end);
            (state.snapshots.checkpointed(snapshots), state.purged)
        };
        // The purge may have been unable to seal the active segment, and no further purge may follow.
        if let (Some(segments), Some(purged), None) = (&self.segments, purged, &self.quarantine)
            && segments.last_entry().is_some_and(|(last, _)| last <= purged.index)
            && segments.size_bytes() > 0
        {
            detach(segments, purged)?;
        }
        self.history.checkpointed(history)?;
        remove_files(&*self.services.disk, &layout::group_directory(self.id), &unlisted)
    }
}

/// Returns true if the log can be purged up to the snapshot: the snapshot is durable, readable, and at or
/// before the log start or the end of the history.
fn can_purge_to(snapshot: &RetainedSnapshot, state: &LogState) -> bool {
    let point = Some(snapshot.last());
    snapshot.is_durable()
        && !snapshot.is_unreadable
        && (snapshot.offset <= state.purgeable_below() || mutant!(PurgePastStart))
        && point > state.purged
        && point <= state.checkpointed
}

/// Returns whether a purge up to `point` would remove enough non-batch entries to be worthwhile, by number or
/// by size.
fn has_many_kept_entries(state: &LogState, point: LogId) -> bool {
    let kept = state.kept.range(..=point.index);
    let (count, bytes) =
        kept.fold((0, 0), |(count, bytes), (_, entry)| (count + 1, bytes + entry.payload.size_bytes()));
    count > KEPT_ENTRIES_MAX || bytes > KEPT_ENTRIES_BYTES_MAX
}

/// Detaches the segments whose entries are all at or before `upto`.
pub(crate) fn detach(segments: &SegmentedLog, upto: LogId) -> Result<(), SegmentError> {
    segments.detach_before(first_needed_offset(segments, upto)).map(drop)
}

/// Returns the base offset of the first segment that contains an entry after `upto`.
fn first_needed_offset(segments: &SegmentedLog, upto: LogId) -> Offset {
    let purged = segments
        .segments()
        .into_iter()
        .take_while(|info| info.last_index.is_some_and(|last| last <= upto.index));
    purged.last().map_or(segments.start_offset(), |info| info.next)
}
