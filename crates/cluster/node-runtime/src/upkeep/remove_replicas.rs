//! Removes replicas that a reassignment has moved to other nodes.
//!
//! ```text
//! replica moved away, according to the local metadata
//!   ─▶ refresh the metadata ─▶ still moved away: stop the replica
//!   ─▶ refresh the metadata ─▶ still moved away: remove its data
//!                          └─▶ assigned to this node again, or refresh failed: restart it with its data
//! ```
//!
//! If the replica is assigned to this node again before its data is removed, it continues as the same Raft
//! member. If the data is already gone, a new replica joins as a new member.
//!
//! Before a replica's data is removed, the metadata must confirm the move once more, after the replica has stopped
//! acknowledging entries. The Raft group is therefore stopped before the second refresh, and stays stopped until the
//! data has been removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use highwater_types::{Gather as _, PartitionId, RaftGroupId, limits};

use super::erase_journal::JournalErasure;
use crate::cluster::Cluster;
use crate::replicas::LocalReplicas;

/// Removes replicas that have moved to other nodes.
pub(super) struct ReplicaRemoval {
    cluster: Arc<Cluster>,
    replicas: Arc<LocalReplicas>,
}

impl ReplicaRemoval {
    pub(super) fn new(cluster: Arc<Cluster>, replicas: Arc<LocalReplicas>) -> Self {
        Self { cluster, replicas }
    }

    /// Removes all replicas that have moved to other nodes.
    pub(super) async fn remove_moved_replicas(&self, erasure: &mut JournalErasure) {
        // The local metadata may be stale after a restart. Refresh it first. Otherwise, a replica that has been
        // assigned to this node again would be stopped by mistake.
        if self.moved_replicas().is_empty() || !self.refresh().await {
            return;
        }
        erasure.schedule().await;
        let moved = stream::iter(self.moved_replicas());
        let retired = moved.map(|id| async move { self.retire(id).await.then_some(id) });
        let retired: Vec<Option<PartitionId>> =
            retired.buffer_unordered(limits::PARTITION_STARTS_MAX).collect().await;
        let is_refreshed = self.refresh().await;
        stream::iter(retired.into_iter().flatten())
            .for_each_concurrent(limits::PARTITION_STARTS_MAX, |id| self.remove_or_reinstate(id, is_refreshed))
            .await;
    }

    /// Brings the local metadata up to date. Returns true on success.
    async fn refresh(&self) -> bool {
        let refreshed = self.cluster.refresh().await;
        if let Err(error) = &refreshed {
            tracing::warn!(%error, "replicas that moved away are kept: the cluster's metadata did not answer");
        }
        refreshed.is_ok()
    }

    async fn retire(&self, id: PartitionId) -> bool {
        let image = self.cluster.image();
        let Some(topic) = image.topic_on(self.cluster.node(), id.topic) else { return false };
        self.replicas.retire(id, &topic).await
    }

    /// Removes the data of a retired replica if the refreshed metadata confirms that the replica has moved to
    /// another node. Also completes a removal that was interrupted earlier. In all other cases, restarts the
    /// replica.
    async fn remove_or_reinstate(&self, id: PartitionId, is_refreshed: bool) {
        let image = self.cluster.image();
        let Some(topic) = image.topic_on(self.cluster.node(), id.topic) else { return };
        let has_moved = topic.partition(id.index).is_some_and(|placed| !placed.is_held_by(self.cluster.node()));
        // If an earlier removal was interrupted, the replica is incomplete and its removal must be finished.
        let is_complete = self.replicas.host().store().group(RaftGroupId::Partition(id)).is_some();
        if is_complete && !(is_refreshed && has_moved) {
            tracing::debug!(partition = %id, is_refreshed, "a replica that had moved away stays");
            return self.replicas.reinstate(id, &topic).await;
        }
        // After a crash, older metadata would let this node start again as a first member that has forgotten its votes (R16).
        if let Err(error) = self.cluster.metadata_group().log().sync().await {
            return tracing::warn!(partition = %id, %error, "a replica that moved away is kept: the journal has stopped");
        }
        match self.replicas.remove_retired(id).await {
            Ok(()) => tracing::info!(partition = %id, "removed a replica that moved to another node"),
            Err(error) => {
                return tracing::warn!(partition = %id, %error, "a replica that moved away could not be removed and will be tried again");
            }
        }
        // If the partition was assigned to this node again during the removal, start it now. It could not start
        // before its old data was gone.
        if let Some(topic) = self.cluster.image().topic_on(self.cluster.node(), id.topic) {
            self.replicas.start_topic(&topic).await;
        }
    }

    /// Returns the replicas that are already retired, and the replicas that have data on this node although the
    /// metadata assigns them to other nodes.
    fn moved_replicas(&self) -> BTreeSet<PartitionId> {
        let image = self.cluster.image();
        let groups = self.replicas.host().store().groups().into_iter();
        let stored = groups.filter_map(|group| match group {
            RaftGroupId::Partition(id) => Some(id),
            RaftGroupId::Metadata => None,
        });
        stored
            .filter(|id| image.partition(*id).is_some_and(|placed| !placed.is_held_by(self.cluster.node())))
            .chain(self.replicas.retired())
            .gather()
    }
}
