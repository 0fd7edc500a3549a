//! Existing topics. All partitions of a topic have the same number of replicas.

use highwater_types::topic_config::DELETION_PROTECTION;
use highwater_types::{ConfigOverrides, PartitionIndex, TimestampMs, TopicConfig, TopicId, TopicName};

use crate::RestoredFrom;
use crate::error::MetadataError;
use crate::partition::{PartitionPhase, PartitionRecord};

/// The default replication factor in a cluster that is large enough. With three replicas, a partition stays available if
/// one node fails. A topic never grows to two, because its writes would need both.
pub const DEFAULT_REPLICAS: u32 = 3;

/// An existing topic. A topic that is deleted and re-created gets a new id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicRecord {
    /// Unique id of the topic.
    pub id: TopicId,
    /// Topic name. Can be reused by a new topic after this one is deleted.
    pub name: TopicName,
    /// Settings that override the defaults, in canonical text form.
    pub overrides: ConfigOverrides,
    /// All settings as typed values. Always derived from `overrides` and the built-in defaults. For the settings
    /// that apply on a node, see [`MetadataImage::topic_on`](crate::MetadataImage::topic_on).
    pub config: TopicConfig,
    /// Partitions, ordered by index. Never empty. Partitions are never removed.
    pub partitions: Vec<PartitionRecord>,
    /// The count before each addition of partitions, ascending. Lacks the additions below feature level 20.
    pub earlier_partition_counts: Vec<u32>,
    /// Whether it has fewer than [`DEFAULT_REPLICAS`] only because the cluster was too small. The balancer adds the rest.
    pub awaits_nodes: bool,
    /// Creation time, by the proposer's clock.
    pub created_at: TimestampMs,
    /// `None` unless the topic comes from a backup.
    pub restored_from: Option<RestoredFrom>,
}

impl TopicRecord {
    /// Returns the number of partitions.
    pub fn partition_count(&self) -> u32 {
        u32::try_from(self.partitions.len()).expect("partitions per topic are bounded")
    }

    /// Returns the number of partitions that have not had a leader yet.
    pub fn creating_count(&self) -> u32 {
        let creating = self.partitions.iter().filter(|partition| partition.phase == PartitionPhase::Creating);
        u32::try_from(creating.count()).expect("partitions per topic are bounded")
    }

    /// Returns the target number of replicas per partition.
    pub fn replication_factor(&self) -> u32 {
        let replicas = self.partitions.first().map_or(0, |partition| partition.replicas.len());
        u32::try_from(replicas).expect("replicas are bounded by the nodes")
    }

    /// Returns whether the topic must not be deleted.
    pub fn is_protected(&self) -> bool {
        self.overrides.get(DELETION_PROTECTION).is_some_and(|value| value == "true")
    }

    /// Returns the partition with the given index.
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionRecord> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    pub(crate) fn partition_mut(&mut self, index: PartitionIndex) -> Option<&mut PartitionRecord> {
        self.partitions.get_mut(usize::try_from(index.0).ok()?)
    }

    /// Checks that every partition has `factor` replicas.
    pub(crate) fn check_replication_factor(&self, factor: u32) -> Result<(), MetadataError> {
        let expected = usize::try_from(factor).unwrap_or(usize::MAX);
        for (index, partition) in (0..).zip(&self.partitions) {
            let actual = partition.replicas.len();
            if actual != expected {
                return Err(MetadataError::UnevenReplicas { index: PartitionIndex(index), expected, actual });
            }
        }
        Ok(())
    }
}
