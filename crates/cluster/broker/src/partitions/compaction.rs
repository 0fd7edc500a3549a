//! Starts and describes the compaction of a partition that this node leads.

use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::CompactionDescription;
use highwater_types::{Offset, PartitionIndex};

use super::Partitions;

impl Partitions {
    /// See [`highwater_partition::Partition::compact_now`].
    ///
    /// # Errors
    /// Also returns an error if this node does not lead the partition.
    pub async fn compact_now(&self, topic: &TopicRef, index: PartitionIndex) -> Result<Offset, BrokerError> {
        let route = self.route(topic, index)?;
        let below = route.partition.compact_now().await.map_err(|error| self.explain(&error, &route))?;
        // This is how a key is erased from a compacted topic.
        self.note_erasure(route.topic.id).await?;
        Ok(below)
    }

    /// See [`highwater_partition::Partition::describe_compaction`].
    ///
    /// # Errors
    /// Also returns an error if this node does not lead the partition.
    pub async fn describe_compaction(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
    ) -> Result<CompactionDescription, BrokerError> {
        let route = self.route(topic, index)?;
        // Whoever asks is waiting, so an erasure does not wait for the next maintenance. That repeats a failed attempt.
        let _ = route.partition.schedule_erasure().await;
        self.replicas.host().cleaner_wanted().notify_one();
        route.partition.describe_compaction().await.map_err(|error| self.explain(&error, &route))
    }
}
