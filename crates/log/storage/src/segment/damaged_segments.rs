//! Marks and lists corrupt segments.
//!
//! A segment is marked when a read, a scrub or an open detects corruption, or when an earlier process left a
//! marker file for it in `quarantine/`. The mark stays until a [repair](super::repair) replaces the segment's
//! files or retention removes the segment. Marks are kept only in memory. After a restart, corruption without
//! a marker file has to be detected again.
//!
//! A marked segment is never read through a mapping, because a bad sector would raise SIGBUS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_types::{FilePosition, Offset, RaftIndex};
use parking_lot::Mutex;

use super::error::{Damage, SegmentError};
use super::segment_file::{LOG, base_of_log_file};
use super::segment_view::SegmentView;
use super::segmented_log::{PublishedSegment, SegmentedLog};

/// A segment with unreadable or altered data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedSegment {
    /// Base offset of the segment.
    pub base: Offset,
    /// Offset after the last record.
    pub next: Offset,
    /// Raft index of the first batch.
    pub first_index: Option<RaftIndex>,
    /// Total size of the batches, in bytes.
    pub size_bytes: u64,
    /// Path of the corrupt file.
    pub file: PathBuf,
    /// Position of the first corruption found.
    pub position: FilePosition,
    /// First corruption found.
    pub damage: Damage,
}

/// First corruption found in a segment, if any.
#[derive(Debug, Default)]
pub(crate) struct DamageMark {
    /// Lets reads check the mark without locking.
    is_set: AtomicBool,
    first: Mutex<Option<(FilePosition, Damage)>>,
}

impl DamageMark {
    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Marks the segment whose log file is `file` and logs the corruption. Does nothing if the segment is
    /// already marked.
    fn set(&self, file: &Path, position: FilePosition, damage: &Damage) {
        let mut first = self.first.lock();
        if first.is_some() {
            return;
        }
        *first = Some((position, damage.clone()));
        self.is_set.store(true, Ordering::Release);
        drop(first);
        tracing::error!(file = %file.display(), %position, %damage, "a segment is damaged: reads end before the damage until it is repaired");
    }
}

impl SegmentedLog {
    /// Returns the segments marked corrupt, in order.
    #[must_use]
    pub fn damaged(&self) -> Vec<DamagedSegment> {
        let published = self.published.read();
        let damaged = published.segments.iter().filter_map(|segment| {
            let (position, damage) = segment.segment.damage().first.lock().clone()?;
            Some(DamagedSegment {
                base: segment.extent.base,
                next: segment.extent.next,
                first_index: published.runs.runs_in(segment.extent.base).first().map(|run| run.first_index),
                size_bytes: segment.extent.size,
                file: segment.segment.path(LOG),
                position,
                damage,
            })
        });
        damaged.collect()
    }

    /// Returns whether any segment is marked corrupt.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.published.read().segments.iter().any(|segment| segment.segment.damage().is_set())
    }

    /// Marks the segment with the log file `file` as corrupt, because an earlier process could not read the
    /// file. Returns `false` if the log has no such segment.
    pub(crate) fn mark_file(&self, file: &Path, damage: &Damage) -> bool {
        let Some(base) = base_of_log_file(file) else { return false };
        let published = self.published.read();
        let Some(segment) = published.segments.iter().find(|segment| segment.extent.base == base) else {
            return false;
        };
        mark_damaged(segment, FilePosition::ZERO, damage);
        true
    }

    /// Runs `read` on a view. If `read` detects corruption, marks the view's segment as corrupt.
    pub(super) fn marking_damage<T>(
        &self,
        view: &SegmentView,
        read: impl FnOnce(&SegmentView) -> Result<T, SegmentError>,
    ) -> Result<T, SegmentError> {
        read(view).map_err(|error| self.mark_if_damaged(view, error))
    }

    /// If `error` reports corruption of the view's log file, marks the segment as corrupt and returns
    /// [`SegmentError::Corrupt`]. Returns any other error unchanged.
    pub(super) fn mark_if_damaged(&self, view: &SegmentView, error: SegmentError) -> SegmentError {
        // If retention removed the segment during the read, its files may be missing. This is not corruption.
        if self.is_detached(view) {
            return error;
        }
        let log_file = view.segment.path(LOG);
        let (position, damage) = match &error {
            SegmentError::Corrupt { file, position, damage } if *file == log_file => {
                (*position, damage.clone())
            }
            SegmentError::Io { file, source, .. }
                if *file == log_file && source.kind() == io::ErrorKind::NotFound =>
            {
                (FilePosition::ZERO, Damage::Missing)
            }
            _ => return error,
        };
        view.segment.damage().set(&log_file, position, &damage);
        SegmentError::Corrupt { file: log_file, position, damage }
    }
}

pub(super) fn mark_damaged(segment: &PublishedSegment, position: FilePosition, damage: &Damage) {
    segment.segment.damage().set(&segment.segment.path(LOG), position, damage);
}
