//! What a coordinator stores about a transactional id.

use highwater_types::TimestampMs;
use prost::{Enumeration, Message};

use crate::{Participant, Producer};

/// A transactional id with its latest transaction.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct Transaction {
    /// The transactional id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Everything but the participants, which may be many.
    #[prost(message, required, tag = "2")]
    pub status: Status,
    /// In a record of the log, only the new ones.
    #[prost(message, repeated, tag = "3")]
    pub participants: Vec<Participant>,
}

/// How far a transactional id has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub struct Status {
    /// The only producer that may use the id now.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// For each transaction, from its first participant on.
    #[prost(uint32, tag = "2")]
    pub timeout_ms: u32,
    /// Of the latest transaction.
    #[prost(enumeration = "Phase", tag = "3")]
    pub phase: i32,
    /// The latest [`highwater_types::TransactionNumber`].
    #[prost(int32, tag = "4")]
    pub number: i32,
    /// The producer in the records of the latest transaction.
    #[prost(message, required, tag = "5")]
    pub writer: Producer,
    /// When the latest transaction got its first participant, by the coordinator's clock.
    #[prost(int64, tag = "6")]
    pub began_at_ms: i64,
    #[prost(int64, tag = "7")]
    pub(crate) updated_at_ms: i64,
    /// What `producer` may still take itself for, because it has not learned of its new epoch.
    #[prost(message, optional, tag = "8")]
    pub(crate) previous: Option<Producer>,
    #[prost(message, optional, tag = "9")]
    pub(crate) last_end: Option<LastEnd>,
}

impl Status {
    /// Returns how long an unfinished transaction has held readers back.
    pub fn age_ms(&self, now: TimestampMs) -> Option<u64> {
        self.phase().is_unfinished().then(|| now.0.saturating_sub(self.began_at_ms).max(0).unsigned_abs())
    }
}

/// Lets a repeated request to end a transaction get the first one's answer (T4).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub(crate) struct LastEnd {
    #[prost(message, required, tag = "1")]
    pub(crate) of: Producer,
    #[prost(message, required, tag = "2")]
    pub(crate) next: Producer,
    #[prost(bool, tag = "3")]
    pub(crate) is_commit: bool,
    /// By the timeout or an operator.
    #[prost(bool, tag = "4")]
    pub(crate) is_forced: bool,
}

/// The states of a transaction, with Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Phase {
    /// The producer has not begun one yet.
    Empty = 0,
    /// It accepts records and offsets.
    Ongoing = 1,
    /// It is committed, and a participant may lack the marker.
    PrepareCommit = 2,
    /// It is aborted, and a participant may lack the marker.
    PrepareAbort = 3,
    /// All participants know of the commit.
    CompleteCommit = 4,
    /// All participants know of the abort.
    CompleteAbort = 5,
}

impl Phase {
    /// Returns whether the transaction may hold readers back.
    pub fn is_unfinished(self) -> bool {
        self == Self::Ongoing || self.is_ending()
    }

    /// Returns whether the outcome is decided, and a participant may lack its marker.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}
