//! The compacted part of a partition: immutable files that have taken the place of its oldest segments.
//!
//! ```text
//!   log start   tombstones_from   clean_below        end            high watermark
//!       ├──────────────┴────── history ┴──────────────┼── segments ──────┤
//! ```
//!
//! Each replica has a complete history of its own, which is part of its checkpoints. `docs/internals/compaction.md` has the
//! rules C1 to C6. This module never decides when to compact.
//!
//! Invariants:
//! - `tombstones_from ≤ clean_below ≤ end`, and `erased_below ≤ clean_below`. `end` never goes back.
//! - `keys_erased_below ≤ keys_removed_below ≤ end`. Both go back when older records arrive (C6).
//! - Files are in order, do not overlap, and are not empty. Offsets between them have no records.
//!
//! A pass reads only committed records, so `end` never exceeds the high watermark. A replaced file becomes garbage,
//! which is deleted only after a checkpoint without it is durable (C1).

mod block_index;
mod copy;
mod file;
mod folder;
mod key_map;
mod lookup;
mod manifest;
mod pass;
mod pass_map;
mod prepend;
mod writer;

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use highwater_records::RecordsError;
use highwater_types::{Offset, mutant};
use parking_lot::Mutex;

use self::file::HistoryFile;
use crate::segment::SegmentError;

pub use block_index::{Block, BlockIndex};
pub use copy::{HistoryChunk, HistoryCopy};
pub(crate) use file::verify;
pub(crate) use folder::{FileName, Folder};
pub use key_map::KeyMap;
pub use manifest::{Cleanliness, EpochStart, FileRecord, HistoryManifest};
pub use pass::{ABORTED_MAX, Pass, PassPlan, PassStep};
pub use pass_map::{Erasers, PassMap};

/// The history of one replica. Empty unless its topic has been compacted or restored, or a key was erased.
pub struct History {
    folder: Arc<Folder>,
    /// A copy of `Contents::end`, because each fetch of any topic compares its offset with it.
    end: AtomicI64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    contents: Contents,
    /// Counts the changes of `contents`. A pass or a copy that is based on an older version has no effect.
    version: u64,
    /// While this is alive, a snapshot is about to replace the contents, and nothing else may change them.
    staged: Weak<Contents>,
    /// Files that a checkpoint may still list, in the order in which they were replaced.
    garbage: Vec<FileName>,
    pass_percent: u32,
    failure: Option<String>,
}

/// The files of a history, and what is known about their records.
#[derive(Clone, Default)]
pub struct Contents {
    files: Vec<Arc<HistoryFile>>,
    end: Offset,
    cleanliness: Cleanliness,
    erased_below: Offset,
    keys_removed_below: Offset,
    keys_erased_below: Offset,
    freed_share: Option<f32>,
}

/// How far a replica's cleaner has come.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CleanerStatus {
    /// See [`Cleanliness::clean_below`].
    pub clean_below: Offset,
    /// What the records below this offset have superseded is in no file of the node, not even in the journal.
    pub erased_below: Offset,
    /// See [`History::keys_removed_below`].
    pub keys_removed_below: Offset,
    /// What the erasers below this offset have cancelled is in no file of the node, not even in the journal.
    pub keys_erased_below: Offset,
    /// Progress of the running pass, or 0.
    pub pass_percent: u32,
    /// Why the last attempt failed.
    pub failure: Option<String>,
}

/// A history as a checkpoint has seen it.
#[derive(Clone, Copy)]
pub(crate) struct CapturedHistory {
    pub(crate) end: Offset,
    garbage: usize,
}

/// Why a pass or a copy ended early. What it had replaced before remains valid.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] SegmentError),
    /// A batch could not be decoded or built.
    #[error("a batch cannot be rewritten: {0}")]
    Batch(#[from] RecordsError),
    /// A snapshot, a repair or a pass came first, or the replica was removed.
    #[error("the replica's files were replaced in the meantime")]
    Outdated,
    /// A goal is above the last stable offset, which no leader commits.
    #[error("a transaction within the records to compact has no marker")]
    OpenTransaction,
    /// Combining the records of two replicas would bring deleted values back (C4).
    #[error("one replica has dropped tombstones whose values the other one still has")]
    Incompatible,
}

impl History {
    /// `found` contains the files in the folder. Reads none of them.
    pub(crate) fn open(folder: Folder, manifest: HistoryManifest, mut found: Vec<FileName>) -> Self {
        let folder = Arc::new(folder);
        let contents = manifest.into_contents(&folder);
        folder.number_after(contents.files.iter().map(|file| file.name()).chain(found.iter().copied()));
        found.retain(|name| !contents.lists(*name));
        let end = AtomicI64::new(contents.end.0);
        Self { folder, end, state: Mutex::new(State { contents, garbage: found, ..State::default() }) }
    }

    /// Returns the first offset that is read from the segments.
    pub fn end(&self) -> Offset {
        Offset(self.end.load(Ordering::Acquire))
    }

    /// Returns which records compaction has removed.
    pub fn cleanliness(&self) -> Cleanliness {
        self.state.lock().contents.cleanliness
    }

    /// Returns the offset below which no eraser has an older record with its key.
    pub fn keys_removed_below(&self) -> Offset {
        self.state.lock().contents.keys_removed_below
    }

    /// Returns the bytes that the last pass freed for each new byte that it found.
    pub fn freed_share(&self) -> Option<f32> {
        self.state.lock().contents.freed_share
    }

    /// Returns the progress of this replica's cleaner, for the leader and for operators.
    pub fn status(&self) -> CleanerStatus {
        let State { contents, pass_percent, failure, .. } = &*self.state.lock();
        CleanerStatus {
            clean_below: contents.cleanliness.clean_below,
            erased_below: contents.erased_below,
            keys_removed_below: contents.keys_removed_below,
            keys_erased_below: contents.keys_erased_below,
            pass_percent: *pass_percent,
            failure: failure.clone(),
        }
    }

    /// Notes how an attempt to compact or erase has ended.
    pub fn note_outcome(&self, failure: Option<String>) {
        let mut state = self.state.lock();
        state.pass_percent = 0;
        state.failure = failure;
    }

    /// Frees deleted segments and history files, and keeps a power cut from bringing them back. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk fails.
    pub fn sync_deletions(&self) -> Result<(), SegmentError> {
        self.folder.disk.finish_removals();
        self.folder.sync_with_parent()
    }

    /// Raises [`CleanerStatus::erased_below`] and [`CleanerStatus::keys_erased_below`]. The next checkpoint makes this
    /// durable.
    pub fn note_erased(&self, below: Offset, keys_below: Offset) {
        let contents = &mut self.state.lock().contents;
        contents.erased_below = contents.erased_below.max(below).min(contents.cleanliness.clean_below);
        contents.keys_erased_below =
            contents.keys_erased_below.max(keys_below).min(contents.keys_removed_below);
    }

    /// Returns whether a checkpoint would delete files.
    pub(crate) fn has_garbage(&self, log_start: Offset) -> bool {
        let state = self.state.lock();
        !state.garbage.is_empty()
            || state.contents.files.first().is_some_and(|file| file.offsets().end <= log_start)
    }

    /// Drops the files below the log start, and returns the manifest for a checkpoint with this log start.
    pub(crate) fn capture(&self, log_start: Offset) -> (Option<HistoryManifest>, CapturedHistory) {
        let State { contents, garbage, .. } = &mut *self.state.lock();
        let deleted = contents.files.partition_point(|file| file.offsets().end <= log_start);
        garbage.extend(contents.files.drain(..deleted).map(|file| file.name()));
        let manifest = (contents.end > Offset::ZERO).then(|| HistoryManifest::of(contents));
        (manifest, CapturedHistory { end: contents.end, garbage: garbage.len() })
    }

    /// Deletes the files that a durable checkpoint no longer lists. Blocks on disk I/O.
    pub(crate) fn checkpointed(&self, captured: CapturedHistory) -> Result<(), SegmentError> {
        let due = self.state.lock().garbage[..captured.garbage].to_vec();
        due.into_iter().try_for_each(|name| self.folder.remove(name))?;
        self.state.lock().garbage.drain(..captured.garbage);
        Ok(())
    }

    /// Returns the contents that [`HistoryCopy::stage`] has prepared for a snapshot that continues at `end`.
    pub(crate) fn staged(&self, end: Offset) -> Option<Arc<Contents>> {
        let staged = self.state.lock().staged.upgrade();
        staged.filter(|staged| staged.end == end)
    }

    /// Switches to the history of a snapshot. A snapshot without one moves the log start beyond all files.
    pub(crate) fn install(&self, staged: Option<&Contents>) {
        let mut state = self.state.lock();
        let contents = staged.unwrap_or(&state.contents).clone();
        self.publish(&mut state, contents);
    }

    /// Keeps a pass or a copy that is still running from touching the folder of a removed replica.
    pub(crate) fn close(&self) {
        self.folder.close();
    }

    /// Creates or deletes another file of the replica, unless its folder may belong to a successor by now.
    ///
    /// # Errors
    /// Returns the error of `change`, or one if the replica has been removed.
    pub fn unless_removed<T>(&self, change: impl FnOnce() -> std::io::Result<T>) -> std::io::Result<T> {
        self.folder.unless_closed(change)
    }

    fn current(&self) -> (u64, Contents) {
        let state = self.state.lock();
        (state.version, state.contents.clone())
    }

    /// Changes the contents if they still have this version, and returns the next one.
    fn change(&self, version: u64, change: impl FnOnce(&mut Contents)) -> Result<u64, HistoryError> {
        let mut state = self.state.lock();
        let mut contents = state.contents_of(version)?;
        change(&mut contents);
        self.publish(&mut state, contents);
        Ok(state.version)
    }

    fn publish(&self, state: &mut State, contents: Contents) {
        contents.assert_invariants();
        assert!(contents.end >= state.contents.end, "the segments below a history's end may be gone");
        contents.files.iter().for_each(|file| file.keep());
        let replaced =
            state.contents.files.iter().map(|file| file.name()).filter(|name| !contents.lists(*name));
        state.garbage.extend(replaced);
        if mutant!(HistoryDeletedEarly) {
            state.garbage.iter().for_each(|name| drop(self.folder.remove(*name)));
        }
        self.end.store(contents.end.0, Ordering::Release);
        state.contents = contents;
        state.version += 1;
    }
}

impl State {
    fn contents_of(&self, version: u64) -> Result<Contents, HistoryError> {
        let is_current = self.version == version && self.staged.strong_count() == 0;
        is_current.then(|| self.contents.clone()).ok_or(HistoryError::Outdated)
    }
}

impl Contents {
    /// Returns the files that end after `offset`.
    fn files_from(&self, offset: Offset) -> &[Arc<HistoryFile>] {
        &self.files[self.files.partition_point(|file| file.offsets().end <= offset)..]
    }

    fn lists(&self, name: FileName) -> bool {
        self.files_from(name.base).first().is_some_and(|file| file.name() == name)
    }

    /// Puts `files` in the place of those within `offsets`.
    fn replace(&mut self, offsets: Range<Offset>, files: Vec<Arc<HistoryFile>>) {
        let before = |offset| self.files.partition_point(|file| file.offsets().end <= offset);
        let first = before(offsets.start);
        let after = before(offsets.end);
        let is_cut = |place: usize, at| self.files.get(place).is_some_and(|file| file.offsets().start < at);
        assert!(!is_cut(first, offsets.start) && !is_cut(after, offsets.end), "{offsets:?} cuts a file in two");
        assert!(files.iter().all(|file| file.record.size > 0), "an empty file would replace {offsets:?}");
        self.files.splice(first..after, files);
        self.end = self.end.max(offsets.end);
    }

    /// Call this when records arrive that the erasers from `offset` on may cancel (C6).
    fn repeat_erasure_from(&mut self, offset: Offset) {
        self.keys_removed_below = self.keys_removed_below.min(offset);
        self.keys_erased_below = self.keys_erased_below.min(offset);
    }

    fn assert_invariants(&self) {
        let keys = [self.keys_erased_below, self.keys_removed_below, self.end];
        assert!(keys.is_sorted(), "the erasure of keys is ahead of itself or of the history: {keys:?}");
        let Cleanliness { clean_below, tombstones_from } = self.cleanliness;
        assert!(
            tombstones_from.max(self.erased_below) <= clean_below && clean_below <= self.end,
            "{:?} does not fit a history that ends at {}",
            self.cleanliness,
            self.end
        );
        let bounds = self.files.iter().flat_map(|file| [file.offsets().start, file.offsets().end]);
        assert!(bounds.chain([self.end]).is_sorted(), "history files overlap");
    }
}
