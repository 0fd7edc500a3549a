//! Lists and describes share groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use highwater_consumer_groups::share::{QueueLength, QueueState};
use highwater_consumer_groups::{Coordinator, GroupName, GroupsError, TopicPartitions};
use highwater_node_runtime::error::BrokerError;
use highwater_routing::{HostName, Queue};
use highwater_types::{Gather as _, Offset, PartitionId, PartitionIndex, TopicId, TopicName};

use super::ConsumerGroups;
use super::coordinator::refused;

/// A share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescription {
    /// Name of the group.
    pub name: GroupName,
    /// Number of consumers. A client counts as several consumers if it reads several partitions.
    pub consumers: usize,
    /// The group's progress in each partition that it has started to read.
    pub progress: Vec<ShareProgress>,
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareProgress {
    /// The partition.
    pub partition: PartitionId,
    /// Offset of the first unfinished record.
    pub floor: Offset,
    /// Number of finished records above the floor.
    pub finished: u64,
}

/// Metrics of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueMetrics {
    /// Virtual host of the queue.
    pub host: HostName,
    /// Name of the queue.
    pub queue: Arc<str>,
    /// Topic with its messages.
    pub topic: TopicId,
    /// Number of messages and consumers.
    pub length: QueueLength,
    /// Number of the held messages whose dead letters wait for a route or for room.
    pub stranded: u64,
}

impl ConsumerGroups {
    /// Returns the metrics of the queues that this node coordinates, ordered by name, without querying other
    /// nodes. Omits exclusive queues: they live as long as a connection, and most of their names are used only
    /// once.
    pub async fn queue_metrics(&self) -> Vec<QueueMetrics> {
        let image = self.cluster.image();
        let shared = image
            .hosts()
            .queues()
            .filter(|queue| queue.properties.exclusive_to.is_none() && !queue.is_stream());
        let queues = shared.filter_map(|queue| {
            let group = GroupName::new(image.topic(queue.topic)?.name.as_str()).ok()?;
            // The topic of a queue has only one partition.
            let partition = PartitionId { topic: queue.topic, index: PartitionIndex(0) };
            // If this node has no replica, the coordinator knows the end of the log from the queue's upkeep.
            let replica = self.replicas.partition(partition);
            let log_end = replica.map_or(Offset::ZERO, |replica| replica.log_ends().readable_records_end());
            Some((group, (Arc::clone(queue), partition, log_end)))
        });
        let queues: Arc<BTreeMap<_, _>> = Arc::new(queues.gather());
        let (mut measured, _) = self
            .read_led_shards(move |coordinator| {
                let groups = coordinator.state().share_groups().map(|(group, _)| group);
                let measure = |group: &GroupName| {
                    let (queue, partition, log_end) = queues.get(group)?;
                    let length = coordinator.queue_length(group, *partition, *log_end)?;
                    let ledger = coordinator.state().share_group(group)?.ledger(*partition)?;
                    Some(QueueMetrics {
                        host: queue.host.clone(),
                        queue: Arc::clone(&queue.name),
                        topic: partition.topic,
                        length,
                        stranded: ledger.stranded().len() as u64,
                    })
                };
                groups.filter_map(measure).collect()
            })
            .await;
        measured.sort_by(|a, b| a.queue.cmp(&b.queue));
        measured
    }

    /// Returns the states of those queues that this node coordinates, by topic. Reads each shard once.
    pub async fn queue_states(&self, queues: &[Arc<Queue>]) -> Vec<(TopicId, QueueState)> {
        let (image, led) = (self.cluster.image(), self.coordinated_shards());
        let mut by_shard: BTreeMap<PartitionId, Vec<(GroupName, PartitionId)>> = BTreeMap::new();
        for queue in queues.iter().filter(|queue| !queue.is_stream()) {
            if let Some(topic) = image.topic(queue.topic)
                && let Ok(group) = GroupName::new(topic.name.as_str())
                && let Some(shard) = self.shard_of(&group).filter(|shard| led.contains(shard))
            {
                by_shard.entry(shard).or_default().push((group, queue.partition()));
            }
        }
        let mut reads = Vec::new();
        for (id, shard) in self.replicas.shards() {
            let Some(queues) = by_shard.remove(&id) else { continue };
            let read = move |coordinator: &Coordinator| {
                let state = |(group, log): (GroupName, PartitionId)| {
                    Some((log.topic, coordinator.queue_state(&group, log)?))
                };
                Ok(queues.into_iter().filter_map(state).collect::<Vec<_>>())
            };
            reads.push(async move { shard.read_coordinator(read).await.unwrap_or_default() });
        }
        join_all(reads).await.into_iter().flatten().collect()
    }

    /// Lists the share groups that this node coordinates, sorted by name. Also returns the number of shards on
    /// this node that cannot be read at the moment, because they have lost their quorum.
    pub async fn list_share(&self) -> (Vec<ShareGroupDescription>, usize) {
        let (mut listed, unreadable) = self
            .read_led_shards(|coordinator| {
                let names = coordinator.state().share_groups().map(|(name, _)| name);
                names.filter_map(|name| describe(coordinator, name)).collect()
            })
            .await;
        listed.sort_by(|a: &ShareGroupDescription, b| a.name.cmp(&b.name));
        (listed, unreadable)
    }

    /// Describes a share group. The description reflects every change that was acknowledged before this call.
    ///
    /// # Errors
    /// Returns `UNKNOWN_GROUP` if the group does not exist. If another node coordinates the group, returns
    /// `NOT_LEADER` with a hint to that node.
    pub async fn describe_share(&self, name: GroupName) -> Result<ShareGroupDescription, BrokerError> {
        let unknown = GroupsError::UnknownGroup { group: name.clone() };
        let Some(shard) = self.shard(&name).await? else { return Err(refused(&unknown)) };
        let look = move |coordinator: &Coordinator| describe(coordinator, &name).ok_or(unknown);
        shard.read_coordinator(look).await.map_err(|error| self.explain(error))
    }

    /// Returns the id and the number of partitions of each topic. Skips topics that do not exist.
    pub fn find_topics<'a>(&self, names: impl Iterator<Item = &'a TopicName>) -> Vec<TopicPartitions> {
        let image = self.cluster.image();
        let found = names.filter(|name| !name.is_internal()).filter_map(|name| {
            let topic = image.topic_by_name(name.as_str())?;
            Some(TopicPartitions { topic: topic.id, count: topic.partition_count() })
        });
        found.collect()
    }
}

fn describe(coordinator: &Coordinator, name: &GroupName) -> Option<ShareGroupDescription> {
    let progress = coordinator.state().share_group(name)?.ledgers().map(|(partition, ledger)| ShareProgress {
        partition,
        floor: ledger.floor(),
        finished: ledger.finished().count(),
    });
    let consumers = coordinator.share_consumers(name);
    Some(ShareGroupDescription { name: name.clone(), consumers, progress: progress.collect() })
}
