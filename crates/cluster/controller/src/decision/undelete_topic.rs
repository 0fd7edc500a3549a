//! Decides whether a deleted topic can be brought back.
//!
//! A node erases a topic's data only after a committed purge. The purge drops the record that an undelete needs, so an
//! undelete cannot race with the erasing.

use std::sync::Arc;

use highwater_types::{NodeId, TimestampMs, TopicId, TopicName};

use super::{Decision, Effect, create_topic, partitions, routing};
use crate::deleted_topic::DeletedTopic;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::partition::PartitionRecord;
use crate::response::Outcome;
use crate::topic::TopicRecord;

pub(super) fn undelete(image: &MetadataImage, topic: TopicId, name: &str) -> Result<Decision, MetadataError> {
    let name = TopicName::new(name)?;
    if image.topic(topic).is_some_and(|existing| existing.name == name) {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    let record = image.deleted_topic(topic).and_then(|deleted| deleted.restorable.as_deref());
    let record = record.ok_or(MetadataError::NotRestorable { topic })?;
    create_topic::check_name(image, &name, false)?;
    partitions::check_room(image, record.partition_count().into())?;
    let restored = TopicRecord { name, ..record.clone() };
    image.check_replication(&restored, restored.replication_factor())?;
    // The queue's share group has the topic's name, so another name would lose its progress.
    let queue = image
        .deleted_topic(topic)
        .and_then(|deleted| deleted.queue.as_deref())
        .filter(|_| restored.name == record.name);
    let mut effects = vec![Effect::Forgotten(topic), Effect::Topic(Arc::new(restored))];
    let mut changes = vec![MetadataChange::TopicCreated(topic)];
    if let Some(queue) = queue
        && let Some(hosts) = routing::with_queue(image, queue)?
    {
        // First, because the topics of queues have other defaults.
        effects.insert(0, Effect::Hosts(Arc::new(hosts)));
        changes.push(MetadataChange::RoutingChanged);
    }
    Ok(Decision::done(effects, changes))
}

pub(super) fn purge(image: &MetadataImage, topic: TopicId, deleted_at: TimestampMs) -> Decision {
    match image.deleted_topic(topic) {
        Some(deleted) if deleted.restorable.is_some() && deleted.deleted_at == deleted_at => Decision::change(
            Outcome::Done,
            Effect::DeletedTopic(purged(deleted)),
            MetadataChange::TopicPurged(topic),
        ),
        _ => Decision::unchanged(Outcome::Done),
    }
}

/// Returns the record of a topic whose data may be erased at once.
pub(super) fn purged(deleted: &DeletedTopic) -> DeletedTopic {
    DeletedTopic { restorable: None, queue: None, data_kept_until: deleted.deleted_at, ..deleted.clone() }
}

/// Returns whether a topic can no longer be brought back once a node has lost its data: a partition would have no majority
/// of its replicas, or would name a node that is not in the cluster.
pub(super) fn is_lost_without(deleted: &DeletedTopic, node: NodeId, is_removed: bool) -> bool {
    let is_lost = |partition: &PartitionRecord| {
        let intact = partition.holders().filter(|other| *other != node && deleted.holders.contains(other));
        partition.is_held_by(node) && (is_removed || intact.count() * 2 <= partition.holders().count())
    };
    deleted.restorable.as_ref().is_some_and(|topic| topic.partitions.iter().any(is_lost))
}
