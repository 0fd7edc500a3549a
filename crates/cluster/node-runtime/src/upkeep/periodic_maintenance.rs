//! Periodic maintenance of this node's partitions: enforces retention, forgets idle producers, frees segments,
//! and removes the data of deleted topics and moved replicas. A single task handles all partitions. Not to be
//! confused with a node's maintenance mode.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_controller::TopicRecord;
use highwater_partition::{ArchiverOptions, Partition, RetentionPass};
use highwater_types::dynamic_settings::{BACKUP_INTERVAL, DISK_NEARLY_FULL};
use highwater_types::{Clock, NodeId, Offset, PartitionId, RestorePointId, TimestampMs};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::Checkpoints;
use super::erase_journal::JournalErasure;
use super::move_log_starts::LogStartMoves;
use super::remove_deleted_topics::remove_deleted_topics;
use super::remove_replicas::ReplicaRemoval;
use crate::cluster::Cluster;
use crate::leaders::Leaders;
use crate::replicas::LocalReplicas;

/// Freeing a follower's disk takes a round of its leader and one or two of its own.
const URGENT_INTERVAL: Duration = Duration::from_secs(2);

/// Returns false while a partition may not know that its topic now keeps records for longer: after a start, until the node
/// has the newest metadata, and after each change, until the partition has it.
pub(super) fn has_current_settings(cluster: &Cluster, partition: &Partition) -> bool {
    let is_current = |topic: Arc<TopicRecord>| topic.config == *partition.config();
    cluster.is_registered()
        && cluster.image().topic_on(cluster.node(), partition.id().topic).is_some_and(is_current)
}

/// Maintains the partitions on this node.
pub(super) struct Maintenance {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    clock: Arc<dyn Clock>,
    checkpoints: Checkpoints,
    moves: LogStartMoves,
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
        leaders: Arc<Leaders>,
        replicas: Arc<LocalReplicas>,
        clock: Arc<dyn Clock>,
        checkpoints: Checkpoints,
    ) -> Self {
        let removal = ReplicaRemoval::new(Arc::clone(&cluster), Arc::clone(&replicas));
        let erasure = JournalErasure::new(Arc::clone(replicas.host().store().disk()), checkpoints.clone());
        let newest_point = cluster.image().backup().newest;
        Self {
            cluster,
            leaders,
            moves: LogStartMoves::default(),
            replicas,
            clock,
            checkpoints,
            removal,
            erasure,
            checkpointed: BTreeMap::new(),
            newest_point,
        }
    }

    /// Runs maintenance rounds at intervals of `every`, and more often while a disk waits for them.
    pub(super) async fn run(mut self, every: Duration) {
        let (mut ticks, mut full_disks) = (interval(every), self.leaders.watch_disks());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_open_starts = false;
        loop {
            let is_urgent = has_open_starts || !full_disks.borrow_and_update().is_empty();
            tokio::select! {
                _ = ticks.tick() => {}
                () = sleep(URGENT_INTERVAL), if is_urgent => {}
                _ = full_disks.changed(), if !is_urgent => {}
            }
            self.run_round().await;
            has_open_starts =
                self.replicas.partitions().iter().any(|one| one.log().announced_start().is_some());
        }
    }

    async fn run_round(&mut self) {
        let (image, full_disks) = (self.cluster.image(), self.leaders.full_disks());
        let can_await_uploads = self.can_await_uploads().await;
        let is_point_due = can_await_uploads && self.is_point_due();
        let is_backed_up = self.cluster.settings().is_backup_enabled();
        let options = ArchiverOptions { metadata_version: self.cluster.image().version(), is_backed_up };
        let may_wait_for_settings = full_disks.is_empty() && self.has_room().await;
        for partition in self.replicas.partitions() {
            let is_on =
                |node: &NodeId| image.partition(partition.id()).is_some_and(|record| record.is_held_by(*node));
            let awaits_uploads = can_await_uploads && !full_disks.iter().any(is_on);
            partition.set_queue(self.is_queue(partition.id()));
            let pass = match awaits_uploads {
                _ if may_wait_for_settings && !has_current_settings(&self.cluster, &partition) => None,
                true if is_point_due => None,
                true => self.check_retention(&partition, partition.uploaded_end(options)),
                false => self.check_retention(&partition, None),
            };
            let RetentionPass { due, marks, .. } = pass.unwrap_or_default();
            self.moves.commit(&partition, due);
            self.moves.date_records(&partition, marks);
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
        for (id, group) in self.replicas.groups().into_iter().filter(|(_, group)| group.needs_log_starts()) {
            self.moves.follow(id, group);
        }
        self.moves.settle().await;
        if self.replicas.host().store().is_checkpoint_affordable().await || !self.has_room().await {
            self.free_segments().await;
        }
        remove_deleted_topics(&self.cluster, &self.replicas, self.expiry_time(), &mut self.erasure).await;
        self.removal.remove_moved_replicas(&mut self.erasure).await;
        self.erasure.erase_if_due().await;
    }

    /// A stream has no unfinished messages, because retention is its only way to lose some.
    fn is_queue(&self, id: PartitionId) -> bool {
        self.cluster.image().hosts().queue_of_topic(id.topic).is_some_and(|queue| !queue.is_stream())
    }

    fn check_retention(&self, partition: &Partition, uploaded_end: Option<Offset>) -> Option<RetentionPass> {
        let pass = partition.check_retention(self.clock.trusted(), uploaded_end).inspect_err(|error| {
            tracing::warn!(partition = %partition.id(), %error, "retention failed and will be tried again");
        });
        pass.ok()
    }

    async fn free_segments(&mut self) {
        // Freeing segments takes two checkpoints. The first one persists the new log start, so that older
        // segments can be detached from the log. The second one no longer references the detached segments, so
        // that their files can be deleted.
        let log_starts = self.replicas.with_deleted_segments();
        let is_new = |(id, log_start)| self.checkpointed.get(id) != Some(log_start);
        let has_new = log_starts.iter().any(is_new);
        if !has_new && !log_starts.is_empty() {
            // A leader postpones a purge while it sends those entries, and never resumes it if it steps down.
            self.replicas.host().purge_logs().await;
        }
        let has_failed = has_new && !self.checkpoints.take().await;
        if !has_failed {
            self.checkpointed = log_starts;
        }
        if !has_failed && self.replicas.awaits_checkpoint() {
            self.checkpoints.take().await;
        }
    }

    /// Until the nodes agree on the time, nothing is old (R24).
    fn expiry_time(&self) -> TimestampMs {
        self.clock.trusted().unwrap_or(TimestampMs(0))
    }

    /// Retention waits for the bucket only while the disks have room. Otherwise, expired records would stop the producers.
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
}
