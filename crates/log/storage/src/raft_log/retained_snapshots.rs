//! Retained snapshots, which make it safe to purge a log. The log is purged only up to the last entry of a
//! retained snapshot, so the leader can send that snapshot to a follower that needs purged entries (R17).
//!
//! One snapshot is retained per segment, as of the entry before the segment's first batch. If all records are
//! before the log start, an additional snapshot is retained as of the end of the log.
//!
//! Invariant: snapshots are in log order, with increasing offsets. The file of a retained one is never removed.
//!
//! [`RetainedSnapshots::checkpointed`] runs when a checkpoint is durable. Until then, a new snapshot stays in memory,
//! and the file of a dropped one stays on the disk.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use highwater_types::limits::BOUNDARY_STATES_BYTES_MAX;
use highwater_types::{Offset, RaftIndex};

use super::checkpoint_section::SnapshotRecord;
use super::snapshot::RaftLogSnapshot;
use super::snapshot_file::{self, SnapshotFile};
use crate::disk::Disk;
use crate::entry::LogId;
use crate::segment::SegmentError;

/// A retained snapshot. The log can be purged up to the last entry that the snapshot includes.
#[derive(Debug, Clone)]
pub(crate) struct RetainedSnapshot {
    pub(crate) file: SnapshotFile,
    /// Base offset of the first batch after the snapshot.
    pub(crate) offset: Offset,
    /// Encoded snapshot, or `None` once its file is durable.
    bytes: Option<Bytes>,
    /// Whether the file was found to be corrupt.
    pub(crate) is_unreadable: bool,
}

impl RetainedSnapshot {
    /// Creates a retained snapshot whose file is already durable.
    pub(crate) fn durable(file: SnapshotFile, offset: Offset) -> Self {
        Self { file, offset, bytes: None, is_unreadable: false }
    }

    /// Returns the last entry included in the snapshot.
    pub(crate) fn last(&self) -> LogId {
        self.file.last
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.bytes.is_none()
    }

    /// Returns the snapshot, both encoded and decoded, from memory or from its file. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns a description of the problem if the snapshot is unreadable.
    pub(crate) fn read(&self, disk: &dyn Disk, directory: &Path) -> Result<(Bytes, RaftLogSnapshot), String> {
        match &self.bytes {
            Some(bytes) => {
                let snapshot = RaftLogSnapshot::decode(bytes).map_err(|error| error.to_string())?;
                Ok((bytes.clone(), snapshot))
            }
            None => self.file.read(disk, directory),
        }
    }
}

impl From<&SnapshotRecord> for RetainedSnapshot {
    fn from(record: &SnapshotRecord) -> Self {
        Self::durable(record.into(), Offset(record.offset))
    }
}

/// Retained snapshots of one Raft group.
#[derive(Debug, Default)]
pub(crate) struct RetainedSnapshots {
    list: Vec<RetainedSnapshot>,
    /// Last index of each dropped snapshot whose file might still exist.
    dropped: Vec<RaftIndex>,
    /// Last entry of the newest snapshot built for followers. Followers must not receive an older snapshot.
    pub(crate) newest_built: Option<LogId>,
}

/// Snapshot files that a checkpoint must write.
#[derive(Debug, Default)]
pub(crate) struct UnwrittenSnapshots {
    directory: PathBuf,
    unwritten: Vec<(SnapshotFile, Bytes)>,
}

/// Snapshots that a checkpoint writes to files, and dropped snapshots that it no longer lists. Passed to
/// [`RetainedSnapshots::checkpointed`] once the checkpoint is durable.
#[derive(Debug, Default, Clone)]
pub(crate) struct CapturedSnapshots {
    written: Vec<LogId>,
    dropped: Vec<RaftIndex>,
}

impl RetainedSnapshots {
    /// Creates the retained snapshots during recovery. `dropped` contains the last index of each snapshot
    /// that the checkpoint lists but that is no longer retained.
    pub(crate) fn recovered(list: Vec<RetainedSnapshot>, dropped: Vec<RaftIndex>) -> Self {
        Self { list, dropped, newest_built: None }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &RetainedSnapshot> {
        self.list.iter()
    }

    /// Returns whether a snapshot at `offset` or later is retained.
    pub(crate) fn reach(&self, offset: Offset) -> bool {
        self.list.last().is_some_and(|last| last.offset >= offset)
    }

    /// Retains a snapshot. If the snapshots waiting for a checkpoint exceed their memory limit, drops the
    /// oldest of them. The log can still be purged up to a newer one.
    pub(crate) fn retain(&mut self, snapshot: &RaftLogSnapshot) {
        if self.reach(snapshot.next_offset) {
            return;
        }
        let newest = self.list.last().map(RetainedSnapshot::last);
        assert!(
            newest.is_none_or(|newest| newest.index < snapshot.last.index),
            "the snapshot at {} has a later offset than the one at {newest:?}",
            snapshot.last
        );
        let bytes = snapshot.encode();
        let file = SnapshotFile::of(snapshot.last, &bytes);
        self.dropped.retain(|index| *index != snapshot.last.index);
        let durable = RetainedSnapshot::durable(file, snapshot.next_offset);
        self.list.push(RetainedSnapshot { bytes: Some(bytes), ..durable });
        let in_memory = |snapshot: &RetainedSnapshot| snapshot.bytes.as_ref().map_or(0, Bytes::len);
        let mut excess =
            self.list.iter().map(in_memory).sum::<usize>().saturating_sub(BOUNDARY_STATES_BYTES_MAX);
        while excess > 0
            && let Some(oldest) = self.list.iter().position(|snapshot| !snapshot.is_durable())
            && oldest + 1 < self.list.len()
        {
            let snapshot = self.list.remove(oldest);
            excess = excess.saturating_sub(in_memory(&snapshot));
            self.dropped.push(snapshot.last().index);
        }
    }

    /// Drops the snapshots whose last entry is before `upto`.
    pub(crate) fn drop_before(&mut self, upto: LogId) {
        let first_kept = self.list.partition_point(|snapshot| snapshot.last() < upto);
        self.dropped.extend(self.list.drain(..first_kept).map(|snapshot| snapshot.last().index));
    }

    /// Replaces all snapshots after the leader has sent a snapshot from which the log now starts. `installed`
    /// is the durable file of that snapshot. `retained` is the snapshot itself, or `None` if the log does not
    /// need to retain it. In that case, its file is dropped too.
    pub(crate) fn replace(&mut self, installed: SnapshotFile, retained: Option<RetainedSnapshot>) {
        self.dropped.extend(self.list.drain(..).map(|snapshot| snapshot.last().index));
        if retained.is_none() {
            self.dropped.push(installed.last.index);
        }
        self.list.extend(retained);
    }

    /// Marks the snapshot that ends at `last` as unreadable, because its file is corrupt.
    pub(crate) fn mark_unreadable(&mut self, last: LogId) {
        for snapshot in self.list.iter_mut().filter(|snapshot| snapshot.last() == last) {
            snapshot.is_unreadable = true;
        }
    }

    pub(crate) fn records(&self) -> Vec<SnapshotRecord> {
        let record = |snapshot: &RetainedSnapshot| SnapshotRecord {
            last: snapshot.last().into(),
            offset: snapshot.offset.0,
            length: snapshot.file.length,
            crc: snapshot.file.crc,
        };
        self.list.iter().map(record).collect()
    }

    /// Captures the snapshots for a checkpoint.
    pub(crate) fn capture(&self, directory: PathBuf) -> (UnwrittenSnapshots, CapturedSnapshots) {
        let unwritten = |snapshot: &RetainedSnapshot| Some((snapshot.file, snapshot.bytes.clone()?));
        let unwritten =
            UnwrittenSnapshots { directory, unwritten: self.list.iter().filter_map(unwritten).collect() };
        let written = unwritten.unwritten.iter().map(|(file, _)| file.last).collect();
        let captured = CapturedSnapshots { written, dropped: self.dropped.clone() };
        (unwritten, captured)
    }

    /// Called once the checkpoint that captured these snapshots is durable. Returns the last index of each
    /// snapshot whose file can now be removed.
    pub(crate) fn checkpointed(&mut self, captured: &CapturedSnapshots) -> Vec<RaftIndex> {
        for snapshot in self.list.iter_mut().filter(|snapshot| captured.written.contains(&snapshot.last())) {
            snapshot.bytes = None;
        }
        let is_retained = |index: &&RaftIndex| self.list.iter().any(|kept| kept.last().index == **index);
        debug_assert_eq!(self.dropped.iter().find(is_retained), None, "a retained snapshot is dropped");
        self.dropped.extract_if(.., |index| captured.dropped.contains(index)).collect()
    }
}

impl UnwrittenSnapshots {
    /// Writes the files. They are durable on return. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk is full or fails. A full disk is a transient error. After any other
    /// error, the process must exit (R2).
    pub(crate) fn write(&self, disk: &dyn Disk) -> Result<(), SegmentError> {
        for (file, bytes) in &self.unwritten {
            file.write(disk, &self.directory, bytes)
                .map_err(|source| SegmentError::creating("write", file.path(&self.directory), source))?;
        }
        if self.unwritten.is_empty() {
            return Ok(());
        }
        disk.sync_dir(&self.directory)
            .map_err(|source| SegmentError::io("sync directory", &self.directory, source))
    }
}

/// Removes the files of snapshots no longer listed in the checkpoint.
pub(crate) fn remove_files(
    disk: &dyn Disk,
    directory: &Path,
    unlisted: &[RaftIndex],
) -> Result<(), SegmentError> {
    unlisted
        .iter()
        .try_for_each(|index| snapshot_file::remove(disk, directory, *index))
        .map_err(|source| SegmentError::io("remove a state file from", directory, source))
}

#[cfg(test)]
mod tests {
    use highwater_types::Term;

    use super::*;

    fn snapshot(index: u64, state_bytes: usize) -> RaftLogSnapshot {
        RaftLogSnapshot {
            history: None,
            last: LogId { term: Term(1), index: RaftIndex(index) },
            membership: None,
            next_offset: Offset(i64::try_from(index).unwrap() * 10),
            log_start: Offset::ZERO,
            state: vec![0; state_bytes].into(),
        }
    }

    fn indexes(snapshots: &RetainedSnapshots) -> Vec<u64> {
        snapshots.iter().map(|snapshot| snapshot.last().index.0).collect()
    }

    #[test]
    fn snapshots_in_memory_are_bounded_but_the_newest_is_always_retained() {
        let mut snapshots = RetainedSnapshots::default();
        for index in 1..=5 {
            snapshots.retain(&snapshot(index, BOUNDARY_STATES_BYTES_MAX / 3));
        }
        assert_eq!(indexes(&snapshots), [4, 5]);
        snapshots.retain(&snapshot(6, 2 * BOUNDARY_STATES_BYTES_MAX));
        assert_eq!(indexes(&snapshots), [6]);
        // The checkpoint writes snapshot 6 to disk, so it no longer uses memory.
        let (_, captured) = snapshots.capture(PathBuf::new());
        assert_eq!(snapshots.checkpointed(&captured), [1, 2, 3, 4, 5].map(RaftIndex));
        snapshots.retain(&snapshot(7, 10));
        assert_eq!(indexes(&snapshots), [6, 7]);
    }

    #[test]
    fn the_first_snapshot_at_an_offset_stays_and_its_file_outlives_each_checkpoint_that_lists_it() {
        let mut snapshots = RetainedSnapshots::default();
        snapshots.retain(&snapshot(1, 10));
        let same_offset = RaftLogSnapshot { next_offset: Offset(10), ..snapshot(2, 10) };
        snapshots.retain(&same_offset);
        assert_eq!(indexes(&snapshots), [1]);
        snapshots.retain(&snapshot(3, 10));
        let (_, before) = snapshots.capture(PathBuf::new());
        snapshots.drop_before(snapshot(3, 0).last);
        assert_eq!(snapshots.checkpointed(&before), [], "the checkpoint lists it");
        let (_, after) = snapshots.capture(PathBuf::new());
        assert_eq!(snapshots.checkpointed(&after), [RaftIndex(1)]);
    }
}
