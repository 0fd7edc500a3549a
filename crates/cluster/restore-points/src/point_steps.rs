//! Carries out one step of a restore point for the partitions that this node leads. Only the last one uses the bucket.

use std::time::Duration;

use futures_util::future::join_all;
use highwater_archive::{PartitionEntry, Step, StepAnswer, StepCall};
use highwater_group_coordinator::AppliedGroups;
use highwater_node_runtime::error::BrokerError;
use highwater_partition::{Archiver, ArchiverOptions};
use highwater_storage::disk::blocking;
use highwater_types::PauseToken;

use super::Backups;

impl Backups {
    /// The answer leaves out the partitions for which this node cannot answer.
    pub(crate) async fn serve_step(&self, call: StepCall) -> Result<StepAnswer, BrokerError> {
        // With older metadata than the caller's, this node might not know the partitions that it is asked for.
        self.wait_for_metadata(call.metadata_version).await?;
        let wanted = call.partitions.into_iter();
        let done = match call.step {
            Step::Inventory => wanted.map(|entry| Some(self.archiver_of(&entry)?.inventory())).collect(),
            Step::StartOver => join_all(wanted.map(|entry| self.start_over(entry))).await,
            Step::Hold => wanted.map(|entry| self.hold(entry)).collect(),
            Step::Pause(time) => join_all(wanted.map(|entry| self.pause(entry, time))).await,
            Step::Groups => join_all(wanted.map(|entry| self.read_groups(entry))).await,
            Step::Cut => self.cut_here(wanted.collect()).await,
            Step::Resume => join_all(wanted.map(|entry| self.resume(entry))).await,
            Step::Capture(point) => {
                // During an upgrade, there is no common cut.
                let (uncut, mut cut): (Vec<_>, Vec<_>) = wanted.partition(|entry| entry.state.is_empty());
                cut.extend(self.cut_here(uncut).await.into_iter().flatten());
                return Ok(self.upload_tails(point, cut).await);
            }
        };
        Ok(StepAnswer { done: done.into_iter().flatten().collect(), ..StepAnswer::default() })
    }

    /// The leader of the metadata has decided that the point is wanted, whatever this node's settings say by now.
    pub(crate) fn archiver_of(&self, entry: &PartitionEntry) -> Option<Archiver> {
        let partition = self.replicas.partition(entry.id).ok()?;
        partition.archiver(ArchiverOptions { metadata_version: self.metadata_version(), is_backed_up: true })
    }

    async fn start_over(&self, entry: PartitionEntry) -> Option<PartitionEntry> {
        self.archiver_of(&entry)?.start_over().await.ok()?;
        Some(entry)
    }

    fn hold(&self, entry: PartitionEntry) -> Option<PartitionEntry> {
        let start = self.archiver_of(&entry)?.hold();
        Some(PartitionEntry { start, ..entry })
    }

    /// Draws the token here, so that a late copy of the call cannot renew a pause that a commit has broken.
    async fn pause(&self, entry: PartitionEntry, time: Duration) -> Option<PartitionEntry> {
        let shard = self.replicas.shard(entry.id).ok()?;
        let token = PauseToken::draw(&*self.random);
        shard
            .with_transactions(move |coordinator, now| coordinator.pause_commits(now, token, time))
            .await
            .ok()?;
        Some(entry.with_pause_token(token))
    }

    async fn resume(&self, entry: PartitionEntry) -> Option<PartitionEntry> {
        let has_held = self.transactions.resume_commits(entry.id, entry.pause_token()).await;
        Some(if has_held { entry } else { entry.without_pause_token() })
    }

    async fn read_groups(&self, entry: PartitionEntry) -> Option<PartitionEntry> {
        let shard = self.replicas.shard(entry.id).ok()?;
        let groups = shard.read(|groups| Ok(groups.clone())).await.ok()?;
        Some(PartitionEntry { state: AppliedGroups::snapshot_of(groups), ..entry })
    }

    async fn cut_here(&self, held: Vec<PartitionEntry>) -> Vec<Option<PartitionEntry>> {
        let led: Vec<_> = held.into_iter().map(|entry| (self.archiver_of(&entry), entry)).collect();
        let cut = move || led.into_iter().map(|(archiver, entry)| archiver?.cut(entry).ok()).collect();
        blocking(&**self.replicas.host().store().disk(), cut).await
    }
}
