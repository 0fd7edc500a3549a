//! Describes a topic: its configs, and its partitions as known to this node.

use std::sync::Arc;

use highwater_controller::{MetadataImage, PartitionRecord, TopicRecord};
use highwater_node_runtime::cluster::find_topic;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::PartitionError;
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{ErrorCode, PartitionId, PartitionIndex};

use super::{PartitionDescription, PartitionOffsets, TopicDescription, Topics, summary};

impl Topics {
    /// Describes a topic. Only a partition's leader knows its watermarks. For partitions led by other nodes,
    /// the description contains a `NOT_LEADER` error with a leader hint instead.
    ///
    /// # Errors
    /// Returns an error if there is no topic with this name.
    pub fn describe(&self, name: &str, include_offsets: bool) -> Result<TopicDescription, BrokerError> {
        let image = self.cluster.image();
        let topic = find_topic(&image, &TopicRef::named(name))?;
        let indexes = (0..topic.partition_count()).map(PartitionIndex);
        let partitions = indexes
            .zip(&topic.partitions)
            .map(|(index, record)| self.describe_partition(&image, topic, index, record, include_offsets))
            .collect();
        let configs = topic.overrides.clone();
        let changed_defaults = image.changed_defaults(Some(self.cluster.node()), topic);
        let queue = image.hosts().queue_of_topic(topic.id).cloned();
        Ok(TopicDescription { summary: summary(topic), partitions, configs, changed_defaults, queue })
    }

    fn describe_partition(
        &self,
        image: &MetadataImage,
        topic: &Arc<TopicRecord>,
        index: PartitionIndex,
        record: &PartitionRecord,
        include_offsets: bool,
    ) -> PartitionDescription {
        let (replicas, leaving) = (record.replicas.to_vec(), record.leaving().to_vec());
        let id = PartitionId { topic: topic.id, index };
        let states = if include_offsets { self.replicas.replica_states(id, record) } else { Vec::new() };
        let described = |leader, leader_epoch, offsets| PartitionDescription {
            partition: index,
            leader,
            leader_epoch,
            replicas,
            leaving,
            out_of_sync: self.partitions.out_of_sync(id),
            states,
            offsets,
        };
        // The partitions of this topic contain consumer groups instead of records.
        if topic.name.as_str() == GROUPS_TOPIC {
            let (leader, leader_epoch) = self.partitions.leader_and_epoch(id);
            return described(leader, leader_epoch, None);
        }
        let route = match self.partitions.route_within(image, topic, index) {
            Ok(route) => route,
            Err(error) => {
                let (leader, leader_epoch) = self.partitions.leader_and_epoch(id);
                // `NOT_LEADER` only means that this node does not know the offsets. Leave out the error if no
                // offsets were requested.
                let is_elsewhere = error.code == ErrorCode::NotLeader;
                return described(
                    leader,
                    leader_epoch,
                    (!is_elsewhere || include_offsets).then_some(Err(error)),
                );
            }
        };
        let own = route.partition.status();
        let (leader, leader_epoch) =
            if own.is_serving { (own.leader, own.term.0) } else { self.partitions.leader_and_epoch(id) };
        let offsets = match own.quarantined {
            Some(reason) => {
                let message = format!("the partition is quarantined: {reason}");
                let error = BrokerError::new(ErrorCode::Quarantined, message);
                Some(Err(error.with_topic(topic.name.as_str()).with_partition(index)))
            }
            None if !include_offsets => None,
            None if !own.is_leader || leader != own.leader => {
                let not_leader = PartitionError::NotLeader { leader };
                Some(Err(self.partitions.explain(&not_leader, &route)))
            }
            None => {
                let described = route.partition.describe();
                let ends = route.partition.log_ends();
                Some(Ok(PartitionOffsets {
                    log_start: described.watermarks.log_start(),
                    high_watermark: ends.high_watermark.offset(),
                    held_back: ends.held_back(),
                    size_bytes: described.size_bytes,
                }))
            }
        };
        described(leader, leader_epoch, offsets)
    }
}
