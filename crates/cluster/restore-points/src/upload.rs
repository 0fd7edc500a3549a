//! Lets the partitions that this node leads work with the bucket, one step each in turn.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_node_runtime::error::BrokerError;
use highwater_partition::{Archiver, PartitionError, StepOutcome};
use highwater_types::dynamic_settings::CLEANER_MEMORY;
use highwater_types::{ErrorCode, PartitionId};
use tokio::time::{Instant, sleep};

use super::{Backups, CONCURRENT_TRANSFERS, Work};

impl Backups {
    pub(crate) async fn upload(&self, every: Duration) {
        let mut stamp_due = Instant::now();
        loop {
            let mut due = self.archivers();
            due.retain(|archiver| archiver.is_due() || archiver.end_awaiting_stamp().is_some());
            if !due.is_empty() && self.check_claim().await.is_err() {
                // A node uploads only after it has seen the claim (B6). Closing a manifest needs no bucket.
                due.retain(Archiver::is_needless);
            } else if !due.iter().any(|archiver| archiver.partition().config().is_tiered()) {
                self.note(Work::Stamp, None);
            } else if stamp_due <= Instant::now() {
                // A stamp also precedes uploads, so that a running copy of the disks stops deleting. If it fails, the
                // uploads go on.
                let failure = self.stamp_uploads(&due).await.err();
                self.note(
                    Work::Stamp,
                    failure.map(|error| format!("tiered records stay on the nodes: {error}")),
                );
                stamp_due = Instant::now() + every;
            }
            due.retain(Archiver::is_due);
            let steps: Vec<_> = due.iter().map(Archiver::advance).collect();
            let concurrency = self.upload_concurrency(&due);
            let outcomes = stream::iter(steps).buffered(concurrency).collect().await;
            if self.note_round(Work::Upload, due, outcomes) == StepOutcome::Idle {
                sleep(every).await;
            }
        }
    }

    /// Follows the link only for large uploads. Small objects neither fill a slow link, nor show that it is fast.
    fn upload_concurrency(&self, due: &[Archiver]) -> usize {
        let Ok(archive) = self.archive() else { return CONCURRENT_TRANSFERS };
        let uplink = archive.uplink();
        let has_large_uploads = due.iter().any(|archiver| archiver.backlog_bytes() > uplink.object_bytes());
        if has_large_uploads { uplink.concurrency() } else { CONCURRENT_TRANSFERS }
    }

    /// Lets uploaded records leave the nodes. Without a newer stamp, an earlier copy of the disks would take their
    /// objects for failed uploads (B9).
    async fn stamp_uploads(&self, archivers: &[Archiver]) -> Result<(), BrokerError> {
        let ends: Vec<_> = archivers.iter().map(Archiver::end_awaiting_stamp).collect();
        if ends.iter().any(Option::is_some) {
            // With outdated metadata, another node's stamp from before the uploads could pass for the new one.
            self.cluster.refresh().await?;
        }
        self.stamp().await?;
        for (archiver, end) in archivers.iter().zip(ends) {
            if let Some(end) = end {
                archiver.note_stamp(end);
            }
        }
        Ok(())
    }

    pub(crate) async fn copy_borrowed(&self, every: Duration) {
        loop {
            let mut outcomes = Vec::new();
            let mut due = self.archivers();
            due.retain(|archiver| archiver.borrowed_bytes() > 0);
            if !due.is_empty() && self.check_claim().await.is_ok() {
                let steps: Vec<_> = due.iter().map(Archiver::copy_borrowed).collect();
                outcomes = stream::iter(steps).buffered(CONCURRENT_TRANSFERS).collect().await;
            }
            if self.note_round(Work::Copy, due, outcomes) == StepOutcome::Idle {
                sleep(every).await;
            }
        }
    }

    pub(crate) async fn check_recovered(&self, every: Duration) {
        loop {
            let mut outcomes = Vec::new();
            let mut due = self.archivers();
            due.retain(Archiver::needs_check);
            if !due.is_empty() && self.check_claim().await.is_ok() {
                let steps: Vec<_> = due.iter().map(Archiver::check_recovered).collect();
                outcomes = stream::iter(steps).buffered(CONCURRENT_TRANSFERS).collect().await;
            }
            if self.note_round(Work::Check, due, outcomes) == StepOutcome::Idle {
                sleep(every).await;
            }
        }
    }

    /// A pass of compaction may take hours, so this is a task of its own.
    pub(crate) async fn rewrite(&self, every: Duration) {
        loop {
            let mut outcomes = Vec::new();
            let mut open = self.archivers();
            open.retain(|archiver| {
                archiver.partition().manifest().is_some_and(|manifest| manifest.bounds.is_open)
            });
            if !open.is_empty() && self.check_claim().await.is_ok() {
                for archiver in &open {
                    outcomes.push(self.rewrite_once(archiver).await);
                }
            }
            if self.note_round(Work::Rewrite, open, outcomes) == StepOutcome::Idle {
                sleep(every).await;
            }
        }
    }

    async fn rewrite_once(&self, archiver: &Archiver) -> Result<StepOutcome, PartitionError> {
        let memory = self.cluster.settings().number_on(self.cluster.node(), &CLEANER_MEMORY);
        let memory = usize::try_from(memory).unwrap_or(usize::MAX);
        let mut hash_key = [0; 16];
        self.random.fill(&mut hash_key);
        let compaction = archiver.compact(memory, hash_key).await?;
        let merge = archiver.merge_small().await?;
        Ok(if compaction == StepOutcome::Idle { merge } else { compaction })
    }

    /// A round with only failures counts as idle, so that its task pauses before it tries again.
    fn note_round(
        &self,
        work: Work,
        archivers: Vec<Archiver>,
        outcomes: Vec<Result<StepOutcome, PartitionError>>,
    ) -> StepOutcome {
        let failed = archivers.iter().zip(&outcomes).find_map(|(archiver, outcome)| match outcome {
            Err(error) if !passes_by_itself(error) => {
                Some(self.describe_failure(archiver.partition().id(), error))
            }
            _ => None,
        });
        self.note(work, failed);
        if outcomes.contains(&Ok(StepOutcome::Advanced)) { StepOutcome::Advanced } else { StepOutcome::Idle }
    }

    pub(crate) fn describe_failure(&self, id: PartitionId, error: &PartitionError) -> String {
        let topic = self.cluster.topic_name(id.topic).unwrap_or_else(|| id.topic.to_string());
        format!("{topic}-{}: {error}", id.index)
    }
}

/// A change of the leader, for example, is no problem of the bucket.
fn passes_by_itself(error: &PartitionError) -> bool {
    matches!(
        error,
        PartitionError::Overtaken | PartitionError::Stopped | PartitionError::CompactionBehind { .. }
    ) || matches!(
        error.code(),
        ErrorCode::NotLeader
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::Timeout
    )
}
