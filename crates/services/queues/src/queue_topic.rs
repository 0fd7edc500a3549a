//! Where the messages of a queue are stored.

use std::sync::Arc;

use highwater_broker::{BrokerError, PartitionRef, QueueOnTopic, TopicRef};
use highwater_consumer_groups::GroupName;
use highwater_gateway::leader_calls::LeaderCalls;
use highwater_proto::v1;
use highwater_routing::{HostName, RoutingError};
use highwater_types::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};

use crate::coordinator_calls::CoordinatorCalls;
use crate::stragglers::read_straggler;

/// The topic that stores a queue's messages.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct QueueTopic {
    pub(crate) id: TopicId,
    pub(crate) name: TopicName,
    /// The partition with the messages: the only one of a queue's topic, the one that a stream reads, or a level
    /// of the delayed messages.
    pub(crate) partition: PartitionIndex,
    /// Whether the queue is ordered by key.
    pub(crate) is_ordered: bool,
    /// `Some` if the queue is a stream, which has no share group.
    pub(crate) stream: Option<Arc<StreamName>>,
}

/// Tells apart the streams that read the same topic.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct StreamName {
    pub(crate) host: HostName,
    pub(crate) name: Arc<str>,
    is_read_only: bool,
}

impl From<QueueOnTopic> for QueueTopic {
    fn from(found: QueueOnTopic) -> Self {
        let QueueOnTopic { queue, topic_name } = found;
        let stream = queue.is_stream().then(|| {
            let (host, name) = (queue.host.clone(), Arc::clone(&queue.name));
            Arc::new(StreamName { host, name, is_read_only: queue.is_read_only() })
        });
        Self {
            id: queue.topic,
            name: topic_name,
            partition: queue.partition().index,
            stream,
            is_ordered: queue.properties.options.order_by.is_some(),
        }
    }
}

impl QueueTopic {
    /// Returns whether the node may go on with an append that its client has given up. In an ordered queue, that attempt
    /// could arrive after the client's next messages.
    pub(crate) fn may_append_late(&self) -> bool {
        !self.is_ordered
    }

    pub(crate) fn partition_id(&self) -> PartitionId {
        PartitionId { topic: self.id, index: self.partition }
    }

    /// Refuses a stream, for a request that would remove messages from a queue.
    pub(crate) fn check_removable(&self) -> Result<(), BrokerError> {
        let Some(stream) = &self.stream else { return Ok(()) };
        Err(BrokerError::invalid_request(format!(
            "queue '{}' is a stream, so its messages cannot be taken or removed; browse it, consume it with AMQP, \
             or read the topic '{}'",
            stream.name, self.name
        )))
    }

    /// Refuses a stream that only reads a topic.
    pub(crate) fn check_writable(&self) -> Result<(), BrokerError> {
        let Some(stream) = self.stream.as_ref().filter(|stream| stream.is_read_only) else { return Ok(()) };
        Err(BrokerError::invalid_request(RoutingError::ReadOnly { name: Arc::clone(&stream.name) }.to_string()))
    }

    pub(crate) fn partition_ref(&self) -> PartitionRef {
        PartitionRef {
            topic: TopicRef { name: self.name.to_string(), id: Some(self.id) },
            index: self.partition,
        }
    }

    /// Gives up work as soon as the queue has another leader, because a paused one never answers.
    pub(crate) async fn ask_leader<T>(
        &self,
        calls: LeaderCalls<'_>,
        work: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        calls.unless_replaced(self.name.as_str(), self.partition.0, work).await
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
