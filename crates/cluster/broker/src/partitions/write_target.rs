//! What a node must know of a topic to build batches for it, whichever nodes lead its partitions.

use std::sync::Arc;

use highwater_controller::{MetadataImage, PartitionPhase, TopicRecord};
use highwater_node_runtime::cluster::find_topic;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::{KeyHome, PartitionError, check_batch, check_stored_size, plain_bytes_max};
use highwater_records::Batch;
use highwater_types::{PartitionIndex, TimestampMs, TopicId};
use tokio::time::Instant;

use super::Partitions;
use super::produce::only_readable;
use super::schema_checks::{NewRecords, PendingCheck, SchemaCheck};

/// A topic that clients can write to, in one version of the metadata.
pub struct WriteTarget {
    image: Arc<MetadataImage>,
    topic: Arc<TopicRecord>,
}

impl Partitions {
    /// Looks a topic up in this node's metadata.
    ///
    /// # Errors
    /// Returns an error if the topic is unknown or internal.
    pub fn write_target(&self, topic: &TopicRef) -> Result<WriteTarget, BrokerError> {
        let image = self.cluster.image();
        let found = find_topic(&image, topic)?;
        if found.name.is_internal() {
            return Err(only_readable(&found.name).with_topic(&topic.name));
        }
        let topic = image.topic_on(self.cluster.node(), found.id).expect("the image has the topic");
        Ok(WriteTarget { image, topic })
    }

    /// Validates a batch as its leader will. Returns the check of its schemas, if that has to wait.
    ///
    /// # Errors
    /// Returns an error if the topic's settings do not allow the batch.
    pub fn check_write(
        &self,
        target: &WriteTarget,
        partition: PartitionIndex,
        batch: &Batch,
        now: TimestampMs,
        deadline: Instant,
    ) -> Result<Option<PendingCheck>, BrokerError> {
        let config = &target.topic.config;
        let mut check = self.schema_check(&target.topic, || NewRecords::Batch(batch.clone()))?;
        let home = config.is_keyed.then_some(KeyHome { partition, partitions: target.partition_count() });
        check_batch(batch.clone(), config, home, now, check.as_mut().and_then(SchemaCheck::screen))
            .and_then(|checked| check_stored_size(&checked.batch, config))
            .map_err(|error| BrokerError::new(error.code(), error.to_string()))?;
        Ok(check.and_then(|check| check.rest(deadline)))
    }
}

impl WriteTarget {
    /// Returns the topic's name.
    pub fn name(&self) -> &str {
        self.topic.name.as_str()
    }

    /// Returns the topic's id.
    pub fn id(&self) -> TopicId {
        self.topic.id
    }

    /// Returns at least 1.
    pub fn partition_count(&self) -> u32 {
        self.topic.partition_count()
    }

    /// Returns whether a partition still waits for its first leader.
    pub fn is_new(&self, partition: u32) -> bool {
        self.topic.partitions.get(partition as usize).is_some_and(|it| it.phase == PartitionPhase::Creating)
    }

    /// Returns the size up to which an uncompressed batch fits the topic.
    pub fn split_bytes(&self) -> usize {
        plain_bytes_max(&self.topic.config)
    }

    /// A node with older metadata may not know the topic or all of its partitions.
    pub fn metadata_version(&self) -> u64 {
        self.image.version().0
    }

    /// Checks that the topic can be written by key.
    ///
    /// # Errors
    /// Returns an error unless it has `keyed=true`.
    pub fn require_keyed(&self) -> Result<(), BrokerError> {
        let error = PartitionError::NotKeyed;
        let refusal = || BrokerError::new(error.code(), error.to_string()).with_topic(self.name());
        self.topic.config.is_keyed.then_some(()).ok_or_else(refusal)
    }
}
