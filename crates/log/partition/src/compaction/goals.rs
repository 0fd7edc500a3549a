//! What the leader has told all replicas to compact. This is the only replicated state of compaction.

use highwater_types::{Offset, TimestampMs};

/// Offsets below which each replica compacts its own log. They only grow, so a late command does no harm.
///
/// Applying a command clamps them to `drop_tombstones_below ≤ mark ≤ clean_below` and `erase_below ≤ clean_below`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionGoals {
    /// The records below this offset supersede older ones.
    pub clean_below: Offset,
    /// What the records below this offset supersede must also leave the journal.
    pub erase_below: Offset,
    /// Since `marked_at`, nobody reads a value that a tombstone below this offset has deleted (C5).
    pub mark: Offset,
    /// When the leader set the mark, by its own clock.
    pub marked_at: TimestampMs,
    /// A mark that is older than `delete.retention.ms` (C3).
    pub drop_tombstones_below: Offset,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct GoalsMessage {
    #[prost(int64, tag = "1")]
    clean_below: i64,
    #[prost(int64, tag = "2")]
    erase_below: i64,
    #[prost(int64, tag = "3")]
    mark: i64,
    #[prost(int64, tag = "4")]
    marked_at: i64,
    #[prost(int64, tag = "5")]
    drop_tombstones_below: i64,
}

impl CompactionGoals {
    /// Returns whether the partition has ever been compacted.
    pub fn exist(&self) -> bool {
        self.clean_below > Offset::ZERO
    }

    pub(crate) fn raise(&mut self, to: Self) {
        self.clean_below = self.clean_below.max(to.clean_below);
        self.erase_below = self.erase_below.max(to.erase_below).min(self.clean_below);
        let mark = to.mark.min(self.clean_below);
        if mark > self.mark || (mark == self.mark && to.marked_at > self.marked_at) {
            self.mark = mark;
            self.marked_at = to.marked_at;
        }
        self.drop_tombstones_below = self.drop_tombstones_below.max(to.drop_tombstones_below).min(self.mark);
    }
}

impl Default for CompactionGoals {
    fn default() -> Self {
        GoalsMessage::default().into()
    }
}

impl From<GoalsMessage> for CompactionGoals {
    fn from(message: GoalsMessage) -> Self {
        Self {
            clean_below: Offset(message.clean_below),
            erase_below: Offset(message.erase_below),
            mark: Offset(message.mark),
            marked_at: TimestampMs(message.marked_at),
            drop_tombstones_below: Offset(message.drop_tombstones_below),
        }
    }
}

impl From<CompactionGoals> for GoalsMessage {
    fn from(goals: CompactionGoals) -> Self {
        Self {
            clean_below: goals.clean_below.0,
            erase_below: goals.erase_below.0,
            mark: goals.mark.0,
            marked_at: goals.marked_at.0,
            drop_tombstones_below: goals.drop_tombstones_below.0,
        }
    }
}
