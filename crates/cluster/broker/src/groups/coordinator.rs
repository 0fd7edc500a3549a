//! Locates the coordinator of a consumer group, which is the leader of the group's shard. The shards are the
//! partitions of an internal topic.

use std::future::pending;
use std::time::Duration;

use highwater_consensus::RaftGroup;
use highwater_consumer_groups::{GroupName, GroupsError};
use highwater_controller::MetadataImage;
use highwater_group_coordinator::{CoordinatorError, Shard};
use highwater_node_runtime::cluster::leader_hint;
use highwater_node_runtime::coordinator_error::explain;
use highwater_node_runtime::error::{BrokerError, LeaderHint};
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{ErrorCode, NodeId, PartitionId};
use tokio::time::timeout;

use super::ConsumerGroups;
use super::shard_of_group::{shard_of, shards_of};
use crate::topics::CreateTopic;

/// Maximum time that a group request waits for a coordinator to be elected.
const ELECTION_WAIT: Duration = Duration::from_secs(1);

impl ConsumerGroups {
    /// Returns the node that coordinates a group, or `None` if that is this node. Also returns `None` if no
    /// coordinator is known after one second. If the caller then sends its request to this node, the request
    /// fails with the reason. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if this node does not know the shards and cannot refresh its metadata.
    pub async fn coordinator_elsewhere(&self, group: &GroupName) -> Result<Option<LeaderHint>, BrokerError> {
        self.refresh_until_shards_known().await?;
        let image = self.cluster.image();
        let Some(shard) = shard_of(&image, group).filter(|_| image.nodes().len() > 1) else { return Ok(None) };
        let elsewhere = self.leader_of_shard(&image, shard);
        let Some(replica) = self.replicas.group(shard).filter(|_| elsewhere.is_none()) else {
            return Ok(elsewhere);
        };
        let mut status = replica.watch();
        let known = status.wait_for(|status| status.leader.is_some() || status.quarantined.is_some());
        // Ignore a timeout, because the next line returns `None` if the leader is still unknown.
        let _ = timeout(ELECTION_WAIT, known).await;
        Ok(self.leader_of_shard(&image, shard))
    }

    /// Returns the node that coordinates a group. [`ConsumerGroups::ensure_shards`] must be called first.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns `LEADER_NOT_AVAILABLE` if no coordinator is known after one second.
    pub async fn coordinator(&self, group: &GroupName) -> Result<NodeId, BrokerError> {
        if let Some(elsewhere) = self.coordinator_elsewhere(group).await? {
            return Ok(elsewhere.node);
        }
        let shard = shard_of(&self.cluster.image(), group);
        let replica =
            shard.and_then(|shard| self.replicas.group(shard)).ok_or_else(|| no_coordinator(group))?;
        let mut status = replica.watch();
        let leads = timeout(ELECTION_WAIT, status.wait_for(|status| status.is_leader)).await;
        leads.is_ok_and(|leads| leads.is_ok()).then(|| self.cluster.node()).ok_or_else(|| no_coordinator(group))
    }

    /// Returns whether a group can get a new coordinator, as far as this node can tell.
    pub fn can_elect(&self, group: &GroupName) -> bool {
        shard_of(&self.cluster.image(), group).is_some_and(|shard| self.cluster.reaches_majority_of(shard))
    }

    /// Like [`ConsumerGroups::can_elect`], for all groups. False until the first group is created.
    pub fn can_elect_all(&self) -> bool {
        let image = self.cluster.image();
        shards_of(&image).next().is_some()
            && shards_of(&image).all(|shard| self.cluster.reaches_majority_of(shard))
    }

    /// Waits until a node other than `before` coordinates a group. Cancel-safe.
    pub async fn coordinator_changed(&self, group: &GroupName, before: NodeId) {
        let Some(shard) = shard_of(&self.cluster.image(), group) else { return pending().await };
        self.leaders.until_led_by_other(&self.replicas, shard, before).await;
    }

    /// Returns the other nodes that coordinate groups, without duplicates. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`ConsumerGroups::coordinator_elsewhere`].
    pub async fn coordinators_elsewhere(&self) -> Result<Vec<LeaderHint>, BrokerError> {
        self.refresh_until_shards_known().await?;
        let image = self.cluster.image();
        let mut leaders: Vec<LeaderHint> =
            shards_of(&image).filter_map(|id| self.leader_of_shard(&image, id)).collect();
        leaders.sort_by_key(|leader| leader.node);
        leaders.dedup();
        Ok(leaders)
    }

    /// Returns the number of shards without a known leader. Groups in these shards are unavailable.
    pub fn leaderless_shards(&self) -> usize {
        let image = self.cluster.image();
        let is_led = |id: &PartitionId| {
            self.replicas.group(*id).is_some_and(|group| group.status().is_leader)
                || self.leader_of_shard(&image, *id).is_some()
        };
        shards_of(&image).filter(|id| !is_led(id)).count()
    }

    /// Returns the leader of a shard if it is known and is another node.
    fn leader_of_shard(&self, image: &MetadataImage, id: PartitionId) -> Option<LeaderHint> {
        leader_hint(image, self.leaders.elsewhere(&self.replicas, id)?)
    }

    /// Returns the shard that stores a group's offsets.
    ///
    /// # Errors
    /// Returns `LEADER_NOT_AVAILABLE` if this node does not know the shards yet.
    pub fn shard_id(&self, group: &GroupName) -> Result<PartitionId, BrokerError> {
        shard_of(&self.cluster.image(), group).ok_or_else(|| no_coordinator(group))
    }

    /// Creates the consumer group shards if the cluster has none yet. Must be called before any request that
    /// can create a group. Can safely be called again after cancellation.
    ///
    /// # Errors
    /// Returns an error if the shards could not be created. The error is `UNSUPPORTED` if some node runs a
    /// version without consumer groups.
    pub async fn ensure_shards(&self) -> Result<(), BrokerError> {
        if self.cluster.image().topic_by_name(GROUPS_TOPIC).is_some() {
            return Ok(());
        }
        self.create_shards().await
    }

    /// Refreshes the local metadata if it contains no shards. Without the refresh, a node with stale metadata
    /// would report that a group has no offsets. The group's consumers would then start reading at the wrong
    /// position.
    async fn refresh_until_shards_known(&self) -> Result<(), BrokerError> {
        if self.cluster.image().topic_by_name(GROUPS_TOPIC).is_some() {
            return Ok(());
        }
        self.cluster.refresh().await
    }

    /// Returns the running shard of a group, or `None` if the cluster has no shards yet.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if this node has no replica of the shard.
    pub(super) async fn shard(&self, group: &GroupName) -> Result<Option<Shard<RaftGroup>>, BrokerError> {
        self.refresh_until_shards_known().await?;
        let id = shard_of(&self.cluster.image(), group);
        id.map(|id| self.local_shard(group, id)).transpose()
    }

    fn local_shard(&self, group: &GroupName, id: PartitionId) -> Result<Shard<RaftGroup>, BrokerError> {
        let image = self.cluster.image();
        let is_here = image.partition(id).is_some_and(|placed| placed.is_held_by(self.cluster.node()));
        if is_here {
            return self.replicas.shard(id);
        }
        let Some(leader) = self.leader_of_shard(&image, id) else { return Err(no_coordinator(group)) };
        let message = format!("node {} coordinates group '{group}'", leader.node);
        let mut error = BrokerError::new(ErrorCode::NotLeader, message);
        error.leader = Some(leader);
        Err(error)
    }

    /// Creates the internal topic whose partitions are the shards, unless another node already did.
    async fn create_shards(&self) -> Result<(), BrokerError> {
        let _creating = self.creating_shards.lock().await;
        let image = self.cluster.image();
        if image.topic_by_name(GROUPS_TOPIC).is_some() {
            return Ok(());
        }
        let request = CreateTopic {
            name: GROUPS_TOPIC.to_owned(),
            partitions: Some(self.shard_count),
            replication_factor: None,
            placement: None,
            configs: highwater_types::ConfigOverrides::new(),
            validate_only: false,
            wait_max: None,
        };
        match self.topics.create_internal(request).await {
            Ok(created) => {
                tracing::info!(
                    shards = created.partitions,
                    replication_factor = created.replication_factor,
                    "created the shards of the cluster's consumer groups"
                );
                Ok(())
            }
            // Another node created the shards first. Wait until the local metadata contains them.
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {
                self.cluster.wait_for_version(error.metadata_version).await
            }
            Err(error) => Err(error),
        }
    }

    /// Converts a coordinator error to an error for the client.
    pub(super) fn explain(&self, error: CoordinatorError) -> BrokerError {
        explain(&self.cluster, error)
    }
}

/// Converts a rejection by the state machine to an error for the client.
pub(super) fn refused(refusal: &GroupsError) -> BrokerError {
    BrokerError::new(refusal.code(), refusal.to_string())
}

/// Creates the error for a group without a known coordinator.
pub(super) fn no_coordinator(group: &GroupName) -> BrokerError {
    let message = format!("nobody coordinates group '{group}' now, try again");
    BrokerError::new(ErrorCode::LeaderNotAvailable, message)
}
