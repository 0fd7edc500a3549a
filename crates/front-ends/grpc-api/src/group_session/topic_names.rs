//! Topic names for messages about assigned partitions.

use std::collections::BTreeMap;

use highwater_consumer_groups::PartitionSet;
use highwater_gateway::BrokerError;
use highwater_gateway::convert::{by_topic, topic_id};
use highwater_proto::v1;
use highwater_types::{PartitionId, PartitionIndex, TopicId};

/// Names of the topics in a member's assignment. Keeps the last known name of a deleted topic.
#[derive(Debug, Clone, Default)]
pub(super) struct TopicNames(BTreeMap<TopicId, String>);

impl TopicNames {
    /// Stores the topic names from an assignment and returns the assigned partitions.
    pub(super) fn learn(&mut self, assignment: v1::GroupAssignment) -> Result<PartitionSet, BrokerError> {
        let mut partitions = Vec::new();
        for v1::TopicPartitions { topic, topic_id: id, partitions: indexes } in assignment.topics {
            let id = topic_id(&id)?;
            if !topic.is_empty() {
                self.0.insert(id, topic);
            }
            let partition = |index| PartitionId { topic: id, index: PartitionIndex(index) };
            partitions.extend(indexes.into_iter().map(partition));
        }
        Ok(partitions.into())
    }

    /// Removes the names of all topics that have no partition in `partitions`.
    pub(super) fn keep(&mut self, partitions: &PartitionSet) {
        self.0.retain(|topic, _| partitions.iter().any(|partition| partition.topic == *topic));
    }

    /// Returns the name of a topic, or an empty string if it is unknown.
    pub(super) fn name(&self, topic: TopicId) -> &str {
        self.0.get(&topic).map_or("", String::as_str)
    }

    /// Groups partitions by topic.
    pub(super) fn group(&self, partitions: &PartitionSet) -> Vec<v1::TopicPartitions> {
        by_topic(partitions.as_slice(), |partition| self.name(partition.topic).to_owned())
    }
}
