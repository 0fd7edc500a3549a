//! Periodic maintenance of this node's partitions: enforces retention, forgets idle producers, frees segments,
//! and removes the data of deleted topics and moved replicas. A single task handles all partitions. Not to be
//! confused with a node's maintenance mode.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_partition::{Partition, PartitionError};
use highwater_types::{Clock, Offset, PartitionId, limits};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Checkpoints;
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
    /// The log starts for which a checkpoint was taken. If a segment cannot be freed yet, this avoids another one in each
    /// round.
    checkpointed: BTreeMap<PartitionId, Offset>,
}

impl Maintenance {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        replicas: Arc<LocalReplicas>,
        clock: Arc<dyn Clock>,
        checkpoints: Checkpoints,
    ) -> Self {
        let removal = ReplicaRemoval::new(Arc::clone(&cluster), Arc::clone(&replicas));
        Self { cluster, replicas, clock, checkpoints, removal, checkpointed: BTreeMap::new() }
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
        for partition in self.replicas.partitions() {
            self.enforce_retention(&partition).await;
            partition.forget_idle_producers();
            partition.end_abandoned_hold();
        }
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
        remove_deleted_topics(&self.cluster, &self.replicas, self.clock.now()).await;
        self.removal.remove_moved_replicas().await;
    }

    async fn enforce_retention(&self, partition: &Partition) {
        let deadline = Instant::now() + Duration::from_millis(limits::ADMIN_TIMEOUT_MS);
        match partition.enforce_retention(self.clock.now(), deadline).await {
            Ok(pass) => {
                if let Some((log_start, reason)) = pass.moved {
                    tracing::info!(partition = %partition.id(), %log_start, ?reason, "retention moved the log start");
                }
            }
            Err(PartitionError::Stopped | PartitionError::NotLeader { .. }) => {}
            Err(error) => {
                tracing::warn!(partition = %partition.id(), %error, "retention failed and will be tried again");
            }
        }
    }
}
