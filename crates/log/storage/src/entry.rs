//! Log entries and votes of a Raft group, as seen by the storage engine.
//!
//! Each record batch is one entry. Every entry has a Raft index, but only records have offsets. Entries without
//! records do not use up offsets, so the offset of a record differs from the Raft index of its entry.

use std::fmt;

use bytes::Bytes;
use highwater_records::StampedBatch;
use highwater_types::{NodeId, RaftIndex, Term};

/// Identifies an entry. Term and index are sufficient, because a term has only one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// Term of the leader that proposed the entry.
    pub term: Term,
    /// Index of the entry in the Raft log.
    pub index: RaftIndex,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.term, self.index)
    }
}

/// A replica's vote. Votes are ordered by term. Within a term, a committed vote is newer than an uncommitted
/// one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vote {
    /// Term of the election.
    pub term: Term,
    /// Candidate that received the vote.
    pub node: NodeId,
    /// Whether a majority voted for the candidate, making it the leader of the term.
    pub committed: bool,
}

impl Vote {
    /// Returns whether `self` can replace `older`. A vote in a newer term always can. Within a term, a
    /// committed vote can replace an uncommitted one, but not vice versa. Otherwise, both votes must be for the
    /// same candidate.
    pub fn supersedes(&self, older: &Self) -> bool {
        if self.term != older.term {
            return self.term > older.term;
        }
        match (self.committed, older.committed) {
            (true, false) => true,
            (false, true) => false,
            (true, true) | (false, false) => self.node == older.node,
        }
    }
}

/// An entry in a Raft group's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Term and index of the entry.
    pub id: LogId,
    /// Contents of the entry.
    pub payload: Payload,
}

/// Contents of an entry. Only record batches consume offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// Empty. A new leader's first entry is blank.
    Blank,
    /// A membership change, encoded by the consensus layer.
    Membership(Bytes),
    /// A command for the group's state machine.
    Control(Bytes),
    /// A record batch, stamped with its base offset and leader epoch.
    Batch(StampedBatch),
}

impl Payload {
    /// Returns the payload size in bytes, as counted toward memory and message limits.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Blank => 0,
            Self::Membership(bytes) | Self::Control(bytes) => bytes.len(),
            Self::Batch(batch) => batch.size_in_bytes(),
        }
    }
}
