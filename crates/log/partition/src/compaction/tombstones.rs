//! Decides when the replicas may drop tombstones.
//!
//! ```text
//! all replicas have compacted past a tombstone ─▶ mark ── delete.retention.ms ──▶ drop_tombstones_below
//! ```
//!
//! From the mark on, no reader gets a value that the tombstone has deleted (C5). A reader that got such a value before
//! then has `delete.retention.ms` to reach the tombstone.

use std::time::Duration;

use highwater_types::{NodeId, Offset, TimestampMs, TopicConfig, mutant};

use super::CompactionGoals;
use crate::Partition;

/// How long a node that does not answer holds back the mark, at most. A replica behind the mark serves no old records
/// until it has compacted them, which a mere restart should not cause.
const ABSENCE_MAX: Duration = Duration::from_secs(15 * 60);

/// Returns the offset below which the tombstones have been readable for long enough.
pub(super) fn droppable_below(goals: &CompactionGoals, config: &TopicConfig, now: TimestampMs) -> Offset {
    let mark_age_ms = now.0.saturating_sub(goals.marked_at.0);
    if mark_age_ms >= config.delete_retention_ms { goals.mark } else { goals.drop_tombstones_below }
}

impl Partition {
    /// Returns a new mark if all replicas have passed a tombstone above the current one. This replica has compacted up
    /// to `clean_below`. `silence` tells for how long a node has not answered. Cancel-safe.
    pub(super) async fn next_mark(
        &self,
        goals: &CompactionGoals,
        clean_below: Offset,
        config: &TopicConfig,
        silence: impl Fn(NodeId) -> Duration,
    ) -> Option<Offset> {
        let archived = self.manifest().unwrap_or_default();
        let has_tombstones_below = |end: Offset| {
            let offsets = goals.mark..end;
            archived.has_tombstones(&offsets) || self.log().history().has_tombstones(offsets)
        };
        // There is one mark at a time, so a tombstone may wait for the previous mark first.
        let is_mark_pending = goals.drop_tombstones_below != goals.mark;
        if is_mark_pending || !has_tombstones_below(clean_below) {
            return None;
        }
        let patience = ABSENCE_MAX.min(Duration::from_millis(config.delete_retention_ms.unsigned_abs()));
        let statuses = self.cleaner_statuses().await;
        let reached = statuses.into_iter().filter_map(|(node, status)| match status {
            _ if mutant!(MarkIgnored) => Some(clean_below),
            Some(status) => Some(status.clean_below),
            None => (silence(node) < patience).then_some(Offset::ZERO),
        });
        let mark = reached.chain(self.inner.applied.archive.clean_below()).min()?;
        has_tombstones_below(mark).then_some(mark)
    }
}
