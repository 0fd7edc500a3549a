//! Commands that change exchanges, queues and bindings. If a queue needs a new topic, a single command creates
//! both. A single command also deletes both later. A crash therefore cannot leave one without the other.

use std::sync::Arc;

use highwater_routing::{Queue, Routing, RoutingChange, RoutingError, topic_names_of_queue};
use highwater_types::{NodeId, TimestampMs, TopicId};

use super::create_topic::{self, NewTopic};
use super::{Decision, Effect, delete_topic};
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::response::Outcome;
use crate::topic::TopicRecord;

/// Settings of a topic created for a queue. Messages are kept until they are consumed, and can be as large as
/// RabbitMQ clients expect.
const QUEUE_TOPIC_SETTINGS: [(&str, &str); 3] =
    [("retention.ms", "-1"), ("retention.bytes", "-1"), ("max.message.bytes", "16777216")];

/// Changes exchanges, queues or bindings. `replicas` are the replicas of a new queue's topic.
pub(super) fn change(
    image: &MetadataImage,
    change: &RoutingChange,
    replicas: &[NodeId],
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    match change {
        RoutingChange::DeclareQueue(queue) if image.routing().queue(&queue.name).is_none() => {
            create_queue(image, queue, replicas, at)
        }
        _ => change_routing(image, change, at),
    }
}

fn change_routing(
    image: &MetadataImage,
    change: &RoutingChange,
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    let mut routing = Routing::clone(image.routing());
    let deleted = routing.change(change)?;
    if routing == **image.routing() {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    let topics = deleted.iter().filter(|queue| queue.owns_topic).filter_map(|queue| image.topic(queue.topic));
    let topics = topics.filter(|topic| !topic.is_protected()).map(|topic| {
        (Effect::Deleted(delete_topic::deleted(topic, at)), MetadataChange::TopicDeleted(topic.id))
    });
    let (effects, changes) = topics.chain([changed(routing)]).unzip();
    Ok(Decision::done(effects, changes))
}

/// Creates a queue, and its topic unless the topic already exists.
fn create_queue(
    image: &MetadataImage,
    queue: &Queue,
    replicas: &[NodeId],
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    let is_possible = |topic: Option<&Arc<TopicRecord>>, name| topic.is_none_or(|topic| topic.name == name);
    let mut names = topic_names_of_queue(&queue.name, queue.topic);
    let name = names.find(|name| is_possible(image.topic_colliding_with(name.as_str()), name.clone()));
    let name = name.ok_or(MetadataError::TopicIdUsed { topic: queue.topic })?;
    let existing = image.topic_by_name(name.as_str());
    if let Some(topic) = existing {
        check_partitions(queue, topic.partition_count())?;
    }
    let existing = existing.map(|topic| topic.id);
    let queue =
        Queue { topic: existing.unwrap_or(queue.topic), owns_topic: existing.is_none(), ..queue.clone() };
    let (id, mut routing) = (queue.topic, Routing::clone(image.routing()));
    routing.change(&RoutingChange::DeclareQueue(queue))?;
    let (effect, change) = changed(routing);
    let (mut effects, mut changes) = (Vec::new(), Vec::new());
    if existing.is_none() {
        let settings = QUEUE_TOPIC_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let new = NewTopic {
            id,
            name: name.as_str(),
            placement: &[replicas.to_vec()],
            overrides: &settings.into(),
            internal: false,
            at,
        };
        // The topics of queues have other defaults, so the new topic must already belong to its queue.
        let mut image = image.clone();
        image.put(effect.clone());
        let created = create_topic::create(&image, new)?;
        (effects, changes) = (created.effects, created.changes);
    }
    effects.push(effect);
    changes.push(change);
    Ok(Decision::done(effects, changes))
}

/// Rejects a partition count other than 1 for a queue's topic. A queue reads only the first partition, so
/// records in other partitions would never be delivered.
pub(super) fn check_partitions(queue: &Queue, partitions: u32) -> Result<(), RoutingError> {
    match partitions {
        1 => Ok(()),
        _ => Err(RoutingError::SeveralPartitions { name: queue.name.clone(), partitions }),
    }
}

/// If a deleted topic stored a queue, returns the change that deletes this queue.
pub(super) fn without_topic(
    image: &MetadataImage,
    topic: TopicId,
) -> Result<Option<(Effect, MetadataChange)>, MetadataError> {
    let Some(queue) = image.routing().queue_of_topic(topic) else { return Ok(None) };
    let mut routing = Routing::clone(image.routing());
    routing.change(&RoutingChange::DeleteQueue { name: queue.name.clone(), topic })?;
    Ok(Some(changed(routing)))
}

fn changed(routing: Routing) -> (Effect, MetadataChange) {
    (Effect::Routing(Arc::new(routing)), MetadataChange::RoutingChanged)
}
