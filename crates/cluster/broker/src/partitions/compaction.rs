//! Starts and describes the compaction of a partition that this node leads.

use highwater_controller::FeatureLevel;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::CompactionDescription;
use highwater_types::wording::RAISE_FEATURE_LEVEL;
use highwater_types::{ErrorCode, Offset, PartitionIndex};

use super::Partitions;
use super::route::Route;

impl Partitions {
    /// See [`highwater_partition::Partition::compact_now`].
    ///
    /// # Errors
    /// Also returns an error while the cluster has nodes of a version without compaction.
    pub async fn compact_now(&self, topic: &TopicRef, index: PartitionIndex) -> Result<Offset, BrokerError> {
        let route = self.route_to_cleaner(topic, index)?;
        let below = route.partition.compact_now().await.map_err(|error| self.explain(&error, &route))?;
        // This is how a key is erased from a compacted topic.
        self.note_erasure(route.topic.id).await?;
        Ok(below)
    }

    /// See [`highwater_partition::Partition::describe_compaction`].
    ///
    /// # Errors
    /// Also returns an error while the cluster has nodes of a version without compaction.
    pub async fn describe_compaction(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
    ) -> Result<CompactionDescription, BrokerError> {
        let route = self.route_to_cleaner(topic, index)?;
        // Whoever asks is waiting, so an erasure does not wait for the next maintenance. That repeats a failed attempt.
        let _ = route.partition.schedule_erasure().await;
        self.replicas.host().cleaner_wanted().notify_one();
        route.partition.describe_compaction().await.map_err(|error| self.explain(&error, &route))
    }

    fn route_to_cleaner(&self, topic: &TopicRef, index: PartitionIndex) -> Result<Route, BrokerError> {
        if !self.cluster.image().has_level(FeatureLevel::COMPACTION) {
            let message = format!("compaction needs a higher feature level: {RAISE_FEATURE_LEVEL}");
            return Err(BrokerError::new(ErrorCode::Unsupported, message));
        }
        self.route(topic, index)
    }
}
