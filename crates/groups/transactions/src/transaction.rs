//! What a coordinator stores about a transactional id.

use highwater_types::{PartitionId, TimestampMs, TransactionNumber};

use crate::{Producer, TransactionKey};

/// A transactional id with its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The transactional id.
    pub id: String,
    /// Everything but the participants, which may be many.
    pub status: Status,
    /// The partitions and shards that need the marker. A record in the log has only those that it adds.
    pub participants: Vec<PartitionId>,
}

/// How far a transactional id has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Status {
    /// The only producer that may use the id now.
    pub producer: Producer,
    /// The time that each transaction may take, from its first participant on.
    pub timeout_ms: u32,
    /// The phase of the latest transaction.
    pub phase: Phase,
    /// The number of the latest transaction, or 0 before the first one.
    pub number: TransactionNumber,
    /// The producer in the records of the latest transaction.
    pub writer: Producer,
    /// When the latest transaction got its first participant, by the coordinator's clock.
    pub began_at: TimestampMs,
    /// An idle id expires a fixed time after this.
    pub(crate) updated_at: TimestampMs,
    /// What `producer` may still take itself for, because it has not learned of its new epoch.
    pub(crate) previous: Option<Producer>,
    pub(crate) last_end: Option<LastEnd>,
}

impl Status {
    /// Returns the status of an id that has had no transaction.
    pub(crate) fn unused(producer: Producer, timeout_ms: u32) -> Self {
        Self {
            producer,
            timeout_ms,
            phase: Phase::Empty,
            number: TransactionNumber(0),
            writer: Producer::UNASSIGNED,
            began_at: TimestampMs(0),
            updated_at: TimestampMs(0),
            previous: None,
            last_end: None,
        }
    }

    /// Returns the name by which participants know the latest transaction.
    pub fn transaction(&self) -> TransactionKey {
        TransactionKey { producer: self.writer.id(), number: self.number }
    }

    /// Returns whether the last transaction that ended was aborted, and the id has changed at or after `time`.
    pub fn may_have_aborted_since(&self, time: TimestampMs) -> bool {
        let outcome = match self.phase {
            Phase::Prepare(outcome) | Phase::Complete(outcome) => Some(outcome),
            Phase::Empty | Phase::Ongoing => self.last_end.map(|end| end.outcome),
        };
        outcome == Some(Outcome::Abort) && self.updated_at >= time
    }

    /// Returns how long an unfinished transaction has held readers back.
    pub fn age_ms(&self, now: TimestampMs) -> Option<u64> {
        self.phase.is_unfinished().then(|| now.0.saturating_sub(self.began_at.0).max(0).unsigned_abs())
    }
}

/// Lets a repeated request to end a transaction get the first one's answer (T4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct LastEnd {
    /// The producer whose transaction has ended.
    pub(crate) of: Producer,
    /// The producer of the next transaction.
    pub(crate) next: Producer,
    pub(crate) outcome: Outcome,
    /// Whether the timeout or an operator has aborted the transaction, rather than its producer.
    pub(crate) is_forced: bool,
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Outcome {
    /// All its records and offsets take effect.
    Commit,
    /// None of them does.
    Abort,
}

impl Outcome {
    /// Converts the flag by which all protocols and formats tell a commit from an abort.
    pub fn from_commit_flag(is_commit: bool) -> Self {
        if is_commit { Self::Commit } else { Self::Abort }
    }
}

/// The states of a transaction, with Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Phase {
    /// The producer has not begun one yet.
    Empty,
    /// It accepts records and offsets.
    Ongoing,
    /// Its outcome is decided, and a participant may lack the marker.
    Prepare(Outcome),
    /// All participants know its outcome.
    Complete(Outcome),
}

impl Phase {
    /// Returns whether the transaction may hold readers back.
    pub fn is_unfinished(self) -> bool {
        self == Self::Ongoing || self.is_ending()
    }

    /// Returns whether the outcome is decided, and a participant may lack its marker.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::Prepare(_))
    }

    /// An open transaction ends only through its markers, and the next one waits for them (T2).
    pub(crate) fn may_become(self, next: Self) -> bool {
        match self {
            Self::Ongoing => next.is_unfinished(),
            Self::Prepare(_) => matches!(next, Self::Complete(_)),
            Self::Empty | Self::Complete(_) => {
                matches!(next, Self::Empty | Self::Ongoing | Self::Complete(Outcome::Abort))
            }
        }
    }
}
