//! Commands that delete topics and track the removal of their data.

use std::sync::Arc;

use highwater_types::dynamic_settings::TOPIC_UNDELETE;
use highwater_types::topic_config::FILE_DELETE_DELAY;
use highwater_types::{Gather as _, NodeId, TimestampMs, TopicId};

use super::{Decision, Effect, routing, undelete_topic};
use crate::cluster::FeatureLevel;
use crate::deleted_topic::DeletedTopic;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::partition::PartitionRecord;
use crate::response::Outcome;
use crate::topic::TopicRecord;

/// Deletes a topic and keeps a record of it until its data is gone. Also deletes the queue that uses the topic,
/// if any.
pub(super) fn delete(
    image: &MetadataImage,
    topic: TopicId,
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    if let Some(deleted_topic) = image.deleted_topic(topic) {
        let data_kept_until = deleted_topic.data_kept_until;
        return Ok(Decision::unchanged(Outcome::TopicDeleted { data_kept_until }));
    }
    let current = image.topic(topic).ok_or(MetadataError::UnknownTopic { topic })?;
    if current.is_protected() {
        return Err(MetadataError::TopicProtected { name: current.name.clone() });
    }
    let mut deleted_topic = deleted(current, at);
    if image.has_level(FeatureLevel::SELF_CARE) {
        deleted_topic.restorable = Some(Arc::clone(current));
        if !current.overrides.contains_key(FILE_DELETE_DELAY) {
            let grace_ms = image.settings().number_of_cluster(TOPIC_UNDELETE);
            deleted_topic.data_kept_until = TimestampMs(at.0.saturating_add_unsigned(grace_ms));
        }
    }
    if image.has_level(FeatureLevel::CAREFUL_QUEUE_DELETIONS) {
        deleted_topic.queue = routing::saved_queue(image, topic).map(Arc::new);
    }
    let outcome = Outcome::TopicDeleted { data_kept_until: deleted_topic.data_kept_until };
    let deleted = (Effect::Deleted(deleted_topic), MetadataChange::TopicDeleted(topic));
    let (effects, changes) = [deleted].into_iter().chain(routing::without_topic(image, topic)?).unzip();
    Ok(Decision { outcome, ..Decision::done(effects, changes) })
}

/// Creates the record of a topic that is deleted at `at` and cannot be brought back.
pub(super) fn deleted(topic: &TopicRecord, at: TimestampMs) -> DeletedTopic {
    DeletedTopic {
        topic: topic.id,
        name: topic.name.clone(),
        partition_count: topic.partition_count(),
        deleted_at: at,
        data_kept_until: TimestampMs(at.0.saturating_add(topic.config.file_delete_delay_ms)),
        holders: topic.partitions.iter().flat_map(PartitionRecord::holders).gather(),
        restorable: None,
        queue: None,
    }
}

/// Removes a node from the holders of a deleted topic after the node has deleted the topic's data.
pub(super) fn forget(
    image: &MetadataImage,
    topic: TopicId,
    node: NodeId,
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    if image.topic(topic).is_some() {
        return Err(MetadataError::TopicNotDeleted { topic });
    }
    let held = image.deleted_topic(topic).filter(|deleted_topic| deleted_topic.holders.contains(&node));
    let Some(deleted_topic) = held else {
        return Ok(Decision::unchanged(Outcome::Done));
    };
    let until = deleted_topic.data_kept_until;
    if at < until || deleted_topic.restorable.is_some() {
        return Err(MetadataError::GracePeriod { topic, at, until });
    }
    let (effect, change) = without_holder(deleted_topic.clone(), node);
    Ok(Decision::change(Outcome::Done, effect, change))
}

/// Removes a node from the holders of all deleted topics. Used when the node's data directory is gone. The node would
/// otherwise remain a holder forever, because it can no longer report that it has deleted the data.
pub(super) fn lost(
    image: &MetadataImage,
    node: NodeId,
    is_removed: bool,
    effects: &mut Vec<Effect>,
    changes: &mut Vec<MetadataChange>,
) {
    for deleted_topic in image.deleted_topics() {
        let mut left = deleted_topic.clone();
        let is_purged = undelete_topic::is_lost_without(deleted_topic, node, is_removed);
        if is_purged {
            left = undelete_topic::purged(deleted_topic);
        }
        let (effect, change) = match left.holders.contains(&node) {
            true => without_holder(left, node),
            false if is_purged => {
                (Effect::DeletedTopic(left), MetadataChange::TopicPurged(deleted_topic.topic))
            }
            false => continue,
        };
        if is_purged && matches!(change, MetadataChange::TopicDataRemoved { .. }) {
            changes.push(MetadataChange::TopicPurged(deleted_topic.topic));
        }
        effects.push(effect);
        changes.push(change);
    }
}

fn without_holder(mut left: DeletedTopic, node: NodeId) -> (Effect, MetadataChange) {
    let topic = left.topic;
    left.holders.remove(&node);
    if left.holders.is_empty() {
        (Effect::Forgotten(topic), MetadataChange::TopicForgotten(topic))
    } else {
        (Effect::DeletedTopic(left), MetadataChange::TopicDataRemoved { topic, node })
    }
}
