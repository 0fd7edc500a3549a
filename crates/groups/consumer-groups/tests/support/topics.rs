//! A mutable topic catalog for tests.

use std::collections::BTreeMap;

use highwater_consumer_groups::share::QueueRules;
use highwater_consumer_groups::{GroupName, GroupTimeouts, TopicCatalog, TopicPartitions};
use highwater_types::{PartitionId, PartitionIndex, TopicId, TopicName};
use uuid::Uuid;

/// Existing topics. Ids are 1, 2, … in order of creation.
#[derive(Debug, Clone, Default)]
pub(crate) struct Topics {
    live: BTreeMap<TopicName, TopicPartitions>,
    names: Vec<TopicName>,
    /// Rules of all topics, if they belong to queues.
    pub(crate) rules: Option<QueueRules>,
    /// Timeouts of all groups.
    pub(crate) timeouts: GroupTimeouts,
}

impl Topics {
    /// Creates a topic, or adds partitions to it.
    pub(crate) fn put(&mut self, name: &str, count: u32) -> TopicName {
        let name = TopicName::new(name).unwrap();
        match self.live.get_mut(&name) {
            Some(known) => known.count = count,
            None => {
                self.names.push(name.clone());
                let topic = TopicId(Uuid::from_u128(self.names.len() as u128));
                self.live.insert(name.clone(), TopicPartitions { topic, count });
            }
        }
        name
    }

    pub(crate) fn delete(&mut self, name: &str) -> TopicId {
        self.live.remove(name).expect("the topic is there").topic
    }

    /// Parses a partition: `orders:3` for the existing topic `orders`, or `orders'1:3` for the topic `orders`
    /// with id 1, which may have been deleted.
    pub(crate) fn partition(&self, text: &str) -> PartitionId {
        let (topic, index) = text.split_once(':').expect("topic:partition");
        let topic = match topic.split_once('\'') {
            Some((_, life)) => TopicId(Uuid::from_u128(life.parse().unwrap())),
            None => self.live.get(topic).expect("the topic is there").topic,
        };
        PartitionId { topic, index: PartitionIndex(index.parse().unwrap()) }
    }

    /// Returns the name that scenarios use for a topic. For a deleted topic, the name includes the id.
    pub(crate) fn label(&self, topic: TopicId) -> String {
        let number = topic.0.as_u128() as usize;
        let name = &self.names[number - 1];
        match self.live.get(name).is_some_and(|known| known.topic == topic) {
            true => name.to_string(),
            false => format!("{name}'{number}"),
        }
    }
}

impl TopicCatalog for Topics {
    fn by_name(&self, name: &TopicName) -> Option<TopicPartitions> {
        self.live.get(name).copied()
    }

    fn by_id(&self, topic: TopicId) -> Option<TopicPartitions> {
        self.live.values().find(|known| known.topic == topic).copied()
    }

    fn queue_rules(&self, topic: TopicId) -> Option<QueueRules> {
        self.rules.filter(|_| self.by_id(topic).is_some())
    }

    fn timeouts(&self, _: &GroupName) -> GroupTimeouts {
        self.timeouts
    }
}
