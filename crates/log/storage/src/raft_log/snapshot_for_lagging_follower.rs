//! Selects the snapshot that a lagging follower gets instead of log entries.
//!
//! A follower needs a snapshot if the leader has already [purged](super::purge) the next entry that the
//! follower needs. For a log with record batches, the leader sends a [retained
//! snapshot](super::retained_snapshots). For any other log, it sends a snapshot as of the last applied entry.
//!
//! Invariant: only applied entries are in a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use highwater_types::mutant;

use super::RaftLog;
use super::retained_snapshots::RetainedSnapshot;
use super::snapshot::RaftLogSnapshot;
use crate::disk::blocking;
use crate::entry::{Entry, LogId};
use crate::layout;

/// A snapshot for a follower whose next entry has been purged.
#[derive(Debug, Clone)]
pub struct BuiltSnapshot {
    /// Last entry included in the snapshot.
    pub last: LogId,
    /// Membership entry in effect at `last`.
    pub membership: Option<Entry>,
    /// Encoded [`RaftLogSnapshot`]. Empty if no usable snapshot is readable. Followers reject an empty
    /// snapshot.
    pub bytes: Bytes,
}

impl BuiltSnapshot {
    fn new(snapshot: RaftLogSnapshot, bytes: Bytes) -> Self {
        Self { last: snapshot.last, membership: snapshot.membership, bytes }
    }
}

impl RaftLog {
    /// Returns the snapshot to send to lagging followers from now on, or `None` if there is none yet. Later
    /// calls to [`RaftLog::current_snapshot`] never return an older snapshot.
    ///
    /// In a log with record batches, this is the retained snapshot at the [purge point](Self::purge_point) or,
    /// without a purge point, at the last purged entry. In any other log, it is a snapshot as of the last
    /// applied entry.
    pub async fn build_snapshot(self: &Arc<Self>) -> Option<BuiltSnapshot> {
        let log = self.clone();
        blocking(&*self.services.disk, move || {
            let point = match &log.segments {
                Some(_) => log.purge_point(),
                None => log.applied_id(),
            };
            {
                let mut state = log.state.lock();
                assert!(point <= state.applied, "a snapshot at {point:?} is after {:?}", state.applied);
                state.snapshots.newest_built = state.snapshots.newest_built.max(point);
            }
            log.newest_snapshot()
        })
        .await
    }

    /// Returns the newest snapshot built so far or the snapshot as of the last purged entry, whichever is
    /// later. Returns `None` if neither exists.
    pub async fn current_snapshot(self: &Arc<Self>) -> Option<BuiltSnapshot> {
        let log = self.clone();
        blocking(&*self.services.disk, move || log.newest_snapshot()).await
    }

    fn newest_snapshot(&self) -> Option<BuiltSnapshot> {
        let (point, candidates) = {
            let state = self.state.lock();
            let point = state.purged.max(state.snapshots.newest_built)?;
            if self.segments.is_none() {
                drop(state);
                return self.snapshot_of_applied();
            }
            // A snapshot after `point` must not hide readable records, so its offset must be at or before the
            // log start. The snapshot at `point` is always usable, and its offset is deliberately not checked:
            // after a restart, the log start is too low until the entry that advanced it is applied again.
            let is_usable = |snapshot: &&RetainedSnapshot| {
                let is_later = snapshot.last() > point && snapshot.offset <= state.purgeable_below();
                snapshot.last() == point || is_later
            };
            (point, state.snapshots.iter().filter(is_usable).cloned().collect::<Vec<_>>())
        };
        if let Some(built) = candidates.iter().find_map(|snapshot| self.read_retained(snapshot)) {
            return Some(built);
        }
        tracing::error!(
            group = %self.id, %point,
            "the snapshot at the log start is damaged: a replica behind the log start cannot catch up from this node"
        );
        Some(BuiltSnapshot { last: point, membership: None, bytes: Bytes::new() })
    }

    /// Returns the state and the high watermark as of the same entry, or `None` before the first one.
    pub fn applied_snapshot(&self) -> Option<RaftLogSnapshot> {
        let applied = self.applied.lock();
        let state = self.state.lock();
        applied.snapshot(&state, state.high_watermark)
    }

    fn snapshot_of_applied(&self) -> Option<BuiltSnapshot> {
        let snapshot = self.applied_snapshot()?;
        let bytes = snapshot.encode();
        Some(BuiltSnapshot::new(snapshot, bytes))
    }

    /// Tells the follower whether there are records before the snapshot. This was unknown when the snapshot was retained.
    fn for_follower(&self, mut snapshot: RaftLogSnapshot, mut bytes: Bytes) -> BuiltSnapshot {
        let log_start = self.watermarks().log_start().min(snapshot.next_offset);
        let has_history = log_start < snapshot.next_offset
            && snapshot.next_offset <= self.history.end()
            && !mutant!(HistoryNotCopied);
        if has_history || snapshot.history.is_some() {
            (snapshot.history, snapshot.log_start) = (has_history.then(Default::default), log_start);
            bytes = snapshot.encode();
        }
        BuiltSnapshot::new(snapshot, bytes)
    }

    /// Reads a retained snapshot. If the snapshot is corrupt, logs a warning, returns `None`, and never uses
    /// the snapshot again.
    pub(super) fn read_retained(&self, snapshot: &RetainedSnapshot) -> Option<BuiltSnapshot> {
        match snapshot.read(&*self.services.disk, &layout::group_directory(self.id)) {
            Ok((bytes, decoded)) => Some(self.for_follower(decoded, bytes)),
            Err(reason) => {
                tracing::warn!(group = %self.id, reason, "a retained snapshot is damaged and will not be used");
                self.state.lock().snapshots.mark_unreadable(snapshot.last());
                None
            }
        }
    }
}
