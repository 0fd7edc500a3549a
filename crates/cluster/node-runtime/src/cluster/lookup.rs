//! Looks up topics, partitions and nodes in a metadata image. If a partition or node does not exist, the error
//! lists those that do.

use std::sync::Arc;

use highwater_controller::{MetadataImage, NodeRecord, PartitionRecord, TopicRecord};
use highwater_types::{ErrorCode, NodeId, PartitionId, PartitionIndex, TopicName};

use super::CLIENT_LISTENER;
use crate::error::{BrokerError, LeaderHint};
use crate::request::{PartitionRef, TopicRef};

/// Returns the topic with the given name. If `topic` contains an id, the id must match as well.
pub fn find_topic<'a>(image: &'a MetadataImage, topic: &TopicRef) -> Result<&'a Arc<TopicRecord>, BrokerError> {
    let version = image.version().0;
    let about = |error: BrokerError| error.with_topic(&topic.name).with_metadata_version(version);
    let Some(record) = image.topic_by_name(&topic.name) else {
        TopicName::new(&topic.name).map_err(|error| about(error.into()))?;
        let message = format!("there is no topic '{}'", topic.name);
        return Err(about(BrokerError::new(ErrorCode::UnknownTopicOrPartition, message)));
    };
    match topic.id {
        Some(id) if id != record.id => {
            let message = format!(
                "topic '{}' has id {}, not {id}: it was deleted and created again",
                topic.name, record.id
            );
            Err(about(BrokerError::new(ErrorCode::UnknownTopicId, message)))
        }
        _ => Ok(record),
    }
}

/// Returns the partition referenced by a client.
pub fn find_partition<'a>(
    image: &'a MetadataImage,
    named: &PartitionRef,
) -> Result<(&'a PartitionRecord, PartitionId), BrokerError> {
    let topic = find_topic(image, &named.topic)?;
    let index = named.index;
    let missing = || no_such_partition(topic, index).with_topic(topic.name.as_str()).with_partition(index);
    Ok((topic.partition(index).ok_or_else(missing)?, PartitionId { topic: topic.id, index }))
}

/// Creates the error for a partition index beyond the topic's partition count.
pub fn no_such_partition(topic: &TopicRecord, index: PartitionIndex) -> BrokerError {
    let count = topic.partition_count();
    let message =
        format!("topic '{}' has {count} partitions, from 0; there is no partition {index}", topic.name);
    BrokerError::new(ErrorCode::UnknownTopicOrPartition, message)
}

/// Returns the node with the given id.
pub fn find_node(image: &MetadataImage, node: NodeId) -> Result<&NodeRecord, BrokerError> {
    image.node(node).ok_or_else(|| {
        let known: Vec<String> = image.nodes().map(|node| node.id.to_string()).collect();
        let was = image.retired().iter().any(|gone| gone.node == node);
        let fate = if was { "was removed from the cluster" } else { "is not in the cluster" };
        let message = format!("node {node} {fate}; its nodes are {}", known.join(", "));
        BrokerError::invalid_request(message).with_metadata_version(image.version().0)
    })
}

/// Returns the client address of a node.
pub fn leader_hint(image: &MetadataImage, node: NodeId) -> Option<LeaderHint> {
    let address = image.node(node)?.addresses.get(CLIENT_LISTENER)?.clone();
    Some(LeaderHint { node, address })
}
