//! Manages the partition replicas on this node: starts and stops their Raft groups, and tracks corrupt data.
//!
//! This module never reads the cluster metadata itself. [`crate::upkeep`] decides which replicas belong on this
//! node.
//!
//! Its submodules and `upkeep` keep these rules:
//! - Only a first member initializes a Raft group, and only while the metadata lists the first members (R16).
//! - Data is removed only if a committed tombstone's grace period has passed, or if a committed reassignment
//!   has moved the replica to another node (R10), or if a quarantined replica is rebuilt from the others. If a
//!   partition is merely missing from the metadata, its data is kept.
//! - A task claims a replica before it starts or retires it, so the two never happen concurrently (`slot`).

mod continue_from_survivor;
mod damage;
mod disk_use;
mod end_quarantine;
mod log_options;
mod replica_state;
mod retire;
mod running;
mod seed;
mod slot;
mod start;
mod start_failure;
mod warn_of_power_loss;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use highwater_archive::{Archive, ArchiveError};
use highwater_consensus::{ConsensusError, RaftGroup, RaftHost, Scope};
use highwater_consumer_groups::GroupsConfig;
use highwater_controller::TopicRecord;
use highwater_group_coordinator::{Shard, Topics};
use highwater_partition::{Partition, Traffic, TrafficCounts};
use highwater_transactions::Markers;
use highwater_types::{
    Clock, ErrorCode, Gather as _, Histogram, NodeId, Offset, PartitionId, PartitionIndex, RaftGroupId, Term,
    TopicConfig, TopicId, limits,
};
use parking_lot::RwLock;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::error::BrokerError;
pub(crate) use damage::damaged_segments;
pub use damage::{DamageMetrics, DamagedPartition};
pub use end_quarantine::OldData;
use log_options::partition_log_options;
use running::Running;
use slot::Slot;

/// A durable decision, with the shard and the term of the coordinator that waits for its markers.
pub struct Decided {
    pub(crate) shard: PartitionId,
    pub(crate) term: Term,
    pub(crate) markers: Markers,
}

/// All replicas on this node.
pub struct LocalReplicas {
    /// How long a ready task has waited for one of the workers on which the replicas run.
    pub worker_delay_us: Histogram,
    node: NodeId,
    host: Arc<RaftHost>,
    clock: Arc<dyn Clock>,
    shard_parts: GroupShardParts,
    archive: Option<Arc<Archive>>,
    /// Sorted, so that every simulation run processes topics and partitions in the same order.
    topics: RwLock<BTreeMap<TopicId, LocalTopic>>,
    damage: Arc<damage::Damage>,
}

/// Dependencies of the consumer group shards, which are the partitions of an internal topic.
pub struct GroupShardParts {
    /// The topics that groups can read.
    pub topics: Arc<dyn Topics>,
    /// Limits and timeouts of groups.
    pub config: GroupsConfig,
    /// Receives the transactions whose markers are to be sent.
    pub decided: mpsc::UnboundedSender<Decided>,
    /// Cancelled when the node stops.
    pub stopping: CancellationToken,
}

/// Replicas of one topic on this node.
struct LocalTopic {
    config: watch::Sender<Arc<TopicConfig>>,
    traffic: Arc<Traffic>,
    partitions: BTreeMap<PartitionIndex, Slot>,
}

/// State shared by all partitions of a topic on this node.
#[derive(Clone)]
struct SharedByTopic {
    config: watch::Receiver<Arc<TopicConfig>>,
    traffic: Arc<Traffic>,
}

impl LocalReplicas {
    /// Creates the set of replicas, and starts none.
    pub fn new(
        node: NodeId,
        host: Arc<RaftHost>,
        clock: Arc<dyn Clock>,
        shard_parts: GroupShardParts,
        archive: Option<Arc<Archive>>,
    ) -> Self {
        Self {
            worker_delay_us: Histogram::new(2000),
            node,
            host,
            clock,
            shard_parts,
            archive,
            topics: RwLock::default(),
            damage: Arc::default(),
        }
    }

    /// Returns a running partition.
    ///
    /// # Errors
    /// If the partition is not running on this node, returns an error that contains the reason.
    pub fn partition(&self, id: PartitionId) -> Result<Partition, BrokerError> {
        self.partition_unless_healing(id, || false)
    }

    /// Like [`LocalReplicas::partition`], but refuses a quarantined replica that `can_heal`, with an error that clients
    /// retry. Its log ends too early, and another replica may soon take their records.
    pub fn partition_unless_healing(
        &self,
        id: PartitionId,
        can_heal: impl FnOnce() -> bool,
    ) -> Result<Partition, BrokerError> {
        match self.running(id)? {
            Running::Records(_, group) if group.is_quarantined() && can_heal() => {
                let reason = self.damage_of(id).map(|damage| damage.reason).unwrap_or_default();
                let message = format!("the replica on this node is out of service, try again: {reason}");
                Err(BrokerError::new(ErrorCode::LeaderNotAvailable, message))
            }
            Running::Records(partition, _) => Ok(partition),
            Running::Groups(..) => {
                let message = "the topic is the cluster's own and holds no records: see the calls about groups";
                Err(BrokerError::invalid_request(message))
            }
        }
    }

    /// Returns a running consumer group shard.
    ///
    /// # Errors
    /// If the shard is not running on this node, returns an error that contains the reason.
    pub fn shard(&self, id: PartitionId) -> Result<Shard<RaftGroup>, BrokerError> {
        match self.running(id)? {
            Running::Groups(running, _) => Ok(running.shard),
            Running::Records(..) => {
                let message = format!("{id} is no shard of consumer groups");
                Err(BrokerError::new(ErrorCode::Internal, message))
            }
        }
    }

    fn running(&self, id: PartitionId) -> Result<Running, BrokerError> {
        let topics = self.topics.read();
        let slot = topics.get(&id.topic).and_then(|topic| topic.partitions.get(&id.index));
        if let Some(Slot::Running(running)) = slot {
            return Ok(running.clone());
        }
        Err(match slot.and_then(Slot::failure) {
            Some(failure) => {
                let again = if failure.is_temporary() { "; it is tried again every few seconds" } else { "" };
                let reason = &failure.reason;
                let message = format!("the partition could not be started on this node: {reason}{again}");
                BrokerError::new(failure.code, message)
            }
            None => {
                let message = "the partition is being started on this node, try again";
                BrokerError::new(ErrorCode::LeaderNotAvailable, message)
            }
        })
    }

    /// Returns all running partitions, except consumer group shards.
    pub fn partitions(&self) -> Vec<Partition> {
        let found = self.find(|slot| match slot {
            Slot::Running(Running::Records(partition, _)) => Some(partition.clone()),
            Slot::Running(Running::Groups(..)) | Slot::Starting(_) | Slot::Failed(_) | Slot::Retired => None,
        });
        found.into_iter().map(|(_, partition)| partition).collect()
    }

    /// Wakes the long polls of each partition that might no longer receive new records on this node.
    pub(crate) fn wake_waiters_unless_leading(&self, scope: &Scope) {
        self.for_each_slot(scope, |_, slot| {
            if let Slot::Running(Running::Records(partition, _)) = slot {
                partition.wake_waiters_unless_leading();
            }
        });
    }

    /// Returns all running consumer group shards.
    pub fn shards(&self) -> Vec<(PartitionId, Shard<RaftGroup>)> {
        self.find(|slot| match slot {
            Slot::Running(Running::Groups(running, _)) => Some(running.shard.clone()),
            Slot::Running(Running::Records(..)) | Slot::Starting(_) | Slot::Failed(_) | Slot::Retired => None,
        })
    }

    /// Returns the topics with replicas that failed to start due to a temporary error. These replicas should be
    /// started again.
    pub(crate) fn topics_to_retry(&self) -> Vec<TopicId> {
        let topics = self.topics.read();
        let has_retry = |local: &LocalTopic| local.partitions.values().any(Slot::is_to_retry);
        topics.iter().filter(|(_, local)| has_retry(local)).map(|(id, _)| *id).collect()
    }

    /// Applies changed topic settings to all partitions of the topic.
    pub(crate) fn reconfigure(&self, topic: &TopicRecord) {
        let topics = self.topics.read();
        let Some(local) = topics.get(&topic.id) else { return };
        local.config.send_replace(Arc::new(topic.config.clone()));
        let log_of = |slot: &Slot| match slot {
            Slot::Running(Running::Records(_, group)) => Some(Arc::clone(group.log())),
            _ => None,
        };
        let logs: Vec<_> = local.partitions.values().filter_map(log_of).collect();
        // A log may be waiting for the disk, and every request needs this lock.
        drop(topics);
        logs.iter().for_each(|log| log.set_options(partition_log_options(&topic.config)));
    }

    /// Stops all replicas of a topic but keeps their data.
    pub(crate) async fn stop_topic(&self, topic: TopicId) {
        let local = self.topics.write().remove(&topic);
        let Some(local) = local else { return };
        let stops = local.partitions.into_iter().map(|(index, slot)| async move {
            self.host.stop_group(RaftGroupId::Partition(PartitionId { topic, index })).await;
            if let Slot::Running(running) = slot {
                // Wake waiting readers, so that they look up the partition again and find that it was stopped.
                running.wake_waiters();
            }
        });
        stream::iter(stops).buffer_unordered(limits::PARTITION_STARTS_MAX).collect::<()>().await;
    }

    /// Removes the data of a deleted topic. Call this only after the topic's tombstone has been committed and
    /// its grace period has ended.
    ///
    /// # Errors
    /// Returns an error if some data could not be removed. The call can safely be repeated.
    pub(crate) async fn remove_data(&self, topic: TopicId, partition_count: u32) -> Result<(), ConsensusError> {
        self.stop_topic(topic).await;
        let removals = (0..partition_count)
            .map(PartitionIndex)
            .map(|index| self.host.remove_group(RaftGroupId::Partition(PartitionId { topic, index })));
        stream::iter(removals)
            .buffer_unordered(limits::PARTITION_STARTS_MAX)
            .fold(Ok(()), async |all, one| all.and(one))
            .await
    }

    /// Returns the traffic of each topic and the total size of its segments on this node, in bytes. Excludes
    /// the internal topic that stores consumer groups.
    pub fn traffic(&self) -> Vec<(TopicId, TrafficCounts, u64)> {
        let size = |slot: &Slot| Some(slot.group()?.log().size_bytes());
        let topics = self.topics.read();
        let with_records = topics.iter().filter(|(_, local)| !local.partitions.values().any(Slot::is_shard));
        let counted = with_records
            .map(|(id, local)| (*id, local.traffic.counts(), local.partitions.values().filter_map(size).sum()));
        counted.collect()
    }

    /// Returns the Raft groups of all running replicas.
    pub fn groups(&self) -> Vec<(PartitionId, RaftGroup)> {
        self.find(|slot| slot.group().cloned())
    }

    /// Calls `visit` with the Raft group of each running replica. For frequent checks, this is much cheaper than
    /// [`LocalReplicas::groups`]. `visit` runs under the lock, so it must not call methods of `self`.
    pub(crate) fn for_each_group(&self, scope: &Scope, mut visit: impl FnMut(PartitionId, &RaftGroup)) {
        self.for_each_slot(scope, |id, slot| {
            if let Some(group) = slot.group() {
                visit(id, group);
            }
        });
    }

    /// Returns the topic of each replica that is starting. Its Raft group may change before it can be visited.
    pub(crate) fn starting(&self, scope: &Scope) -> Vec<TopicId> {
        let mut topics = Vec::new();
        self.for_each_slot(scope, |id, slot| {
            topics.extend(matches!(slot, Slot::Starting(_)).then_some(id.topic))
        });
        topics
    }

    /// Returns the Raft group of a replica if the replica is running.
    pub fn group(&self, id: PartitionId) -> Option<RaftGroup> {
        let topics = self.topics.read();
        topics.get(&id.topic)?.partitions.get(&id.index)?.group().cloned()
    }

    /// Returns the reason why a replica is quarantined, if it is.
    fn quarantine_reason(&self, id: PartitionId) -> Option<String> {
        let topics = self.topics.read();
        topics.get(&id.topic)?.partitions.get(&id.index)?.quarantine_reason()
    }

    /// Returns all quarantined replicas with the reason for each.
    fn quarantined(&self) -> Vec<(PartitionId, String)> {
        self.find(Slot::quarantine_reason)
    }

    /// Returns the replicas whose last start attempt failed with a temporary error, each with that error.
    pub fn failed(&self) -> Vec<(PartitionId, String)> {
        self.find(|slot| {
            slot.failure().filter(|failure| failure.is_temporary()).map(|failure| failure.reason.clone())
        })
    }

    /// Applies `found` to each slot and collects the `Some` results, sorted by partition.
    fn find<T>(&self, found: impl Fn(&Slot) -> Option<T>) -> Vec<(PartitionId, T)> {
        let mut all = Vec::new();
        self.for_each_slot(&Scope::All, |id, slot| all.extend(found(slot).map(|found| (id, found))));
        all
    }

    fn for_each_slot(&self, scope: &Scope, mut visit: impl FnMut(PartitionId, &Slot)) {
        let topics = self.topics.read();
        let visit_topic = |(topic, local): (&TopicId, &LocalTopic)| {
            local
                .partitions
                .iter()
                .for_each(|(index, slot)| visit(PartitionId { topic: *topic, index: *index }, slot));
        };
        match scope {
            Scope::All => topics.iter().for_each(visit_topic),
            Scope::Topics(ids) => ids.iter().filter_map(|id| topics.get_key_value(id)).for_each(visit_topic),
        }
    }

    /// Returns the node's bucket, or the error that it has none.
    pub fn archive(&self) -> Result<&Arc<Archive>, ArchiveError> {
        self.archive.as_ref().ok_or(ArchiveError::NoBucket)
    }

    /// Returns this node's id.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the host, which contains this node's Raft groups and store.
    pub fn host(&self) -> &Arc<RaftHost> {
        &self.host
    }

    /// Returns the first needed offset of each replica that still has a segment with only deleted or compacted records.
    pub(crate) fn with_deleted_segments(&self) -> BTreeMap<PartitionId, Offset> {
        let found = self
            .groups()
            .into_iter()
            .filter_map(|(id, group)| Some((id, group.log().unneeded_segments_below()?)));
        found.gather()
    }

    /// Returns true if removed segments still occupy disk space that the next checkpoint can free.
    pub(crate) fn awaits_checkpoint(&self) -> bool {
        let topics = self.topics.read();
        let mut groups = topics.values().flat_map(|topic| topic.partitions.values()).filter_map(Slot::group);
        groups.any(|group| group.log().awaits_checkpoint())
    }

    /// Stops all Raft groups on this node, including the metadata group, and takes a final checkpoint.
    ///
    /// # Errors
    /// Returns an error if the final checkpoint fails. No data is lost, because the next start replays the
    /// journal.
    pub async fn shutdown(&self) -> Result<(), ConsensusError> {
        self.topics.write().clear();
        self.host.shutdown().await
    }
}
