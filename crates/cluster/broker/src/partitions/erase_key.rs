//! Erases a key from a partition that this node leads.

use std::time::Duration;

use bytes::Bytes;
use highwater_controller::{BackupChange, FeatureLevel, MetadataCommand};
use highwater_node_runtime::cluster::find_topic;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::ErasedKey;
use highwater_records::partition_for_key;
use highwater_types::limits::ADMIN_TIMEOUT_MS;
use highwater_types::{Offset, PartitionIndex, TopicId};
use tokio::time::Instant;

use super::Partitions;

impl Partitions {
    /// Returns the partition that has the records of a key.
    ///
    /// # Errors
    /// Returns an error unless the topic exists and is keyed.
    pub fn home_of_key(&self, topic: &TopicRef, key: &[u8]) -> Result<PartitionIndex, BrokerError> {
        let image = self.cluster.image();
        let topic = find_topic(&image, topic)?;
        if !topic.config.is_keyed {
            return Err(BrokerError::invalid_request(format!(
                "topic '{}' is not keyed, so a key has no history to erase; if the topic is compacted, use `highwater \
                 topic erase`",
                topic.name
            )));
        }
        Ok(partition_for_key(key, topic.partition_count()))
    }

    /// See [`highwater_partition::Partition::erase_key`].
    ///
    /// # Errors
    /// Also returns an error while the cluster has nodes of a version that cannot erase a key.
    pub async fn erase_key(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
        key: Bytes,
        since: Option<Offset>,
    ) -> Result<ErasedKey, BrokerError> {
        let route = self.route(topic, index)?;
        let deadline = Instant::now() + Duration::from_millis(ADMIN_TIMEOUT_MS);
        let erased = route
            .partition
            .erase_key(key, since, deadline)
            .await
            .map_err(|error| self.explain(&error, &route))?;
        if erased.eraser.is_some() {
            self.note_erasure(route.topic.id).await?;
        }
        Ok(erased)
    }

    /// Keeps the restore points so far from bringing back what has just been erased from a topic.
    pub(super) async fn note_erasure(&self, topic: TopicId) -> Result<(), BrokerError> {
        let before = self.cluster.image();
        if before.backup().claim.is_none() || !before.has_level(FeatureLevel::NOTED_ERASURES) {
            return Ok(());
        }
        let _turn = self.noting_erasure.lock().await;
        if self
            .cluster
            .image()
            .backup()
            .erasures
            .get(&topic)
            .is_none_or(|noted| noted.version <= before.version())
        {
            Box::pin(self.cluster.propose(&MetadataCommand::ChangeBackup(BackupChange::NoteErasure(topic))))
                .await?;
        }
        Ok(())
    }
}
