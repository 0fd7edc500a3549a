//! Chooses the topic of a new queue, and the settings of this topic. No queue ever gets the topic of another host's queue.

use highwater_routing::{
    Queue, RoutingError, StreamSource, is_derived_topic_name, topic_names_in_host, topic_names_of_queue,
};
use highwater_types::topic_config::Durability;
use highwater_types::{ConfigOverrides, TopicId, TopicName};

use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::topic::TopicRecord;

/// RabbitMQ's clients expect that a message can be this large.
const MESSAGE_BYTES_MAX: u64 = 16 << 20;
/// RabbitMQ's default size of a stream's segments.
const STREAM_SEGMENT_BYTES: u64 = 500_000_000;
/// Smaller segments would take a block of the disk all the same.
const STREAM_SEGMENT_BYTES_MIN: u64 = 4096;

/// Where a new queue stores its messages.
pub(super) enum QueueTopic {
    Existing(TopicId),
    New(TopicName),
}

pub(super) fn choose(image: &MetadataImage, queue: &Queue) -> Result<QueueTopic, MetadataError> {
    if let Some(source) = &queue.properties.options.source {
        return Ok(QueueTopic::Existing(find_source(image, queue, source)?));
    }
    let colliding = |name: &TopicName| image.topic_colliding_with(name.as_str());
    let name = match queue.host.is_default() && !queue.properties.never_adopts {
        true => topic_names_of_queue(&queue.name, queue.topic)
            .find(|name| colliding(name).is_none_or(|topic| topic.name == *name)),
        false => {
            topic_names_in_host(&queue.host, &queue.name, queue.topic).find(|name| colliding(name).is_none())
        }
    };
    let name = name.ok_or(MetadataError::TopicIdUsed { topic: queue.topic })?;
    let Some(topic) = image.topic_by_name(name.as_str()) else { return Ok(QueueTopic::New(name)) };
    if queue.is_stream() && topic.partition_count() > 1 {
        let reason = format!("topic '{name}' has several partitions; name one with x-topic and x-partition");
        return Err(RoutingError::invalid("x-queue-type", &reason).into());
    }
    check_partitions(queue, topic.partition_count())?;
    check_order(image, queue, topic)?;
    Ok(QueueTopic::Existing(topic.id))
}

fn find_source(image: &MetadataImage, stream: &Queue, source: &StreamSource) -> Result<TopicId, RoutingError> {
    let name = &source.topic;
    let topic = image.topic_by_name(name).filter(|topic| !topic.name.is_internal());
    let topic = topic.ok_or_else(|| {
        RoutingError::invalid("x-topic", &format!("there is no topic '{name}'; create it first"))
    })?;
    let is_foreign = match image.hosts().queue_of_topic(topic.id).filter(|queue| queue.owns_topic) {
        Some(owner) => owner.host != stream.host,
        None => is_derived_topic_name(&topic.name),
    };
    if is_foreign {
        let reason = format!("topic '{name}' belongs to a queue that is not in this virtual host");
        return Err(RoutingError::invalid("x-topic", &reason));
    }
    if topic.partition(source.partition).is_none() {
        let reason = format!("topic '{name}' has only the partitions 0 to {}", topic.partition_count() - 1);
        return Err(RoutingError::invalid("x-partition", &reason));
    }
    // Consumers would take the first partition for the whole topic.
    let arguments = &stream.properties.arguments;
    if topic.partition_count() > 1 && !arguments.is_empty() && !arguments.contains_key("x-partition") {
        let reason = format!("topic '{name}' has several partitions; name one with x-partition");
        return Err(RoutingError::invalid("x-topic", &reason));
    }
    Ok(topic.id)
}

/// Returns the settings of a topic that a queue owns. Only streams have retention.
pub(super) fn settings(queue: &Queue) -> ConfigOverrides {
    let mut settings = ConfigOverrides::new();
    let mut set = |name: &str, value: Option<u64>| {
        let value = value.and_then(|value| i64::try_from(value).ok()).unwrap_or(-1);
        settings.insert(name.to_owned(), value.to_string());
    };
    let options = &queue.properties.options;
    set("max.message.bytes", Some(MESSAGE_BYTES_MAX));
    set("retention.ms", options.max_age_ms);
    set("retention.bytes", options.bytes_max.filter(|_| queue.is_stream()));
    if queue.is_stream() {
        let bytes = options.segment_bytes.unwrap_or(STREAM_SEGMENT_BYTES);
        set("segment.bytes", Some(bytes.clamp(STREAM_SEGMENT_BYTES_MIN, i32::MAX as u64)));
    }
    settings
}

/// Rejects a partition count other than 1 for a queue's topic. A queue reads only the first partition, so
/// records in other partitions would never be delivered.
pub(super) fn check_partitions(queue: &Queue, partitions: u32) -> Result<(), RoutingError> {
    match partitions {
        1 => Ok(()),
        _ => Err(RoutingError::SeveralPartitions { name: queue.name.clone(), partitions }),
    }
}

/// Rejects settings with which the topic of an ordered queue can lose a message in the middle of a key's sequence.
pub(super) fn check_order(
    image: &MetadataImage,
    queue: &Queue,
    topic: &TopicRecord,
) -> Result<(), RoutingError> {
    if queue.properties.options.order_by.is_none() {
        return Ok(());
    }
    // Any node can get a replica, and each can have defaults of its own.
    let nodes = image.nodes().map(|node| Some(node.id));
    let mut configs = nodes.chain([None]).map(|node| image.changed_defaults(node, topic).config_of(topic));
    if configs.any(|config| config.cleanup_policy.compacts() || config.durability == Durability::Memory) {
        let reason =
            format!("an order per key needs topic '{}' without compaction or durability=memory", topic.name);
        return Err(RoutingError::invalid("x-order-by", &reason));
    }
    Ok(())
}
