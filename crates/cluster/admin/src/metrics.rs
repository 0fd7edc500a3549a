//! Metrics of this node: replication, topics, corruption, journal.

use std::collections::BTreeMap;

use highwater_controller::MetadataImage;
use highwater_node_runtime::node_report::ReplicaState;
use highwater_node_runtime::replicas::{DamageMetrics, DamagedPartition};
use highwater_partition::TrafficCounts;
use highwater_storage::StoreMetrics;
use highwater_types::{PartitionId, PartitionIndex, TopicId};

use super::Admin;
use super::partition_problems::is_under_replicated;

/// Replication metrics. Cluster-wide values reflect this node's current view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicationMetrics {
    /// Number of running replicas on this node.
    pub replicas: u64,
    /// Number of replicas on this node whose last start failed with a temporary error.
    pub failed_replicas: u64,
    /// Number of partitions that this node leads.
    pub led: u64,
    /// Number of partitions led by this node that have too few in-sync replicas.
    pub under_replicated: u64,
    /// Number of partitions led by this node that are being reassigned.
    pub moving: u64,
    /// Number of partitions in the cluster.
    pub partitions: u64,
    /// Number of partitions in the cluster whose leader is unknown or unreachable.
    pub without_leader: u64,
    /// Whether this node is the metadata leader.
    pub is_controller: bool,
    /// Number of nodes in the cluster.
    pub nodes: u64,
    /// Number of nodes that are reachable in both directions, including this node.
    pub reachable_nodes: u64,
    /// Number of elections won by replicas on this node.
    pub elections_won: u64,
    /// Number of leader changes observed by replicas on this node. Includes re-elections of the same leader.
    pub leader_changes: u64,
    /// Size of the file system that contains the data directory, in bytes. 0 if unknown.
    pub disk_total_bytes: u64,
    /// Free space on the file system that contains the data directory, in bytes.
    pub disk_free_bytes: u64,
}

/// Metrics of one topic on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMetrics {
    /// Name of the topic.
    pub topic: String,
    /// Records and bytes of this topic, received from producers and sent to consumers by this node.
    pub traffic: TrafficCounts,
    /// Size of the topic's segments on this node, in bytes.
    pub log_bytes: u64,
    /// Size of the records that this node should have compacted by now, in bytes.
    pub compaction_backlog_bytes: u64,
    /// Number of replicas on this node whose last compaction failed.
    pub compaction_failures: u64,
    /// Number of offsets on this node that the index of keys does not cover yet. `None` unless the topic is keyed.
    pub key_index_lag: Option<u64>,
}

impl Admin {
    /// Returns the replication metrics without querying other nodes.
    pub async fn replication_metrics(&self) -> ReplicationMetrics {
        let report = self.node_report().await;
        let image = self.cluster.image();
        let host = self.replicas.host();
        let lacks_replica = |(id, states): &&(PartitionId, Vec<ReplicaState>)| {
            image.partition(*id).is_some_and(|record| is_under_replicated(states, record.replicas.len()))
        };
        let moves = |id: PartitionId| image.partition(id).is_some_and(|record| record.reassignment.is_some());
        let attention = &report.attention;
        let is_reachable = |node| self.cluster.is_reachable(node);
        let count = |count: usize| count as u64;
        ReplicationMetrics {
            replicas: u64::from(report.replicas),
            failed_replicas: count(report.failed.len()),
            led: count(report.led.len()),
            under_replicated: count(attention.iter().filter(lacks_replica).count()),
            moving: count(attention.iter().filter(|(id, _)| moves(*id)).count()),
            partitions: count(partitions_of(&image).count()),
            without_leader: count(self.leaders.count_leaderless(partitions_of(&image), is_reachable)),
            is_controller: self.cluster.metadata_group().status().is_serving,
            nodes: count(image.nodes().count()),
            reachable_nodes: count(image.nodes().filter(|node| is_reachable(node.id)).count()),
            elections_won: host.elections().won(),
            leader_changes: host.elections().changes(),
            disk_total_bytes: report.disk_total_bytes,
            disk_free_bytes: report.disk_free_bytes,
        }
    }

    /// Returns the metrics of all topics with replicas on this node, sorted by name. Excludes the internal
    /// topic that stores consumer groups.
    pub fn topic_metrics(&self) -> Vec<TopicMetrics> {
        let image = self.cluster.image();
        let mut compaction: BTreeMap<TopicId, (u64, u64)> = BTreeMap::new();
        for partition in self.replicas.partitions().iter().filter(|partition| partition.highest_goal().0 > 0) {
            let (backlog, failures) = compaction.entry(partition.id().topic).or_default();
            *backlog += partition.cleaner_backlog_bytes();
            *failures += u64::from(partition.log().history().status().failure.is_some());
        }
        let mut lags: BTreeMap<TopicId, u64> = BTreeMap::new();
        for partition in self.replicas.partitions().iter().filter(|partition| partition.is_keyed()) {
            *lags.entry(partition.id().topic).or_default() += partition.key_index_lag();
        }
        let local = self.replicas.traffic().into_iter().filter_map(|(id, traffic, log_bytes)| {
            // Skip deleted topics. Their replicas may still be running, but the metadata no longer contains
            // their names.
            let topic = image.topic(id)?.name.as_str().to_owned();
            let (compaction_backlog_bytes, compaction_failures) =
                compaction.get(&id).copied().unwrap_or_default();
            let key_index_lag = lags.get(&id).copied();
            Some(TopicMetrics {
                topic,
                traffic,
                log_bytes,
                compaction_backlog_bytes,
                compaction_failures,
                key_index_lag,
            })
        });
        let mut topics: Vec<TopicMetrics> = local.collect();
        topics.sort_unstable_by(|a, b| a.topic.cmp(&b.topic));
        topics
    }

    /// Returns the corruption and repair counters of this node.
    pub fn damage_metrics(&self) -> DamageMetrics {
        self.replicas.damage_metrics()
    }

    /// Returns the partitions whose replica on this node is corrupt.
    pub fn damaged_partitions(&self) -> Vec<DamagedPartition> {
        self.replicas.damaged_partitions(&self.cluster.image())
    }

    /// Returns the journal and checkpoint metrics.
    pub fn store_metrics(&self) -> StoreMetrics {
        self.replicas.host().store().metrics()
    }
}

/// Returns all partitions in the cluster.
fn partitions_of(image: &MetadataImage) -> impl Iterator<Item = PartitionId> {
    image.topics().flat_map(|topic| {
        let indexes = (0..topic.partition_count()).map(PartitionIndex);
        indexes.map(|index| PartitionId { topic: topic.id, index })
    })
}
