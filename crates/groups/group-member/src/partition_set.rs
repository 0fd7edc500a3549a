//! Sets of partitions: sorted, deduplicated and cheap to clone.

use std::sync::Arc;

use highwater_types::{PartitionId, TopicId};

/// A set of partitions. Clones share the same list.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionSet(Arc<[PartitionId]>);

impl PartitionSet {
    /// Returns the partitions as a slice, ordered by topic and index.
    pub fn as_slice(&self) -> &[PartitionId] {
        &self.0
    }

    /// Iterates over the partitions, ordered by topic and index.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = PartitionId> {
        self.0.iter().copied()
    }

    /// Returns the number of partitions.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the set contains the partition.
    pub fn contains(&self, partition: PartitionId) -> bool {
        self.0.binary_search(&partition).is_ok()
    }

    /// Groups the partitions by topic, in topic order.
    pub fn by_topic(&self) -> impl Iterator<Item = (TopicId, &[PartitionId])> {
        self.0.chunk_by(|a, b| a.topic == b.topic).map(|run| (run[0].topic, run))
    }
}

impl Default for PartitionSet {
    fn default() -> Self {
        Self(Arc::from([]))
    }
}

impl From<Vec<PartitionId>> for PartitionSet {
    fn from(mut partitions: Vec<PartitionId>) -> Self {
        partitions.sort_unstable();
        partitions.dedup();
        Self(partitions.into())
    }
}

impl FromIterator<PartitionId> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = PartitionId>>(partitions: I) -> Self {
        partitions.into_iter().collect::<Vec<_>>().into()
    }
}
