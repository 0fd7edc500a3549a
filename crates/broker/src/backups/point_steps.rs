//! Carries out one step of a restore point for the partitions that this node leads.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_archive::PartitionEntry;
use highwater_group_coordinator::AppliedGroups;
use highwater_partition::PartitionError;
use tokio::time::Instant;

use super::calls::{Answer, Step, StepCall};
use super::{Backups, CONCURRENT_TRANSFERS};
use crate::error::BrokerError;

/// After this time, a call begins no further upload, and the metadata leader asks again.
const CALL_TIME: Duration = Duration::from_secs(10);

enum Outcome {
    Done(Box<PartitionEntry>),
    Busy,
    Failed(String),
}

impl Backups {
    pub(super) async fn serve_step(&self, call: StepCall) -> Result<Answer, BrokerError> {
        self.cluster.wait_for_version(call.metadata_version).await?;
        let (step, until, mut answer) = (call.step(), Instant::now() + CALL_TIME, Answer::default());
        if step == Step::Capture
            && let Err(error) = self.check_claim().await
        {
            return Ok(Answer { failure: Some(error.message), ..answer });
        }
        let steps = call.partitions.into_iter().map(|wanted| self.take_step(step, call.number, wanted, until));
        let mut outcomes = stream::iter(steps).buffer_unordered(CONCURRENT_TRANSFERS);
        while answer.failure.is_none()
            && let Some(outcome) = outcomes.next().await
        {
            match outcome {
                Some(Outcome::Done(entry)) => answer.partitions.push(*entry),
                Some(Outcome::Busy) => answer.is_busy = true,
                Some(Outcome::Failed(failure)) => answer.failure = Some(failure),
                None => {}
            }
        }
        Ok(answer)
    }

    /// Returns `None` if this node cannot answer for the partition.
    async fn take_step(
        &self,
        step: Step,
        number: u64,
        wanted: PartitionEntry,
        until: Instant,
    ) -> Option<Outcome> {
        let id = wanted.partition()?;
        if step == Step::Groups {
            let groups = self.replicas.shard(id).ok()?.read(|groups| Ok(groups.clone())).await.ok()?;
            return Some(Outcome::Done(Box::new(PartitionEntry {
                state: AppliedGroups::snapshot_of(groups),
                ..wanted
            })));
        }
        let archiver = self.replicas.partition(id).ok()?.archiver(self.cluster.version(), true)?;
        let taken = match step {
            Step::Inventory => Ok(Some(archiver.inventory())),
            Step::StartOver => archiver.start_over().await.map(|()| Some(wanted)),
            Step::Hold => Ok(Some(PartitionEntry { start: archiver.hold().0, ..wanted })),
            Step::Capture if Instant::now() < until => archiver.capture(number, wanted, until).await,
            Step::Capture | Step::Groups => Ok(None),
        };
        match taken {
            Ok(entry) => Some(entry.map(Box::new).map_or(Outcome::Busy, Outcome::Done)),
            Err(error @ (PartitionError::Archive(_) | PartitionError::Overtaken)) => {
                Some(Outcome::Failed(self.describe_failure(&archiver, &error)))
            }
            Err(error) => {
                tracing::debug!(partition = %id, %error, "the partition does not answer for a restore point");
                None
            }
        }
    }
}
