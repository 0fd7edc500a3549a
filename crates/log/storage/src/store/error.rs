//! Errors from opening and using a store.

use std::io;
use std::sync::Arc;

use crate::checkpoint::CheckpointError;
use crate::directory::START_EMPTY;
use crate::disk::is_transient;
use crate::journal::JournalError;
use crate::journal::scan::ScanError;
use crate::segment::SegmentError;

/// A store error. The process must exit, unless the error is `Quarantined` or
/// [transient](Self::is_transient).
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The journal failed or is closed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A segment operation failed.
    #[error(transparent)]
    Segment(#[from] Arc<SegmentError>),
    /// Disk I/O failed.
    #[error("{doing} failed: {source}")]
    Io {
        /// Description of the failed operation.
        doing: &'static str,
        /// The underlying I/O error.
        source: Arc<io::Error>,
    },
    /// The journal is corrupt, and the store is read-only.
    #[error("the node is quarantined: {0}")]
    Quarantined(String),
}

impl StoreError {
    pub(super) fn io(doing: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, source: Arc::new(source) }
    }

    /// Returns whether the error is transient, which means that the disk is full or the process is out of
    /// file descriptors. After any other error, the process must exit.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Io { source, .. } => is_transient(source),
            Self::Segment(error) => error.is_transient(),
            Self::Journal(_) | Self::Quarantined(_) => false,
        }
    }

    /// Returns whether the disk failed outside the journal. Disk failures in the journal are reported by the
    /// journal itself.
    pub(super) fn is_disk_failure(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::Segment(_)) && !self.is_transient()
    }

    /// Returns whether the disk is full.
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Io { source, .. } => crate::disk::is_no_space(source),
            Self::Segment(error) => matches!(**error, SegmentError::NoSpace { .. }),
            Self::Journal(_) | Self::Quarantined(_) => false,
        }
    }
}

/// Error returned when a store cannot be opened. Trying again is always safe.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Disk I/O failed.
    #[error("{doing} failed: {source}")]
    Io {
        /// Description of the failed operation.
        doing: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The kernel failed to write part of the previous process's journal to disk.
    #[error(
        "part of what the last process wrote did not reach the disk ({source}): check the disk, then start \
         the node again"
    )]
    Unwritten {
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The checkpoint is unreadable.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The data directory has a journal or topics, but no checkpoint.
    #[error(
        "the data directory has a journal or topics but no checkpoint: {CHECKPOINT_HINT}; otherwise {START_EMPTY}"
    )]
    CheckpointMissing,
    /// The journal is unreadable.
    #[error(transparent)]
    Journal(#[from] ScanError),
    /// The new journal file cannot be written.
    #[error(transparent)]
    Rewrite(#[from] JournalError),
    /// The disk failed while segments were being opened. Corruption of a segment is not an error: the segment
    /// is marked corrupt, or the partition is quarantined.
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// A Raft group's section of the checkpoint is invalid.
    #[error("a group's part of the checkpoint is invalid: {0}")]
    Section(String),
}

const CHECKPOINT_HINT: &str = "if the directory `checkpoint` was moved, move it back";

impl OpenError {
    pub(super) fn io(doing: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, source }
    }

    /// Returns whether the disk failed with a non-transient error. The page cache may then contain data that
    /// is not on disk.
    pub(super) fn is_disk_failure(&self) -> bool {
        match self {
            Self::Io { source, .. } => !is_transient(source),
            Self::Rewrite(JournalError::Write { source, .. }) => !is_transient(source),
            Self::Segment(error) => !error.is_transient() && !error.is_damage(),
            Self::Rewrite(JournalError::Sync { .. }) | Self::Unwritten { .. } => true,
            _ => false,
        }
    }
}
