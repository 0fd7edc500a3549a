//! Lists the idempotent producers of a partition.

use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::ActiveProducer;
use highwater_types::PartitionIndex;

use super::Partitions;

impl Partitions {
    /// Returns the idempotent producers that a partition keeps state for, ordered by id.
    ///
    /// # Errors
    /// Returns an error if this node has no replica of the partition.
    pub fn active_producers(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
    ) -> Result<Vec<ActiveProducer>, BrokerError> {
        Ok(self.route(topic, index)?.partition.active_producers())
    }
}
