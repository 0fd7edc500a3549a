//! Errors from operations on a partition's segments. They include the file, position and numbers that an
//! operator needs. The caller that handles an error logs it.

use std::io;
use std::path::PathBuf;

use highwater_records::RecordsError;
use highwater_types::{FilePosition, LeaderEpoch, Offset, RaftIndex, Term};

use crate::disk::without_context;

/// A failed operation on a partition's segments.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// Disk I/O failed.
    #[error("cannot {operation} {}: {source}", file.display())]
    Io {
        /// The operation, as a verb.
        operation: &'static str,
        /// Path of the file or directory.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// There is not enough free disk space. Nothing was written.
    #[error("no space for {needed} bytes: {free} bytes are free and {reserve} are kept in reserve")]
    NoSpace {
        /// Number of bytes needed.
        needed: u64,
        /// Number of free bytes on the disk.
        free: u64,
        /// Free disk space that this operation must not use, in bytes. It is reserved for votes, retention and
        /// deletes.
        reserve: u64,
    },
    /// Stored data is corrupt.
    #[error("{} is damaged at position {position}: {damage}", file.display())]
    Corrupt {
        /// Path of the corrupt file.
        file: PathBuf,
        /// Position of the corruption.
        position: FilePosition,
        /// Kind of corruption.
        damage: Damage,
    },
    /// The requested offset is outside `start ..= next`.
    #[error("offset {offset} is outside the log, which holds {start} up to, not including, {next}")]
    OutOfRange {
        /// Requested offset.
        offset: Offset,
        /// First offset in the log.
        start: Offset,
        /// Offset after the last record.
        next: Offset,
    },
    /// A batch does not directly follow the previous one. Nothing was written.
    #[error(
        "batch {base_offset} (index {index}, term {term}) does not follow offset {next_offset} \
         (last index {last_index:?}, last term {last_term:?})"
    )]
    NotContiguous {
        /// Base offset of the batch.
        base_offset: Offset,
        /// Raft index of the batch.
        index: RaftIndex,
        /// Term of the batch.
        term: Term,
        /// Expected base offset.
        next_offset: Offset,
        /// Raft index of the last batch. The next index must be higher.
        last_index: Option<RaftIndex>,
        /// Term of the last batch. The next term must not be lower.
        last_term: Option<Term>,
    },
    /// A truncated batch still lies where the next one belongs. Nothing was written.
    #[error("the place of entry {index} of term {term} is in use until its truncation is durable")]
    PlaceInUse {
        /// Raft index of the truncated batch.
        index: RaftIndex,
        /// Term of the truncated batch.
        term: Term,
    },
    /// The directory of a new log already contains segments.
    #[error("{} already has segments", directory.display())]
    NotEmpty {
        /// Path of the partition's directory.
        directory: PathBuf,
    },
    /// The log was opened read-only.
    #[error("the log in {} is open read-only", directory.display())]
    ReadOnly {
        /// Path of the partition's directory.
        directory: PathBuf,
    },
    /// An earlier sync failed, so it is unknown which data is durable.
    #[error("an earlier sync of {} failed; its durability is unknown", directory.display())]
    Poisoned {
        /// Path of the partition's directory.
        directory: PathBuf,
    },
}

impl SegmentError {
    /// Returns whether stored data is corrupt. Unlike other errors, corruption affects only one partition and
    /// not the whole node.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Returns whether the operation can be retried without a restart: the disk is full, the process is out
    /// of file descriptors, or a place is still in use. A failed sync is never transient.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::NoSpace { .. } | Self::PlaceInUse { .. } => true,
            Self::Io { source, .. } => crate::disk::is_out_of_descriptors(source),
            _ => false,
        }
    }

    /// Converts an error from creating a file or directory. A full disk becomes [`SegmentError::NoSpace`].
    pub(crate) fn creating(operation: &'static str, file: impl Into<PathBuf>, source: io::Error) -> Self {
        if crate::disk::is_no_space(&source) {
            return Self::NoSpace { needed: 0, free: 0, reserve: 0 };
        }
        Self::io(operation, file, source)
    }

    /// Converts an I/O error.
    pub(crate) fn io(operation: &'static str, file: impl Into<PathBuf>, source: io::Error) -> Self {
        Self::Io { operation, file: file.into(), source: without_context(source) }
    }
}

/// Kind of corruption in stored data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// The file does not exist.
    #[error("the file is missing")]
    Missing,
    /// The file is too short to contain all of its durable data.
    #[error("the file has only {actual} of {expected} bytes")]
    TooShort {
        /// Number of durable bytes.
        expected: u64,
        /// Actual size of the file.
        actual: u64,
    },
    /// The file of a sealed segment is longer than when it was sealed.
    #[error("the file has {actual} bytes, but was sealed with {expected}")]
    TooLong {
        /// Size of the file when it was sealed.
        expected: u64,
        /// Actual size of the file.
        actual: u64,
    },
    /// The batch's frame, header, checksum or records are invalid.
    #[error(transparent)]
    Batch(#[from] RecordsError),
    /// The batch is longer than the remaining data.
    #[error("the batch states {stated} bytes, but only {remaining} remain")]
    Length {
        /// Size of the batch according to its header.
        stated: usize,
        /// Number of bytes from the start of the batch to the end of the data.
        remaining: u64,
    },
    /// The batch does not start where the previous one ends.
    #[error("the batch states base offset {found} instead of {expected}")]
    BaseOffset {
        /// Expected base offset.
        expected: Offset,
        /// Base offset in the header.
        found: Offset,
    },
    /// The batch overlaps the next one or extends past the end of the segment.
    #[error("the batch ends at offset {found}, beyond its limit {limit}")]
    NextOffset {
        /// Highest valid end offset.
        limit: Offset,
        /// End offset according to the header.
        found: Offset,
    },
    /// The batch's leader epoch differs from the term in the run table.
    #[error("the batch states leader epoch {found}, but the run table has {expected}")]
    Epoch {
        /// Term in the run table.
        expected: LeaderEpoch,
        /// Leader epoch in the header.
        found: LeaderEpoch,
    },
    /// The batch is not at the position recorded in the run table.
    #[error("the batch is at position {expected} according to the run table")]
    Position {
        /// Position in the run table.
        expected: FilePosition,
    },
    /// The data does not end at the expected offset.
    #[error("the data ends at offset {found} instead of {expected}")]
    EndOffset {
        /// Expected end offset: the one in the manifest or, without a manifest, the base offset of the next
        /// segment.
        expected: Offset,
        /// Offset after the last batch.
        found: Offset,
    },
    /// The segment has a stand-in for a batch.
    #[error("offsets {first} to {last} are lost")]
    Lost {
        /// Offset of the batch's first record.
        first: Offset,
        /// Offset of its last record.
        last: Offset,
    },
    /// A block of a history file differs from what was written.
    #[error("the block's checksum is wrong")]
    Block,
    /// The manifest is inconsistent.
    #[error("the manifest contradicts itself: {0}")]
    Manifest(&'static str),
    /// The file name is not that of a segment's log file.
    #[error("the file name is not that of a segment's log file")]
    Name,
    /// The disk reported a read error.
    #[error("it cannot be read: {reason}")]
    Unreadable {
        /// Error message from the disk.
        reason: String,
    },
    /// An index entry has a wrong checksum or contradicts the data. Reads still return correct data, because
    /// they do not rely on the index alone. The index is rebuilt on next use.
    #[error("the index is unusable from here on and will be rebuilt")]
    Index,
}
