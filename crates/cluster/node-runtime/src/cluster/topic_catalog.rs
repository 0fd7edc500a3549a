//! Provides the cluster's topics to the group coordinators.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_consumer_groups::share::QueueRules;
use highwater_consumer_groups::{GroupName, GroupTimeouts, TopicCatalog, TopicPartitions};
use highwater_controller::{MetadataImage, TopicRecord};
use highwater_group_coordinator::{Catalog, CoordinatorError, Topics};
use highwater_routing::Overflow;
use highwater_types::dynamic_settings::{
    CONSUMER_ASSIGNMENT_INTERVAL, CONSUMER_HEARTBEAT_INTERVAL, CONSUMER_SESSION_TIMEOUT,
    SHARE_AUTO_OFFSET_RESET,
};
use highwater_types::{TopicId, TopicName};
use tokio::sync::watch;

use crate::cluster::Cluster;

/// Provides the topics in the local metadata.
pub struct ClusterTopics(pub Arc<Cluster>);

#[async_trait]
impl Topics for ClusterTopics {
    fn catalog(&self) -> Catalog {
        topic_catalog(self.0.image())
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.0.watch_topics()
    }

    async fn refresh(&self) -> Result<(), CoordinatorError> {
        let refreshed = self.0.refresh().await;
        refreshed.map_err(|error| CoordinatorError::OutcomeUnknown { reason: error.to_string() })
    }
}

/// Returns the topics that consumer groups can read, according to a metadata image. Excludes internal topics.
pub(crate) fn topic_catalog(image: Arc<MetadataImage>) -> Catalog {
    Arc::new(ImageCatalog(image))
}

#[derive(Debug)]
struct ImageCatalog(Arc<MetadataImage>);

impl TopicCatalog for ImageCatalog {
    fn by_name(&self, name: &TopicName) -> Option<TopicPartitions> {
        self.0.topic_by_name(name.as_str()).and_then(|topic| partitions(topic))
    }

    fn by_id(&self, topic: TopicId) -> Option<TopicPartitions> {
        self.0.topic(topic).and_then(|topic| partitions(topic))
    }

    fn queue_rules(&self, topic: TopicId) -> Option<QueueRules> {
        let properties = &self.0.hosts().queue_of_topic(topic).filter(|queue| !queue.is_stream())?.properties;
        let options = &properties.options;
        let drops_oldest = options.overflow == Overflow::DropHead;
        let messages_max = options.messages_max.filter(|_| drops_oldest);
        // Compaction removes messages that the coordinator still counts, so the upkeep must measure such a queue.
        let is_compacted = self.0.topic(topic).is_some_and(|topic| topic.config.cleanup_policy.compacts());
        Some(QueueRules {
            waiting_max: messages_max.filter(|_| !is_compacted),
            is_limited_by_upkeep: (drops_oldest && options.bytes_max.is_some())
                || (is_compacted && messages_max.is_some()),
            has_dead_letters: options.dead_letter_exchange.is_some(),
            has_single_consumer: options.has_single_active_consumer,
            has_priorities: options.priority_max.is_some(),
            is_ordered: options.order_by.is_some(),
            returns_max: options.delivery_limit,
            // A durable queue stays, as it does when RabbitMQ restarts.
            logs_first_consumer: properties.is_auto_delete && !properties.is_durable,
        })
    }

    fn timeouts(&self, group: &GroupName) -> GroupTimeouts {
        let own = |setting| self.0.settings().duration_of_group(group.as_str(), setting);
        GroupTimeouts {
            session_timeout: own(CONSUMER_SESSION_TIMEOUT),
            heartbeat_interval: own(CONSUMER_HEARTBEAT_INTERVAL),
            assignment_interval: own(CONSUMER_ASSIGNMENT_INTERVAL),
        }
    }

    fn retention(&self, topic: TopicId) -> Duration {
        let on_leader = |record: &Arc<TopicRecord>| self.0.topic_on(record.partitions[0].replicas[0], topic);
        // An unknown topic may be new or may return. If it is gone, its offsets are deleted with it.
        let Some(record) = self.0.topic(topic).and_then(on_leader) else { return Duration::MAX };
        let retention_ms =
            record.config.retention_ms.filter(|_| record.config.cleanup_policy.deletes_segments());
        retention_ms.map_or(Duration::MAX, |ms| Duration::from_millis(ms.unsigned_abs()))
    }

    fn may_return(&self, topic: TopicId) -> bool {
        self.0.deleted_topic(topic).is_some_and(|deleted| deleted.restorable.is_some())
    }

    fn may_return_as_queue(&self, topic: TopicId) -> bool {
        // A new topic with the name needs the share group for itself.
        let deleted = self.0.deleted_topic(topic).filter(|deleted| deleted.queue.is_some());
        deleted.is_some_and(|deleted| self.0.topic_by_name(deleted.name.as_str()).is_none())
    }

    fn starts_at_end(&self, group: &GroupName) -> bool {
        self.0.settings().of_group(group.as_str(), SHARE_AUTO_OFFSET_RESET) == Some("latest")
    }
}

fn partitions(topic: &TopicRecord) -> Option<TopicPartitions> {
    let partitions = TopicPartitions { topic: topic.id, count: topic.partition_count() };
    (!topic.name.is_internal()).then_some(partitions)
}
