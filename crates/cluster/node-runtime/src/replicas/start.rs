//! Starts the replicas that the metadata assigns to this node.
//!
//! A task starts only the replicas that it has claimed under the lock of all topics.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_consensus::{ConsensusError, InitialState, Member, RaftGroup};
use highwater_controller::{PartitionPhase, PartitionRecord, TopicRecord};
use highwater_group_coordinator::{AppliedGroups, Shard, ShardParts};
use highwater_partition::{Partition, PartitionApplier};
use highwater_storage::{Applier, RaftLogOptions};
use highwater_types::topic_name::{GROUPS_TOPIC, STRAGGLERS_TOPIC};
use highwater_types::{
    Gather as _, Incarnation, NodeId, PartitionId, PartitionIndex, RaftGroupId, TopicId, limits, mutant,
};
use tokio::sync::watch;
use tokio::time::timeout;

use super::log_options::{partition_log_options, shard_log_options};
use super::running::{Running, RunningShard};
use super::slot::Slot;
use super::start_failure::StartFailure;
use super::{LocalReplicas, LocalTopic, SharedByTopic};

/// Maximum time to wait for a leader after starting a replica.
const SETTLE_DEADLINE: Duration = Duration::from_secs(10);

impl LocalReplicas {
    /// Starts all replicas of a topic that are assigned to this node, unless they are already running or being
    /// started. Retries a replica that has failed to start only if the failure was temporary.
    pub(crate) async fn start_topic(&self, topic: &TopicRecord) {
        let shared = self.shared_by(topic);
        let starts = self.claim(topic).into_iter().map(|(index, partition, is_retry)| {
            let shared = shared.clone();
            async move {
                let id = PartitionId { topic: topic.id, index };
                let slot = self.start_partition(id, topic, &partition, shared).await;
                slot.log_start(id, topic, is_retry);
                self.end_claim(id, slot).await;
            }
        });
        stream::iter(starts).buffer_unordered(limits::PARTITION_STARTS_MAX).collect::<()>().await;
    }

    /// Claims the replicas of a topic that need to be started, so that no other task starts them. The `bool`
    /// is true if an earlier start failed.
    fn claim(&self, topic: &TopicRecord) -> Vec<(PartitionIndex, PartitionRecord, bool)> {
        let mut topics = self.topics.write();
        let Some(local) = topics.get_mut(&topic.id) else { return Vec::new() };
        let mut claimed = Vec::new();
        for (index, partition) in (0u32..).map(PartitionIndex).zip(&topic.partitions) {
            let slot = local.partitions.get(&index);
            if !partition.is_held_by(self.node) || slot.is_some_and(|slot| !slot.is_to_retry()) {
                continue;
            }
            let failure = slot.and_then(Slot::failure).cloned();
            claimed.push((index, partition.clone(), failure.is_some()));
            local.partitions.insert(index, Slot::Starting(failure));
        }
        claimed
    }

    /// Sets the next state of a claimed replica and releases the claim. If the topic has been stopped since the
    /// claim, stops the replica instead.
    pub(super) async fn end_claim(&self, id: PartitionId, slot: Slot) {
        let is_wanted = {
            let mut topics = self.topics.write();
            let claimed = topics.get_mut(&id.topic).and_then(|local| local.partitions.get_mut(&id.index));
            claimed.map(|claimed| *claimed = slot).is_some()
        };
        if !is_wanted {
            self.host.stop_group(RaftGroupId::Partition(id)).await;
        }
    }

    /// Returns the state shared by all partitions of a topic, creating the topic's entry if necessary.
    pub(super) fn shared_by(&self, topic: &TopicRecord) -> SharedByTopic {
        let mut topics = self.topics.write();
        let local = topics.entry(topic.id).or_insert_with(|| LocalTopic {
            config: watch::Sender::new(Arc::new(topic.config.clone())),
            traffic: Arc::default(),
            partitions: BTreeMap::new(),
        });
        SharedByTopic { config: local.config.subscribe(), traffic: Arc::clone(&local.traffic) }
    }

    pub(super) async fn start_partition(
        &self,
        id: PartitionId,
        topic: &TopicRecord,
        placed: &PartitionRecord,
        shared: SharedByTopic,
    ) -> Slot {
        // A replica that has joined as a new member, or has heard of a leader, must not get a seed with an older vote.
        let log = self.host.store().group(RaftGroupId::Partition(id));
        let has_joined =
            log.is_some_and(|log| log.incarnation().is_some() || log.vote().is_some_and(|vote| vote.committed));
        let mut origin = if has_joined { InitialState::Existing } else { origin(self.host.member(), placed) };
        if let InitialState::New(voters) = &origin
            && let Err(failure) = Box::pin(self.seed(id, topic, voters)).await
        {
            if placed.phase == PartitionPhase::Creating || !self.has_failed_before(id) {
                return Slot::Failed(failure);
            }
            // The restore point may have expired, but the other replicas have its state.
            origin = InitialState::Existing;
        }
        let started = if topic.name.as_str() == GROUPS_TOPIC {
            self.start_shard(id, placed, origin).await
        } else {
            self.start_records(id, topic, placed, origin, shared).await
        };
        started.map_or_else(|error| Slot::Failed(StartFailure::new(&error)), Slot::Running)
    }

    fn has_failed_before(&self, id: PartitionId) -> bool {
        let topics = self.topics.read();
        matches!(
            topics.get(&id.topic).and_then(|local| local.partitions.get(&id.index)),
            Some(Slot::Starting(Some(_)))
        )
    }

    async fn start_records(
        &self,
        id: PartitionId,
        topic: &TopicRecord,
        placed: &PartitionRecord,
        origin: InitialState,
        shared: SharedByTopic,
    ) -> Result<Running, ConsensusError> {
        let SharedByTopic { config, traffic } = shared;
        let (applier, applied) = PartitionApplier::new();
        let is_deleted = async {
            match topic.name.is_internal() {
                true => pending().await,
                false => self.is_deleted(id.topic).await,
            }
        };
        let options = partition_log_options(&topic.config);
        let group = self.start_group(id, placed, origin, options, Box::new(applier), is_deleted).await?;
        if topic.name.as_str() == STRAGGLERS_TOPIC {
            group.let_batches_use_reserve();
        }
        let partition = Partition::new(id, group.clone(), applied, config, Arc::clone(&self.clock), traffic);
        if topic.config.is_keyed {
            partition.use_keys(topic.partition_count());
        }
        self.archive.iter().for_each(|archive| partition.use_archive(Arc::clone(archive)));
        Ok(Running::Records(partition, group))
    }

    /// Starts a consumer group shard. The log contains only control entries, and the shard's state is stored
    /// in checkpoints.
    async fn start_shard(
        &self,
        id: PartitionId,
        placed: &PartitionRecord,
        origin: InitialState,
    ) -> Result<Running, ConsensusError> {
        let applied = AppliedGroups::default();
        let options = shard_log_options();
        let group = self.start_group(id, placed, origin, options, applied.applier(), pending()).await?;
        let stopping = self.shard_parts.stopping.child_token();
        let decided = self.shard_parts.decided.clone();
        let shard = Shard::start(ShardParts {
            replica: Arc::new(group.clone()),
            applied,
            topics: Arc::clone(&self.shard_parts.topics),
            clock: Arc::clone(&self.clock),
            config: self.shard_parts.config.clone(),
            markers: Arc::new(move |term, markers| {
                drop(decided.send(super::Decided { shard: id, term, markers }))
            }),
            stopping: stopping.clone(),
        });
        Ok(Running::Groups(RunningShard { shard, _stops: Arc::new(stopping.drop_guard()) }, group))
    }

    async fn start_group(
        &self,
        id: PartitionId,
        placed: &PartitionRecord,
        origin: InitialState,
        options: RaftLogOptions,
        applier: Box<dyn Applier>,
        is_deleted: impl Future<Output = ()>,
    ) -> Result<RaftGroup, ConsensusError> {
        let is_new = matches!(origin, InitialState::New(_)) && placed.phase == PartitionPhase::Creating;
        let group = self.host.start_group(RaftGroupId::Partition(id), options, origin, applier).await?;
        if let Some(preferred) = placed.replicas.first() {
            group.set_first_candidate(*preferred);
        }
        tokio::select! {
            () = wait_until_settled(id, &group, is_new) => {}
            // Stop waiting if the topic has been deleted. After a restart, the local metadata may still contain
            // a topic that was deleted while the node was down. Its other replicas are gone, so no leader would
            // ever be elected, and the wait would delay the partitions that are started next.
            () = is_deleted => {}
        }
        Ok(group)
    }

    /// Waits until the metadata no longer contains the topic. Must not be called for internal topics.
    async fn is_deleted(&self, topic: TopicId) {
        let topics = &self.shard_parts.topics;
        let mut changes = topics.changes();
        // Never fails, because the sender lives as long as `self`.
        let _ = changes.wait_for(|_| topics.catalog().by_id(topic).is_none()).await;
    }
}

/// Decides whether a replica initializes its Raft group. Each replica of a new partition initializes the group
/// with the members recorded at the partition's creation. A replica that starts late does so too. As a new member, it
/// would have no vote until a leader has added it, and the loss of one other disk would cost the majority for good.
///
/// A node whose disk has been wiped since then has a new incarnation, which is not among these members. It must
/// not initialize the group, because it might have voted before the wipe.
fn origin(own: Member, placed: &PartitionRecord) -> InitialState {
    let member =
        |(node, incarnation): &(NodeId, Incarnation)| Member { node: *node, incarnation: *incarnation };
    let initial: BTreeSet<Member> =
        placed.initial.iter().flat_map(|initial| initial.iter()).map(member).gather();
    match initial.contains(&own) {
        true => InitialState::New(initial),
        false if mutant!(InitializeTwice) => InitialState::New([own].into()),
        false => InitialState::Existing,
    }
}

/// Waits until a started Raft group has a serving leader, is quarantined, or cannot apply a committed entry yet
/// (for example, because the disk is full). Gives up after [`SETTLE_DEADLINE`].
///
/// Waits only in two cases. If this replica is the group's only voter, the partition is unavailable until this
/// replica leads it. If the group is new, waiting spreads out the elections of partitions that were created
/// together. Too many concurrent elections would all fail under load.
///
/// Returns immediately for any other group. Its other members may be down for a long time, which would delay
/// the partitions that are started next.
async fn wait_until_settled(id: PartitionId, group: &RaftGroup, is_new: bool) {
    if !is_new && !group.is_sole_voter() {
        return;
    }
    let mut status = group.watch();
    let settled = status.wait_for(|status| {
        let follows = status.leader.is_some() && !status.is_leader;
        follows || status.is_serving || status.quarantined.is_some()
    });
    let settled = async {
        tokio::select! {
            settled = settled => settled.is_ok(),
            () = group.wait_for_full_disk() => false,
        }
    };
    if !timeout(SETTLE_DEADLINE, settled).await.unwrap_or(false) {
        tracing::warn!(partition = %id, "the partition has no leader yet");
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use highwater_consensus::{HostParts, NoPeers, RaftHost};
    use highwater_consumer_groups::GroupsConfig;
    use highwater_controller::MetadataState;
    use highwater_group_coordinator::{Catalog, CoordinatorError, Topics};
    use highwater_storage::disk::SimDisk;
    use highwater_storage::journal::JournalOptions;
    use highwater_storage::{Store, StoreOptions};
    use highwater_types::{
        ConfigOverrides, ProcessEpoch, SystemClock, SystemRandom, TimestampMs, TopicConfig, TopicName,
    };
    use tokio::time::Instant;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::cluster::Metadata;
    use crate::cluster::topic_catalog::topic_catalog;
    use crate::fixtures;
    use crate::replicas::GroupShardParts;

    /// A topic catalog that reads from local metadata, without a metadata Raft group.
    struct FixedTopics(Metadata);

    #[async_trait]
    impl Topics for FixedTopics {
        fn catalog(&self) -> Catalog {
            topic_catalog(self.0.image())
        }

        fn changes(&self) -> watch::Receiver<u64> {
            self.0.watch_topics()
        }

        async fn refresh(&self) -> Result<(), CoordinatorError> {
            Ok(())
        }
    }

    /// Creates the `LocalReplicas` of a node that has the given metadata.
    fn replicas(metadata: Metadata) -> LocalReplicas {
        let options = StoreOptions {
            journal: JournalOptions::default(),
            mapped_segments_max: 1,
            unreadable: Vec::new(),
            power_lost: false,
            on_failure: Arc::new(|_| ()),
        };
        let store = Store::open(Arc::new(SimDisk::new(1).for_process()), &options, &SystemRandom);
        let host = RaftHost::new(HostParts {
            member: Member { node: NodeId(3), incarnation: Incarnation(1) },
            epoch: ProcessEpoch(1),
            store: store.expect("an empty disk"),
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            transport: Arc::new(NoPeers),
        });
        let shard_parts = GroupShardParts {
            topics: Arc::new(FixedTopics(metadata)),
            config: GroupsConfig::default(),
            decided: tokio::sync::mpsc::unbounded_channel().0,
            stopping: CancellationToken::new(),
        };
        LocalReplicas::new(NodeId(3), host, Arc::new(SystemClock), shard_parts, None)
    }

    /// Returns metadata that contains the topic `orders`.
    fn with_topic() -> Metadata {
        let metadata = Metadata::new();
        metadata.applier().restore(&fixtures::metadata().snapshot()).expect("its own snapshot");
        metadata
    }

    /// Returns the topic `orders`, replicated on three nodes. It has one more partition than can be started
    /// concurrently.
    fn topic(phase: PartitionPhase, initial: Option<Arc<[(NodeId, Incarnation)]>>) -> TopicRecord {
        let replicas = Arc::from([NodeId(1), NodeId(2), NodeId(3)]);
        let placed = PartitionRecord { replicas, phase, initial, reassignment: None, is_pinned: false };
        TopicRecord {
            restored_from: None,
            earlier_partition_counts: Vec::new(),
            awaits_nodes: false,
            id: fixtures::id(0).topic,
            name: TopicName::new("orders").expect("a name"),
            overrides: ConfigOverrides::new(),
            config: TopicConfig::default(),
            partitions: vec![placed; limits::PARTITION_STARTS_MAX + 1],
            created_at: TimestampMs(0),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_topic_deleted_while_the_node_was_down_stops_delaying_the_start_once_the_metadata_shows_it() {
        let initial = [1, 2, 3].map(|node| (NodeId(node), Incarnation(1)));
        let topic = topic(PartitionPhase::Creating, Some(Arc::from(initial)));
        let metadata = with_topic();
        let replicas = replicas(metadata.clone());
        let began = Instant::now();
        let deleted = async {
            tokio::time::sleep(SETTLE_DEADLINE / 2).await;
            metadata.applier().restore(&MetadataState::default().snapshot()).expect("its own snapshot");
        };
        tokio::join!(replicas.start_topic(&topic), deleted);
        let waited = began.elapsed();
        assert!((SETTLE_DEADLINE / 2..SETTLE_DEADLINE).contains(&waited), "it waited for {waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn replicas_without_data_do_not_delay_the_replicas_started_after_them() {
        let topic = topic(PartitionPhase::Ready, None);
        let replicas = replicas(with_topic());
        let began = Instant::now();
        replicas.start_topic(&topic).await;
        assert_eq!(replicas.partitions().len(), limits::PARTITION_STARTS_MAX + 1);
        // The paused clock advances only while all tasks are idle, so the elapsed time is the time spent
        // waiting.
        assert!(began.elapsed() < SETTLE_DEADLINE, "it waited for {:?}", began.elapsed());
    }
}
