//! Where the messages of a queue are stored.

use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_consumer_groups::GroupName;
use highwater_proto::v1;
use highwater_types::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};

use crate::coordinator_calls::CoordinatorCalls;
use crate::stragglers::read_straggler;

/// The topic that stores a queue's messages.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct QueueTopic {
    pub(crate) id: TopicId,
    pub(crate) name: TopicName,
    /// The partition with the messages: the only one of a queue's topic, or a level of the delayed messages.
    pub(crate) partition: PartitionIndex,
}

impl From<QueueOnTopic> for QueueTopic {
    fn from(found: QueueOnTopic) -> Self {
        Self { id: found.queue.topic, name: found.topic_name, partition: PartitionIndex(0) }
    }
}

impl QueueTopic {
    pub(crate) fn partition_id(&self) -> PartitionId {
        PartitionId { topic: self.id, index: self.partition }
    }

    /// Reads a message that the log no longer contains; see [`read_straggler`].
    pub(crate) async fn read_straggler(
        &self,
        calls: &CoordinatorCalls,
        offset: Offset,
    ) -> Result<Option<v1::Record>, BrokerError> {
        read_straggler(calls, &GroupName::new(self.name.as_str())?, self.partition_id(), offset).await
    }
}
