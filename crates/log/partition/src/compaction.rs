//! The leader's part of compaction: it commits goals, which the cleaner of each node then reaches on its own.

mod goals;
mod tombstones;
mod when_to_compact;

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::RaftLog;
use highwater_storage::history::CleanerStatus;
use highwater_types::limits::ADMIN_TIMEOUT_MS;
use highwater_types::{NodeId, Offset, Term, TimestampMs};
use tokio::time::timeout;

use crate::replica::Replica;
use crate::{OffsetQuery, Partition, PartitionCommand, PartitionError};

pub use goals::CompactionGoals;
pub(crate) use goals::GoalsMessage;

/// The state of a partition's compaction, according to its leader.
#[derive(Debug, Clone)]
pub struct CompactionDescription {
    /// Size of the records that no pass has seen.
    pub dirty_bytes: u64,
    /// What a pass would free if it did as well as the last one.
    pub reclaimable_bytes: Option<u64>,
    /// Each member's status, or `None` if its node is not reachable.
    pub replicas: Vec<(NodeId, Option<CleanerStatus>)>,
}

impl<R: Replica> Partition<R> {
    /// Returns the goals that this replica has applied.
    pub fn compaction_goals(&self) -> CompactionGoals {
        *self.inner.applied.compaction.lock()
    }

    /// Returns the offset below which records cancel older ones, by compaction or as erasers. 0 if none ever did.
    pub fn highest_goal(&self) -> Offset {
        self.compaction_goals().clean_below.max(self.erasure_goal())
    }

    /// Returns whether the topic is compacted, once was, or has erased a key. Only a serving leader then serves reads (C5).
    pub fn is_compacted(&self) -> bool {
        self.config().cleanup_policy.compacts()
            || self.compaction_goals().exist()
            || self.erasure().has_erasers()
    }
}

impl Partition {
    /// Returns the log that this node's cleaner works on.
    pub fn log(&self) -> &Arc<RaftLog> {
        self.inner.replica.log()
    }

    /// Commits the goals that the topic's settings demand now, if this node leads. Returns whether there are new ones.
    /// `silence` tells for how long a node has not answered. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the goals were not committed.
    pub async fn schedule_compaction(
        &self,
        silence: impl Fn(NodeId) -> Duration,
    ) -> Result<bool, PartitionError> {
        let Some(now) = self.inner.clock.trusted() else { return Ok(false) };
        let config = self.config();
        let before = self.compaction_goals();
        let Ok(status) = self.inner.serving_status() else { return Ok(false) };
        if !config.cleanup_policy.compacts() {
            return Ok(false);
        }
        let mut goals = before;
        let log_start = self.log_start();
        let clean_below = self.log().history().cleanliness().clean_below;
        if clean_below >= goals.clean_below
            && let Some(end) =
                when_to_compact::next_goal(&self.files(), clean_below.max(log_start), &config, now)
        {
            goals.clean_below = end.min(self.goal_limit(status.term)).max(goals.clean_below);
        }
        goals.drop_tombstones_below = tombstones::droppable_below(&goals, &config, now);
        if let Some(mark) = self.next_mark(&goals, clean_below, &config, silence).await {
            goals.mark = mark;
            goals.marked_at = self.inner.clock.latest();
        }
        self.raise_goals(before, goals).await
    }

    /// Lets all replicas compact and erase now. Returns the offset below which they will: the last stable offset, or the
    /// first record within `min.compaction.lag.ms`. If the future is dropped, they may still do so.
    ///
    /// # Errors
    /// Returns an error if the topic is not compacted, or if this node does not serve the partition.
    pub async fn compact_now(&self) -> Result<Offset, PartitionError> {
        let config = self.config();
        if !config.cleanup_policy.compacts() {
            return Err(PartitionError::NotCompacted);
        }
        self.inner.serving_status()?;
        let mut end = self.last_stable_offset().offset();
        if config.min_compaction_lag_ms > 0 {
            let since = self.inner.clock.now().0.saturating_sub(config.min_compaction_lag_ms);
            let first_recent = self.find_offset(OffsetQuery::AtTime(TimestampMs(since))).await?;
            end = first_recent.map_or(end, |(offset, _)| offset.min(end));
        }
        let before = self.compaction_goals();
        self.raise_goals(before, CompactionGoals { clean_below: end, erase_below: end, ..before }).await?;
        Ok(end)
    }

    /// Asks all members how far they have come. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if this node does not serve the partition.
    pub async fn describe_compaction(&self) -> Result<CompactionDescription, PartitionError> {
        self.inner.serving_status()?;
        let log = self.log();
        let dirty_bytes = self.dirty_bytes_below(Offset(i64::MAX));
        let share = log.history().freed_share().or((dirty_bytes == 0).then_some(0.0));
        let reclaimable_bytes =
            share.map(|share| ((dirty_bytes as f64 * f64::from(share)) as u64).min(log.size_bytes()));
        let mut replicas = self.cleaner_statuses().await;
        // Readers still get the superseded records that are cold. With tiering, any object can become cold at any time.
        let tiered = self.manifest().filter(|manifest| manifest.bounds.is_open && self.config().is_tiered());
        if let Some(cold) =
            tiered.or_else(|| self.manifest_with(self.log_start())).map(|manifest| manifest.bounds)
        {
            for status in replicas.iter_mut().filter_map(|(_, status)| status.as_mut()) {
                status.clean_below = status.clean_below.min(cold.clean_below);
                status.erased_below = status.erased_below.min(cold.clean_below);
                status.keys_removed_below = status.keys_removed_below.min(cold.keys_removed_below);
                status.keys_erased_below = status.keys_erased_below.min(cold.keys_removed_below);
            }
        }
        Ok(CompactionDescription { dirty_bytes, reclaimable_bytes, replicas })
    }

    /// Estimates the size of the records below `end` that no pass on this node has seen.
    fn dirty_bytes_below(&self, end: Offset) -> u64 {
        self.log().bytes_in(self.log().history().cleanliness().clean_below.max(self.log_start())..end)
    }

    /// Estimates the size of the records that this node has yet to reach its goals for.
    pub fn cleaner_backlog_bytes(&self) -> u64 {
        let unerased = self.log().history().keys_removed_below().max(self.log_start())..self.erasure_goal();
        self.dirty_bytes_below(self.compaction_goals().clean_below) + self.log().bytes_in(unerased)
    }

    /// No goal passes an open transaction, or the end of a restore point that is being uploaded (B8).
    pub(crate) fn goal_limit(&self, term: Term) -> Offset {
        let stable_end = self.last_stable_offset().offset();
        self.inner.applied.archive.cut(term).map_or(stable_end, |cut| cut.stable_end.min(stable_end))
    }

    pub(crate) async fn commit_goals(&self, command: PartitionCommand) -> Result<(), PartitionError> {
        let committed = timeout(Duration::from_millis(ADMIN_TIMEOUT_MS), self.inner.propose(command)).await;
        committed.map_err(|_| PartitionError::DeadlinePassed)?.map(drop)
    }

    async fn cleaner_statuses(&self) -> Vec<(NodeId, Option<CleanerStatus>)> {
        let status = self.status();
        let mut statuses = Vec::new();
        for &node in status.all_voters().union(&status.learners) {
            statuses.push((node, self.inner.replica.cleaner_status(node).await));
        }
        statuses
    }

    /// Commits the goals unless they are the same as before. Returns whether it did.
    async fn raise_goals(
        &self,
        before: CompactionGoals,
        goals: CompactionGoals,
    ) -> Result<bool, PartitionError> {
        if goals == before {
            return Ok(false);
        }
        self.commit_goals(PartitionCommand::Compact(goals)).await?;
        Ok(true)
    }
}
