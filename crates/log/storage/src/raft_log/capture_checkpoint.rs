//! Captures the state of a Raft group's log for a checkpoint.
//!
//! Invariant: the state machine, the segments and the log are captured as of the same entry.

use std::sync::Arc;

use highwater_types::RaftIndex;

use super::apply::AppliedState;
use super::checkpoint_section::{EntryMessage, RaftLogSection};
use super::purge::KEPT_ENTRIES_MAX;
use super::retained_snapshots::{CapturedSnapshots, UnwrittenSnapshots};
use super::{HAS_STAND_INS, LogState, RaftLog};
use crate::disk::Disk;
use crate::entry::LogId;
use crate::history::CapturedHistory;
use crate::journal::frame::{Change, Frame};
use crate::journal::{Position, Progress};
use crate::layout;
use crate::segment::{CheckpointMark, CheckpointWork, SegmentError};

/// State of a log, captured for a checkpoint.
pub(crate) struct CapturedLog {
    pub(crate) section: RaftLogSection,
    pub(crate) work: SyncWork,
    /// Retained snapshots listed in the section.
    pub(crate) snapshots: CapturedSnapshots,
    pub(crate) history: CapturedHistory,
    /// Journal position from which this group must be replayed.
    pub(crate) replay_from: Position,
    /// Size of the entries in memory that are not applied yet.
    pub(crate) tail_bytes: u64,
}

impl CapturedLog {
    /// See [`CheckpointWork::skip_sync_of_growing_index`].
    pub(crate) fn skip_sync_of_growing_index(&mut self) {
        if let Some(work) = &mut self.work.segments {
            work.skip_sync_of_growing_index();
            self.section.segments = Some(work.manifest.clone());
        }
    }
}

/// Syncs that must succeed before the section is valid.
pub(crate) struct SyncWork {
    segments: Option<CheckpointWork>,
    snapshots: UnwrittenSnapshots,
}

impl SyncWork {
    pub(crate) fn has_dirty_segments(&self) -> bool {
        self.segments.as_ref().is_some_and(|work| !work.is_clean())
    }

    /// Returns a mark that identifies the captured state of the segments.
    pub(crate) fn mark(&self) -> Option<CheckpointMark> {
        self.segments.as_ref().map(CheckpointWork::mark)
    }

    /// Makes all data referenced by the section durable. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk is full or fails. A full disk is a transient error. After any other error,
    /// the process must exit (R2).
    pub(crate) fn sync(&self, disk: &dyn Disk) -> Result<(), SegmentError> {
        if let Some(segments) = &self.segments {
            segments.sync()?;
        }
        self.snapshots.write(disk)
    }
}

impl RaftLog {
    /// Captures the log for a checkpoint. The caller must read `progress` before this call. A replay then
    /// misses no frame of the group: each one is included in the captured section, belongs to the tail, or is
    /// at or after `progress.next`.
    pub(crate) fn capture(&self, progress: &Progress) -> CapturedLog {
        let applied = self.applied.lock();
        // These can take long, and workers need `state`.
        let segments = self.segments.as_ref().map(|segments| segments.checkpoint());
        let encoded = applied.encode();
        let mut state = self.state.lock();
        let (manifest, history) = self.history.capture(state.needed_from());
        self.retain_snapshot_at_end(&applied, &mut state);
        state.assert_order(self.id);
        assert_eq!(applied.last, state.applied, "group {} is captured while it applies", self.id);
        if let Some(work) = &segments {
            let end = state.log_start.0.max(work.manifest.next_offset);
            assert_eq!(end, state.high_watermark.0, "the segments of group {} end elsewhere", self.id);
        }
        let replay_from = match state.tail.is_empty() {
            true => progress.next,
            false => {
                state.tail.first_written().filter(|at| at.lsn < progress.next.lsn).unwrap_or(progress.next)
            }
        };
        let (unwritten, snapshots) = state.snapshots.capture(layout::group_directory(self.id));
        let has_stand_ins = self.last_stand_in > applied.last.map(|last| last.index);
        let section = RaftLogSection {
            group: self.id.to_bytes().to_vec(),
            options: self.options.lock().encode(),
            vote: state.vote.map(Into::into),
            committed: state.committed.map(Into::into),
            applied: applied.last.map(Into::into),
            purged: state.purged.map(Into::into),
            membership: applied.membership.as_ref().and_then(EntryMessage::new),
            kept: state.kept.values().filter_map(|entry| EntryMessage::new(entry)).collect(),
            segments: segments.as_ref().map(|work| work.manifest.clone()).or_else(|| self.unopened.clone()),
            log_start: state.log_start.0,
            state: encoded,
            replay_from_lsn: replay_from.lsn,
            broken: self.broken.clone().or_else(|| has_stand_ins.then(|| HAS_STAND_INS.to_owned())),
            snapshots: state.snapshots.records(),
            incarnation: state.identity.incarnation.map(|incarnation| incarnation.0),
            may_lack_acked_entries: state.identity.may_lack_acked_entries,
            history: manifest,
            unconfirmed_start: state.early_start.unconfirmed.map(|start| start.0),
        };
        CapturedLog {
            section,
            work: SyncWork { segments, snapshots: unwritten },
            snapshots,
            history,
            replay_from,
            tail_bytes: state.tail.bytes() as u64,
        }
    }

    /// Retains a snapshot as of the last applied entry if all records are deleted or in the history, and a purge is
    /// worthwhile. Otherwise, nothing could be purged until an append starts the next segment.
    fn retain_snapshot_at_end(&self, applied: &AppliedState, state: &mut LogState) {
        let Some(segments) = &self.segments else { return };
        let end = state.high_watermark;
        let has_much_to_purge = segments.start_offset() < end || state.kept.len() > KEPT_ENTRIES_MAX;
        let is_unneeded = state.log_start.max(self.history.end()) >= end && segments.next_offset() == end;
        if !is_unneeded || !has_much_to_purge || state.snapshots.reach(end) {
            return;
        }
        if let Some(snapshot) = applied.snapshot(state, end) {
            state.snapshots.retain(&snapshot);
        }
    }

    /// Rewrites the uncommitted tail to the journal if the old copy prevents files older than `generation` from
    /// being recycled. The next checkpoint can then recycle these files. A crash before that checkpoint is
    /// harmless, because replaying both copies results in the same log. Returns the number of bytes written.
    pub(crate) fn carry_forward(self: &Arc<Self>, generation: u64) -> u64 {
        if self.state.lock().tail.first_written().is_none_or(|at| at.generation >= generation) {
            return 0;
        }
        // Workers need `state`, so the disk is read before it is locked.
        let after = |id: Option<LogId>| id.map_or(RaftIndex::ZERO, |id| id.index.next());
        let read = self.entries(after(self.applied_id()), after(self.bounds().1), usize::MAX);
        let mut read = read.into_iter().flatten();
        let mut state = self.state.lock();
        // Load the entries into memory, because the old files might be recycled from now on.
        let (disk, directory) = (&self.services.disk, &self.services.journal_directory);
        let loaded = state.tail.load(|entry| {
            read.find(|read| read.id == entry.id()).map_or_else(|| entry.read(disk, directory), Ok)
        });
        if let Err(reason) = loaded {
            tracing::error!(group = %self.id, reason, "the uncommitted tail cannot be read, so old journal files cannot be recycled");
            return 0;
        }
        self.copy_tail(&state, |_| ())
    }

    /// Writes the tail to the journal again, whole, and returns its size. Leaves out recovered entries that are not in
    /// memory, because the start has copied them. `on_durable` gets the last index, unless nothing was copied.
    pub(super) fn copy_tail(
        self: &Arc<Self>,
        state: &LogState,
        on_durable: impl FnOnce(RaftIndex) + Send + 'static,
    ) -> u64 {
        let entries = state.tail.loaded_end();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return 0 };
        let (first, last) = (first.id.index, last.id);
        let frames = entries.into_iter().map(|entry| Frame::new(self.id, &Change::Append(entry))).collect();
        // Put all copies into one submission. If only some copies were durable, a replay would truncate the
        // entries after these copies.
        let log = Arc::downgrade(self);
        let done = move |result: Result<Position, _>| {
            if let (Ok(position), Some(log)) = (result, log.upgrade()) {
                log.state.lock().tail.written(first, last, position);
                on_durable(last.index);
            }
        };
        self.submit(frames, true, Box::new(done));
        state.tail.bytes() as u64
    }
}
