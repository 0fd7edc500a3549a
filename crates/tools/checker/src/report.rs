//! Report of all violations in a test run: the count of each kind and a few examples.

use std::collections::BTreeMap;
use std::fmt;

/// Maximum number of examples per kind of violation. Further violations are only counted.
const EXAMPLES_MAX: usize = 10;

/// A kind of guarantee violation.
///
/// This crate detects all kinds except [`Violation::ReplicasDiffer`], [`Violation::NotErased`], [`Violation::NotHealed`]
/// and [`Violation::ErrorSurfaced`]. Those are detected by tests that inspect disks and measure recovery times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// An acknowledged record is missing from its offset.
    Lost,
    /// A record from an idempotent producer is stored at two offsets.
    Duplicated,
    /// A record is stored after a record that the same producer sent later.
    Reordered,
    /// Two different records were acknowledged or read at the same offset.
    OffsetConflict,
    /// A record contains bytes that no producer sent, or is stored in the wrong partition.
    Corrupted,
    /// A record was stored even though its producer was told that it had been rejected.
    RefusedButStored,
    /// A record that was read earlier is missing at the end of the run.
    Vanished,
    /// A consumer did not receive an existing record.
    Skipped,
    /// A consumer received the same record again, or an earlier one.
    ReaderWentBack,
    /// A reported high watermark is lower than a previous one, or does not cover all records known to be
    /// committed.
    HighWatermarkWentBack,
    /// A reported log start offset is below a previous one.
    LogStartWentBack,
    /// Two replicas have different batches at the same offset.
    ReplicasDiffer,
    /// A node, partition or client took too long to recover from a fault, or did not recover without help.
    NotHealed,
    /// A client returned an error instead of retrying the request.
    ErrorSurfaced,
    /// Two members of a consumer group owned the same partition at the same time.
    TwoOwners,
    /// A record was not processed by any member of the consumer group.
    Unprocessed,
    /// A committed offset is lower than a previously committed one.
    CommitWentBack,
    /// A message left its queue although no worker had finished it.
    MessageLost,
    /// A message was delivered again after the cluster had confirmed that it was finished.
    MessageReturned,
    /// A message was delivered while another worker still held it.
    TwoHolders,
    /// A returned message was delivered before its delay was over.
    TooEarly,
    /// Two deliveries of a message were both marked as the first one.
    NewTwice,
    /// The reported length of a queue was not the number of its messages.
    WrongLength,
    /// A reader of a compacted topic was left with the value of a deleted key, or could have been.
    KeyReturned,
    /// A file contains a value that the cluster has reported as erased.
    NotErased,
    /// A reader of committed records got one of an open or aborted transaction.
    UncommittedRead,
    /// Only some records of a transaction are committed.
    Torn,
    /// A write with a condition per key was stored although its key had changed, or was refused without a cause.
    WrongCondition,
}

impl Violation {
    /// All kinds of violations.
    pub const ALL: [Self; 28] = [
        Self::Lost,
        Self::Duplicated,
        Self::Reordered,
        Self::OffsetConflict,
        Self::Corrupted,
        Self::RefusedButStored,
        Self::Vanished,
        Self::Skipped,
        Self::ReaderWentBack,
        Self::HighWatermarkWentBack,
        Self::LogStartWentBack,
        Self::ReplicasDiffer,
        Self::NotHealed,
        Self::ErrorSurfaced,
        Self::TwoOwners,
        Self::Unprocessed,
        Self::CommitWentBack,
        Self::MessageLost,
        Self::MessageReturned,
        Self::TwoHolders,
        Self::TooEarly,
        Self::NewTwice,
        Self::WrongLength,
        Self::KeyReturned,
        Self::NotErased,
        Self::UncommittedRead,
        Self::Torn,
        Self::WrongCondition,
    ];

    /// Returns a short name for tables and log messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::KeyReturned => "deleted key returned",
            Self::NotErased => "not erased",
            Self::UncommittedRead => "uncommitted record read",
            Self::Torn => "torn transaction",
            Self::WrongCondition => "condition misjudged",
            Self::Duplicated => "duplicated",
            Self::Reordered => "out of order",
            Self::OffsetConflict => "two records at one offset",
            Self::Corrupted => "not as sent",
            Self::RefusedButStored => "refused but stored",
            Self::Vanished => "gone after it was read",
            Self::Skipped => "skipped by a reader",
            Self::ReaderWentBack => "reader went back",
            Self::HighWatermarkWentBack => "high watermark went back",
            Self::LogStartWentBack => "log start went back",
            Self::ReplicasDiffer => "replicas differ",
            Self::NotHealed => "not healed",
            Self::ErrorSurfaced => "error surfaced",
            Self::TwoOwners => "two owners",
            Self::Unprocessed => "unprocessed",
            Self::CommitWentBack => "commit went back",
            Self::MessageLost => "message lost",
            Self::MessageReturned => "finished message returned",
            Self::TwoHolders => "two holders",
            Self::TooEarly => "delivered too early",
            Self::NewTwice => "delivered as new twice",
            Self::WrongLength => "wrong length",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// All violations in a test run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    counts: BTreeMap<Violation, u64>,
    examples: Vec<(Violation, String)>,
}

impl Report {
    /// Adds a violation. `what` describes the violation and where it occurred.
    pub fn add(&mut self, violation: Violation, what: String) {
        *self.counts.entry(violation).or_default() += 1;
        let mut same_kind = self.examples.iter().filter(|(kind, _)| *kind == violation);
        if same_kind.clone().count() < EXAMPLES_MAX && !same_kind.any(|(_, known)| *known == what) {
            self.examples.push((violation, what));
        }
    }

    /// Returns the number of violations of this kind.
    pub fn count(&self, violation: Violation) -> u64 {
        self.counts.get(&violation).copied().unwrap_or_default()
    }

    /// Returns true if there are no violations.
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// Returns the stored examples with their kinds and descriptions, in the order in which they were found.
    pub fn examples(&self) -> impl Iterator<Item = (Violation, &str)> {
        self.examples.iter().map(|(kind, what)| (*kind, what.as_str()))
    }
}

impl fmt::Display for Report {
    /// Writes one line per kind of violation, followed by its examples. Writes nothing if there are no
    /// violations.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, count) in &self.counts {
            writeln!(f, "{kind} ({count}):")?;

            for (_, what) in self.examples.iter().filter(|(other, _)| other == kind) {
                writeln!(f, "  {what}")?;
            }
        }
        Ok(())
    }
}
