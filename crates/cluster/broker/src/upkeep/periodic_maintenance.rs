//! Periodic maintenance of this node's partitions: enforces retention, forgets idle producers, frees segments,
//! and removes the data of deleted topics and moved replicas. A single task handles all partitions. Not to be
//! confused with a node's maintenance mode.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_partition::{ArchiverOptions, Partition, PartitionError};
use highwater_types::dynamic_settings::{BACKUP_INTERVAL, DISK_NEARLY_FULL};
use highwater_types::{Clock, Offset, PartitionId, RestorePointId, TimestampMs, limits};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Checkpoints;
use super::erase_journal::JournalErasure;
use super::remove_deleted_topics::remove_deleted_topics;
use super::remove_replicas::ReplicaRemoval;
use crate::cluster::Cluster;
use crate::replicas::LocalReplicas;

/// Maintains the partitions on this node.
pub(super) struct Maintenance {
    cluster: Arc<Cluster>,
    replicas: Arc<LocalReplicas>,
    clock: Arc<dyn Clock>,
    checkpoints: Checkpoints,
    removal: ReplicaRemoval,
    erasure: JournalErasure,
    /// The log starts for which a checkpoint was taken. If a segment cannot be freed yet, this avoids another one in each
    /// round.
    checkpointed: BTreeMap<PartitionId, Offset>,
    /// As of the previous round.
    newest_point: Option<RestorePointId>,
}

impl Maintenance {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        replicas: Arc<LocalReplicas>,
        clock: Arc<dyn Clock>,
        checkpoints: Checkpoints,
    ) -> Self {
        let removal = ReplicaRemoval::new(Arc::clone(&cluster), Arc::clone(&replicas));
        let erasure = JournalErasure::new(Arc::clone(replicas.host().store().disk()), checkpoints.clone());
        let newest_point = cluster.image().backup().newest;
        Self {
            cluster,
            replicas,
            clock,
            checkpoints,
            removal,
            erasure,
            checkpointed: BTreeMap::new(),
            newest_point,
        }
    }

    /// Runs maintenance rounds at intervals of `every`.
    pub(super) async fn run(mut self, every: Duration) {
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.run_round().await;
        }
    }

    async fn run_round(&mut self) {
        let awaits_uploads = self.can_await_uploads().await;
        let awaits_point = awaits_uploads && self.is_point_due();
        let is_backed_up = self.cluster.settings().is_backup_enabled();
        let options = ArchiverOptions { metadata_version: self.cluster.image().version(), is_backed_up };
        for partition in self.replicas.partitions() {
            if !awaits_point && let Some(archiver) = partition.archiver(options) {
                self.enforce_retention(&partition, awaits_uploads.then(|| archiver.uploaded_end()).flatten())
                    .await;
            }
            partition.forget_idle_producers();
            if let Err(error) = partition.log().roll_for_purge() {
                tracing::warn!(partition = %partition.id(), %error, "a segment could not be sealed and will be tried again");
            }
            match (is_backed_up, awaits_uploads) {
                (false, _) => partition.end_hold(),
                (true, false) => partition.end_long_hold(),
                (true, true) => partition.end_abandoned_hold(),
            }
        }
        if self.replicas.host().store().is_checkpoint_affordable().await || !self.has_room().await {
            self.free_segments().await;
        }
        remove_deleted_topics(&self.cluster, &self.replicas, self.expiry_time(), &mut self.erasure).await;
        self.removal.remove_moved_replicas(&mut self.erasure).await;
        self.erasure.erase_if_due().await;
    }

    async fn free_segments(&mut self) {
        // Freeing segments takes two checkpoints. The first one persists the new log start, so that older
        // segments can be detached from the log. The second one no longer references the detached segments, so
        // that their files can be deleted.
        let log_starts = self.replicas.with_deleted_segments();
        let is_new = |(id, log_start)| self.checkpointed.get(id) != Some(log_start);
        let has_failed = log_starts.iter().any(is_new) && !self.checkpoints.take().await;
        if !has_failed {
            self.checkpointed = log_starts;
        }
        if !has_failed && self.replicas.awaits_checkpoint() {
            self.checkpoints.take().await;
        }
    }

    /// Until the nodes agree on the time, nothing is old (R24). Limits on size still apply.
    fn expiry_time(&self) -> TimestampMs {
        self.clock.trusted().unwrap_or(TimestampMs(0))
    }

    /// Retention waits for the bucket only while the disk has room. Otherwise, expired records would stop the producers.
    async fn can_await_uploads(&self) -> bool {
        self.replicas.archive().is_ok() && self.has_room().await
    }

    async fn has_room(&self) -> bool {
        let disk = self.replicas.disk_use().await;
        !disk.is_full && !disk.reaches(self.cluster.settings().number_of_cluster(DISK_NEARLY_FULL))
    }

    /// Records that expire during an outage of the bucket must get into the next restore point. Each new point allows one
    /// round, even if it took longer than the interval.
    fn is_point_due(&mut self) -> bool {
        let image = self.cluster.image();
        let (newest, settings) = (image.backup().newest, image.settings());
        let age = |point: RestorePointId| Duration::from_millis(point.at.0.abs_diff(self.clock.now().0));
        std::mem::replace(&mut self.newest_point, newest) == newest
            && settings.is_backup_enabled()
            && newest.is_some_and(|point| {
                point.is_restorable && age(point) >= settings.duration_of_cluster(BACKUP_INTERVAL)
            })
    }

    async fn enforce_retention(&self, partition: &Partition, uploaded_end: Option<Offset>) {
        let deadline = Instant::now() + Duration::from_millis(limits::ADMIN_TIMEOUT_MS);
        match partition.enforce_retention(self.expiry_time(), uploaded_end, deadline).await {
            Ok(pass) => {
                if let Some((log_start, reason)) = pass.moved {
                    tracing::info!(partition = %partition.id(), %log_start, ?reason, "retention moved the log start");
                    warn_of_cut_transaction(partition, log_start);
                }
            }
            Err(PartitionError::Stopped | PartitionError::NotLeader { .. }) => {}
            Err(error) => {
                tracing::warn!(partition = %partition.id(), %error, "retention failed and will be tried again");
            }
        }
    }
}

/// Retention does not wait for a transaction, because one stuck producer could then fill the disk.
fn warn_of_cut_transaction(partition: &Partition, log_start: Offset) {
    if let Some(open) = partition.open_transactions().into_iter().find(|open| open.first_offset < log_start) {
        tracing::warn!(partition = %partition.id(), producer = %open.producer, first_offset = %open.first_offset, %log_start, "retention deleted records that an open transaction still held back; raise the retention, or shorten the transactions");
    }
}
