//! Journal positions.

use std::fmt;

use highwater_types::FilePosition;

/// Position of a commit batch. Commit batches are ordered by LSN. The other fields locate the commit batch on
/// disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Log sequence number, incremented with each commit batch over the journal's lifetime.
    pub lsn: u64,
    /// Generation of the journal file. If the commit batch did not fit into this file, it is at the start of
    /// the next one.
    pub generation: u64,
    /// Position of the commit batch's header in the file.
    pub file_position: FilePosition,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LSN {} (file {:016x} at {})", self.lsn, self.generation, self.file_position)
    }
}

/// Progress of the journal, as published to submitters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Position of the oldest commit batch that might contain a pending submission, or of the next commit batch
    /// if nothing is pending.
    pub next: Position,
    /// Highest durable LSN.
    pub durable_lsn: u64,
}

/// Point at which the journal resumes after a start.
#[derive(Debug, Clone, Copy)]
pub struct ResumePoint {
    /// Journal id.
    pub journal_id: u64,
    /// Generation of the file to create, higher than any generation on disk.
    pub generation: u64,
    /// First LSN to write.
    pub next_lsn: u64,
    /// Highest durable LSN.
    pub durable_lsn: u64,
}
