//! Errors returned by Raft log operations.

use std::sync::Arc;

use highwater_types::{RaftGroupId, RaftIndex};

use crate::entry::LogId;
use crate::journal::JournalError;
use crate::segment::SegmentError;

/// Error returned by an operation on a Raft log.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    /// The journal failed. The process is about to exit.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A segment operation failed.
    #[error(transparent)]
    Segment(#[from] Arc<SegmentError>),
    /// An entry could not be read.
    #[error("reading entry {index} of group {group} failed: {reason}")]
    Read {
        /// The Raft group.
        group: RaftGroupId,
        /// The entry's index.
        index: RaftIndex,
        /// The cause.
        reason: String,
    },
    /// An entry does not directly follow the previous one.
    #[error("entry {id} of group {group} does not follow: expected {expected}")]
    NotContiguous {
        /// The Raft group.
        group: RaftGroupId,
        /// The entry's term and index.
        id: LogId,
        /// Description of the expected entry.
        expected: String,
    },
    /// The group's stored data is corrupt. The replica does not take part in consensus.
    #[error("group {group} is quarantined: {reason}")]
    Quarantined {
        /// The Raft group.
        group: RaftGroupId,
        /// Description of the corruption.
        reason: String,
    },
    /// A committed entry was written by a newer version.
    #[error(
        "entry {id} of group {group} cannot be applied by this version: {reason}; start the node with a newer one"
    )]
    UnknownEntry {
        /// The Raft group.
        group: RaftGroupId,
        /// The entry's term and index.
        id: LogId,
        /// The cause.
        reason: String,
    },
    /// The state machine could not be restored.
    #[error(transparent)]
    Restore(#[from] crate::applier::RestoreError),
    /// The leader's snapshot contradicts this log.
    #[error("group {group} cannot install the leader's snapshot: {reason}")]
    Install {
        /// The Raft group.
        group: RaftGroupId,
        /// Description of the contradiction.
        reason: String,
    },
    /// The leader's snapshot could not be written to disk.
    #[error("writing the leader's snapshot for group {group} failed: {source}")]
    InstallIo {
        /// The Raft group.
        group: RaftGroupId,
        /// The underlying I/O error.
        source: Arc<std::io::Error>,
    },
}

impl LogError {
    /// Returns whether the error is transient: the disk is full or the process is out of file descriptors. If
    /// so, nothing was written, and the operation can be retried.
    pub fn is_transient(&self) -> bool {
        let lacks_descriptors = match self {
            Self::Segment(error) => error.is_transient(),
            Self::InstallIo { source, .. } => crate::disk::is_out_of_descriptors(source),
            _ => false,
        };
        lacks_descriptors || self.is_no_space()
    }

    /// Returns whether the operation failed because the disk is full. In this case, nothing was written, and
    /// the operation can be retried.
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Segment(error) => match &**error {
                SegmentError::NoSpace { .. } => true,
                SegmentError::Io { source, .. } => crate::disk::is_no_space(source),
                _ => false,
            },
            Self::InstallIo { source, .. } => crate::disk::is_no_space(source),
            _ => false,
        }
    }

    /// Returns whether stored data is corrupt, in which case retrying does not help.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Segment(error) => error.is_damage(),
            Self::Quarantined { .. } | Self::Restore(_) => true,
            Self::Journal(_)
            | Self::Read { .. }
            | Self::NotContiguous { .. }
            | Self::UnknownEntry { .. }
            | Self::Install { .. }
            | Self::InstallIo { .. } => false,
        }
    }
}

impl From<SegmentError> for LogError {
    fn from(error: SegmentError) -> Self {
        Self::Segment(Arc::new(error))
    }
}
