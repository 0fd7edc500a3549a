//! Syncs the segments to disk in the background, for a checkpoint.
//!
//! The order matters:
//! 1. The manifest and the list of dirty segments are captured atomically.
//! 2. The dirty segments are synced.
//! 3. The caller makes the manifest durable.
//! 4. Files that the manifest no longer lists are deleted.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::error::SegmentError;
use super::manifest::{SegmentManifest, SegmentRecord};
use super::segment_file::Segment;
use super::segmented_log::SegmentedLog;
use crate::disk::Disk;

/// Identifies a captured state of a log. See [`SegmentedLog::delete_detached`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointMark(pub(crate) u64);

/// A captured state of a log, and the syncs needed to make this state durable.
pub struct CheckpointWork {
    /// Captured state. It is durable once [`sync`](Self::sync) has returned.
    pub manifest: SegmentManifest,
    mark: CheckpointMark,
    dirty: Vec<Arc<Segment>>,
    /// The active segment, if its index is written but not synced.
    unsynced_index: Option<Arc<Segment>>,
    names: u64,
    durability: Arc<Durability>,
}

impl SegmentedLog {
    /// Captures the current state of the log, without I/O. Appends can continue while the captured state is
    /// being synced.
    #[must_use]
    pub fn checkpoint(&self) -> CheckpointWork {
        let _writer = self.writer.lock();
        let mut published = self.published.write();
        published.checkpoints += 1;
        let last = published.runs.last_entry();
        let manifest = SegmentManifest {
            next_offset: published.runs.next_offset().0,
            segments: published
                .segments
                .iter()
                .map(|segment| SegmentRecord::from_extent(&segment.extent, segment.segment.index_entries()))
                .collect(),
            runs: published.runs.to_records(),
            last_index: last.map(|(index, _)| index.0),
            last_term: last.map(|(_, term)| term.0),
        };
        let segments = published.segments.iter().map(|published| &published.segment);
        CheckpointWork {
            manifest,
            mark: CheckpointMark(published.checkpoints),
            unsynced_index: None,
            dirty: segments.filter(|segment| segment.is_dirty()).map(Arc::clone).collect(),
            names: self.durability.names_created(),
            durability: Arc::clone(&self.durability),
        }
    }
}

impl CheckpointWork {
    /// Returns the mark of this captured state, for use with [`SegmentedLog::delete_detached`].
    #[must_use]
    pub fn mark(&self) -> CheckpointMark {
        self.mark
    }

    /// Leaves the index of a growing segment to the kernel's writeback, which saves two of its three syncs. The manifest
    /// then promises no entries of that index. A later checkpoint syncs it, once the segment is sealed or idle.
    pub fn skip_sync_of_growing_index(&mut self) {
        let Some(active) = self.manifest.segments.last_mut() else { return };
        let extent = active.to_extent();
        let is_growing = |segment: &&Arc<Segment>| {
            !extent.sealed && segment.base() == extent.base && !segment.log_is_synced()
        };
        self.unsynced_index = self.dirty.last().filter(is_growing).cloned();
        if self.unsynced_index.is_some() {
            active.index_entries = 0;
        }
    }

    /// Returns whether [`sync`](Self::sync) has nothing to do.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.dirty.is_empty() && !self.durability.names_are_dirty(self.names)
    }

    /// Makes everything in the manifest durable: syncs each dirty file and, if files were created, the
    /// directory. Blocks on disk I/O.
    ///
    /// A transient error ([`SegmentError::is_transient`]), such as no space for an index file, means that no
    /// sync has failed. The caller can retry.
    ///
    /// After any other error, the process must exit (R2), because the page cache may contain data that is not
    /// on disk. Every later sync of this log fails with [`SegmentError::Poisoned`].
    pub fn sync(&self) -> Result<(), SegmentError> {
        self.durability.guard(|| self.sync_files())
    }

    fn sync_files(&self) -> Result<(), SegmentError> {
        for segment in &self.dirty {
            let skips_index = self.unsynced_index.as_ref().is_some_and(|active| Arc::ptr_eq(active, segment));
            let synced = if skips_index { segment.sync_log() } else { segment.sync() };
            // If there was no space for one of the index files, the other one may still have been created.
            if !matches!(synced, Ok(false)) {
                self.durability.name_created();
            }
            synced?;
        }
        self.durability.sync_names()
    }
}

/// Tracks whether the file names in the directory are durable and whether a sync has failed.
pub(crate) struct Durability {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    poisoned: AtomicBool,
    names_created: AtomicU64,
    names_synced: AtomicU64,
}

impl Durability {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> Self {
        Self {
            disk,
            dir,
            poisoned: AtomicBool::new(false),
            names_created: AtomicU64::new(0),
            names_synced: AtomicU64::new(0),
        }
    }

    /// Records that a file has been created. Its name is not durable yet.
    pub(crate) fn name_created(&self) {
        self.names_created.fetch_add(1, Ordering::AcqRel);
    }

    fn names_created(&self) -> u64 {
        self.names_created.load(Ordering::Acquire)
    }

    fn names_are_dirty(&self, created: u64) -> bool {
        self.names_synced.load(Ordering::Acquire) < created
    }

    /// Runs `sync` unless an earlier one has failed, and remembers its failure (R2).
    pub(super) fn guard(&self, sync: impl FnOnce() -> Result<(), SegmentError>) -> Result<(), SegmentError> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(SegmentError::Poisoned { directory: self.dir.clone() });
        }
        let result = sync();
        if result.as_ref().is_err_and(|error| !error.is_transient()) {
            self.poisoned.store(true, Ordering::Release);
        }
        result
    }

    pub(super) fn sync_names(&self) -> Result<(), SegmentError> {
        let created = self.names_created();
        if !self.names_are_dirty(created) {
            return Ok(());
        }
        self.disk
            .sync_dir(&self.dir)
            .map_err(|source| SegmentError::io("sync directory", &self.dir, source))?;
        self.names_synced.fetch_max(created, Ordering::AcqRel);
        Ok(())
    }
}
