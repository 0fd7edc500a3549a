//! Keeps a queue that has just got a record from being deleted as empty.
//!
//! The deletion is announced in the metadata before it counts the messages. The leader stores the record before it looks
//! for an announcement. So at least one of them sees the other.

use highwater_controller::{HostStep, MetadataImage};
use highwater_node_runtime::cluster::Cluster;
use highwater_node_runtime::error::BrokerError;
use highwater_routing::{DeletionStep, HostChange, RoutingChange};
use highwater_types::{ErrorCode, TimestampMs, TopicId};

/// Returns whether a deletion with `if_empty` may have missed a record that was just stored in a topic.
pub(super) fn may_be_missed(image: &MetadataImage, topic: TopicId) -> bool {
    match image.hosts().queue_of_topic(topic) {
        Some(queue) => queue.properties.is_deleted_if_empty,
        None => is_erased(image, topic),
    }
}

fn is_erased(image: &MetadataImage, topic: TopicId) -> bool {
    image.topic(topic).is_none()
        && image.deleted_topic(topic).is_none_or(|deleted| deleted.restorable.is_none())
}

/// Cancels the deletion that [`may_be_missed`] has found. Fails with `TIMEOUT` if the record must not be acknowledged,
/// because only that error allows that a consumer has got it.
pub(super) async fn keep_queue(cluster: &Cluster, topic: TopicId) -> Result<(), BrokerError> {
    let in_doubt =
        |reason: &str| BrokerError::new(ErrorCode::Timeout, format!("the records may be lost: {reason}"));
    let image = cluster.image();
    if let Some(queue) = image.hosts().queue_of_topic(topic) {
        let (name, epoch) = (queue.name.clone(), queue.properties.deletion_epoch);
        let change = RoutingChange::DeleteIfUnused { name, topic, epoch, step: DeletionStep::Cancel };
        let step =
            HostStep { change: HostChange::Routing { host: queue.host.clone(), change }, replicas: Vec::new() };
        // Only creations and deletions use the time of a command.
        let cancelled = cluster.propose(&image.command_for(vec![step], TimestampMs(0))).await;
        cancelled.map_err(|error| in_doubt(&format!("their queue is being deleted, and {error}")))?;
    }
    if is_erased(&cluster.image(), topic) {
        Err(in_doubt("their topic or queue has just been deleted"))
    } else {
        Ok(())
    }
}
