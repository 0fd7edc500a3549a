//! Determines which shard stores a consumer group. The leader of the shard coordinates the group.

use highwater_consumer_groups::GroupName;
use highwater_controller::{MetadataImage, TopicRecord};
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{PartitionId, PartitionIndex};

/// Returns all consumer group shards.
pub(super) fn shards_of(image: &MetadataImage) -> impl Iterator<Item = PartitionId> {
    let topic = image.topic_by_name(GROUPS_TOPIC).map(|topic| (topic.id, topic.partition_count()));
    topic.into_iter().flat_map(|(topic, count)| {
        (0..count).map(move |index| PartitionId { topic, index: PartitionIndex(index) })
    })
}

/// Returns the shard of a group: the CRC-32C of the group's name modulo the shard count. The shard count never
/// changes.
pub(super) fn shard_of(image: &MetadataImage, group: &GroupName) -> Option<PartitionId> {
    let topic = image.topic_by_name(GROUPS_TOPIC)?;
    Some(PartitionId { topic: topic.id, index: index_of(group, topic) })
}

fn index_of(group: &GroupName, topic: &TopicRecord) -> PartitionIndex {
    PartitionIndex(crc32c::crc32c(group.as_str().as_bytes()) % topic.partition_count().max(1))
}
