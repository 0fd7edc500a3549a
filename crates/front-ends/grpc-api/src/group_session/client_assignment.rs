//! Tracks which partitions a session's client believes it owns. The client can commit offsets only for these
//! partitions, and must release them when they are revoked. Performs no I/O.
//!
//! A partition belongs to the client from the moment the "assigned" message is sent until the client releases
//! the partition or is notified of its loss.

use std::collections::BTreeMap;

use highwater_consumer_groups::PartitionSet;
use highwater_gateway::convert::{by_topic, topic_id};
use highwater_proto::v1;
use highwater_types::{PartitionId, PartitionIndex, TopicId};

/// Partitions that belong to the client.
#[derive(Debug, Default)]
pub(super) struct ClientAssignment {
    told: BTreeMap<PartitionId, Told>,
    /// Maps the name of each topic in the client's assignment to its id. If a topic was deleted and recreated,
    /// the client might own partitions of both the old and the new topic. The name then maps to the new topic.
    named: BTreeMap<String, TopicId>,
}

/// State of a partition as last reported to the client.
#[derive(Debug, PartialEq, Eq)]
struct Told {
    topic: String,
    is_revoked: bool,
}

impl ClientAssignment {
    /// Adds a partition. The caller must then notify the client of the assignment.
    pub(super) fn assign(&mut self, partition: PartitionId, topic: &str) {
        self.named.insert(topic.to_owned(), partition.topic);
        self.told.insert(partition, Told { topic: topic.to_owned(), is_revoked: false });
    }

    /// Revokes partitions. Returns two sets: the partitions that the client must release, as API messages, and
    /// the partitions that were never reported to the client and can be released immediately.
    pub(super) fn revoke(&mut self, partitions: &PartitionSet) -> (Vec<v1::TopicPartitions>, PartitionSet) {
        let (known, unknown): (Vec<_>, Vec<_>) =
            partitions.iter().partition(|partition| self.told.contains_key(partition));
        for partition in &known {
            if let Some(told) = self.told.get_mut(partition) {
                told.is_revoked = true;
            }
        }
        (self.describe(&known), unknown.into())
    }

    /// Removes lost partitions. Returns those that had been reported to the client, as API messages.
    pub(super) fn lose(&mut self, partitions: &PartitionSet) -> Vec<v1::TopicPartitions> {
        let known: Vec<_> = partitions.iter().filter(|partition| self.told.contains_key(partition)).collect();
        let described = self.describe(&known);
        self.forget(&known);
        described
    }

    /// Handles a message that releases partitions. Removes and returns the revoked ones, and ignores all
    /// others.
    pub(super) fn release(&mut self, topics: &[v1::TopicPartitions]) -> PartitionSet {
        let mut released = Vec::new();
        for topic in topics {
            let found = |index: &u32| self.find(&topic.topic, &topic.topic_id, *index);
            let is_revoked =
                |partition: &PartitionId| self.told.get(partition).is_some_and(|told| told.is_revoked);
            released.extend(topic.partitions.iter().filter_map(found).filter(is_revoked));
        }
        self.forget(&released);
        released.into()
    }

    /// Finds a partition by its topic id, or by its topic name if `id` is empty. Returns `None` if the
    /// partition does not belong to the client.
    pub(super) fn find(&self, topic: &str, id: &str, partition: u32) -> Option<PartitionId> {
        let topic_id = match id {
            "" => *self.named.get(topic)?,
            id => topic_id(id).ok()?,
        };
        let partition = PartitionId { topic: topic_id, index: PartitionIndex(partition) };
        self.told.contains_key(&partition).then_some(partition)
    }

    fn forget(&mut self, partitions: &[PartitionId]) {
        partitions.iter().for_each(|partition| drop(self.told.remove(partition)));
        let told = &self.told;
        self.named.retain(|_, topic| told.keys().any(|partition| partition.topic == *topic));
    }

    fn describe(&self, partitions: &[PartitionId]) -> Vec<v1::TopicPartitions> {
        by_topic(partitions, |partition| {
            self.told.get(partition).map(|told| told.topic.clone()).unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn partition(topic: u128, index: u32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) }
    }

    fn set(partitions: &[PartitionId]) -> PartitionSet {
        partitions.to_vec().into()
    }

    fn named(topic: &str, topic_id: &str, partitions: &[u32]) -> v1::TopicPartitions {
        let (topic, topic_id) = (topic.to_owned(), topic_id.to_owned());
        v1::TopicPartitions { topic, topic_id, partitions: partitions.to_vec() }
    }

    #[test]
    fn partitions_that_the_client_never_knew_of_are_released_at_once() {
        let mut client_assignment = ClientAssignment::default();
        client_assignment.assign(partition(1, 0), "orders");
        let id = partition(1, 0).topic.to_string();
        let (told, given_up) = client_assignment.revoke(&set(&[partition(1, 0), partition(1, 1)]));
        assert_eq!(told, [named("orders", &id, &[0])]);
        assert_eq!(given_up, set(&[partition(1, 1)]));
    }

    #[test]
    fn only_revoked_partitions_are_released_and_only_once() {
        let mut client_assignment = ClientAssignment::default();
        client_assignment.assign(partition(1, 0), "orders");
        client_assignment.assign(partition(1, 1), "orders");
        let _ = client_assignment.revoke(&set(&[partition(1, 0)]));
        let said = [named("orders", "", &[0, 1, 7]), named("others", "", &[0])];
        assert_eq!(client_assignment.release(&said), set(&[partition(1, 0)]));
        assert!(client_assignment.release(&said).is_empty());
        assert_eq!(client_assignment.find("orders", "", 1), Some(partition(1, 1)));
        assert_eq!(client_assignment.find("orders", "", 0), None);
    }

    #[test]
    fn a_topic_name_means_the_newest_topic_and_an_id_any_topic() {
        let mut client_assignment = ClientAssignment::default();
        client_assignment.assign(partition(1, 0), "orders");
        client_assignment.assign(partition(2, 0), "orders");
        let old = partition(1, 0).topic.to_string();
        assert_eq!(client_assignment.find("orders", "", 0), Some(partition(2, 0)));
        assert_eq!(client_assignment.find("orders", &old, 0), Some(partition(1, 0)));
        assert_eq!(client_assignment.lose(&set(&[partition(1, 0)])), [named("orders", &old, &[0])]);
        assert_eq!(client_assignment.find("orders", &old, 0), None);
    }
}
