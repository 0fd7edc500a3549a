//! Ends the return of the partitions that this node leads, once no replica can lack a restored record.
//!
//! All nodes are asked, because a replica that has moved away may be assigned again before its data is removed.

use std::time::Duration;

use highwater_archive::{Call, ReturnCall, ReturnedPartition};
use highwater_partition::Partition;
use highwater_types::{RaftGroupId, RaftIndex};
use tokio::time::{Instant, sleep};

use super::{Backups, RETRY_PAUSE};

/// A node waits this long to reach the leader's entry, because the followers of a busy partition are always behind.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

impl Backups {
    pub(crate) async fn end_returns(&self, every: Duration) {
        loop {
            sleep(every).await;
            if !self.returning().is_empty() {
                self.end_complete_returns().await;
            }
        }
    }

    /// Returns those partitions of which this node has all records, or no replica.
    pub(crate) async fn confirm_return(&self, call: ReturnCall) -> Vec<ReturnedPartition> {
        let ReturnCall { mut partitions, metadata_version, wants_checkpoint } = call;
        let deadline = Instant::now() + CATCH_UP_WAIT;
        let is_confirmed = |asked: &ReturnedPartition| {
            self.metadata_version() >= metadata_version && self.lacks_nothing_of(asked)
        };
        while !partitions.iter().all(is_confirmed) && Instant::now() < deadline {
            sleep(RETRY_PAUSE).await;
        }
        partitions.retain(is_confirmed);
        // Only a checkpoint makes the downloads durable. Without one, a crash would undo what this node confirms.
        if wants_checkpoint && !self.checkpoints.take().await {
            partitions.clear();
        }
        partitions
    }

    async fn end_complete_returns(&self) {
        let mut led = self.archivers();
        led.retain(|archiver| archiver.partition().is_returning() && archiver.partition().has_all_records());
        let partitions = led.iter().map(|archiver| as_returned(archiver.partition())).collect();
        // Stale metadata might not list a node that has a replica.
        if led.is_empty() || self.cluster.refresh().await.is_err() {
            return;
        }
        // No node takes checkpoints while another one still downloads.
        let probe =
            ReturnCall { partitions, metadata_version: self.metadata_version(), wants_checkpoint: false };
        let complete = self.confirmed_by_all(probe).await;
        let durable = self.confirmed_by_all(ReturnCall { wants_checkpoint: true, ..complete }).await;
        led.retain(|archiver| durable.partitions.iter().any(|found| found.id == archiver.partition().id()));
        for archiver in led {
            let partition = archiver.partition().id();
            match archiver.end_return().await {
                Ok(()) => tracing::info!(%partition, "the restored records have returned to all replicas"),
                Err(error) => tracing::debug!(%partition, %error, "the return of restored records ends later"),
            }
        }
    }

    /// Removes the partitions from a call that any node does not confirm.
    async fn confirmed_by_all(&self, mut call: ReturnCall) -> ReturnCall {
        let nodes: Vec<_> = self.cluster.image().nodes().map(|node| node.id).collect();
        for node in nodes {
            if call.partitions.is_empty() {
                break;
            }
            let confirmed = self.call::<Vec<ReturnedPartition>>(node, Call::ConfirmReturn(call.clone())).await;
            // A node that does not answer confirms nothing, because it may have a replica that lacks records.
            call.partitions = confirmed.unwrap_or_default();
        }
        call
    }

    fn lacks_nothing_of(&self, asked: &ReturnedPartition) -> bool {
        let id = asked.id;
        if let Ok(partition) = self.replicas.partition(id) {
            return applied_index(&partition) >= asked.applied_index
                && partition.has_all_records()
                && partition.log().history().damaged().is_empty()
                && partition.status().quarantined.is_none();
        }
        let image = self.cluster.image();
        let is_elsewhere = image.partition(id).is_some_and(|placed| !placed.is_held_by(self.cluster.node()));
        is_elsewhere && self.replicas.host().store().group(RaftGroupId::Partition(id)).is_none()
    }
}

fn as_returned(partition: &Partition) -> ReturnedPartition {
    ReturnedPartition { id: partition.id(), applied_index: applied_index(partition) }
}

fn applied_index(partition: &Partition) -> RaftIndex {
    partition.log().applied_id().map_or(RaftIndex::ZERO, |applied| applied.index)
}
