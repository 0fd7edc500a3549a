//! `DescribeTopicPartitions`: describes topics like `Metadata`, but in pages, because a topic can have too many
//! partitions for one response.

use std::collections::BTreeSet;

use highwater_access::Resource;
use highwater_gateway::{PartitionDescription, TopicDescription};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use highwater_types::Gather as _;
use highwater_types::limits::KAFKA_PARTITIONS_PER_PAGE_MAX;

use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::{authorized_operations as operations, errors};

impl Handler {
    pub(crate) fn describe_topic_partitions(
        &self,
        call: &Call,
        request: DescribeTopicPartitionsRequest,
    ) -> DescribeTopicPartitionsResponse {
        let limit = usize::try_from(request.response_partition_limit).unwrap_or(0);
        let start = request.cursor.unwrap_or(Cursor { topic_name: String::new(), partition_index: 0 });
        let first = usize::try_from(start.partition_index);
        let (Ok(first), true) = (first, limit > 0) else {
            let failed = |name| failed(name, Kafka::InvalidRequest);
            let topics = request.topics.into_iter().map(|topic| failed(topic.name));
            return DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() };
        };
        // If the request contains no topic names, describe all topics.
        let asked: BTreeSet<String> = match request.topics.is_empty() {
            true => call.session.topic_names().iter().map(|name| name.as_str().to_owned()).gather(),
            false => request.topics.into_iter().map(|topic| topic.name).gather(),
        };
        let mut room = limit.min(KAFKA_PARTITIONS_PER_PAGE_MAX);
        let mut response = DescribeTopicPartitionsResponse::default();
        for name in asked.into_iter().filter(|name| *name >= start.topic_name) {
            let skipped = if name == start.topic_name { first } else { 0 };
            if room == 0 {
                response.next_cursor = Some(Cursor { topic_name: name, partition_index: 0 });
                break;
            }
            let topic = match call.describe_topic(&name) {
                Ok(topic) if !topic.summary.internal => topic,
                Ok(_) => {
                    response.topics.push(failed(name, Kafka::UnknownTopicOrPartition));
                    continue;
                }
                Err(error) => {
                    response.topics.push(failed(name, errors::code(&error)));
                    continue;
                }
            };
            let end = topic.partitions.len().min(skipped.saturating_add(room));
            let page = topic.partitions.get(skipped..end).unwrap_or_default();
            room -= page.len();
            response.topics.push(self.topic_page(call, &topic, page));
            if end < topic.partitions.len() {
                response.next_cursor = Some(Cursor { topic_name: name, partition_index: wire_index(end) });
                break;
            }
        }
        response
    }

    fn topic_page(
        &self,
        call: &Call,
        topic: &TopicDescription,
        page: &[PartitionDescription],
    ) -> DescribeTopicPartitionsResponseTopic {
        let partitions = page.iter().map(|partition| {
            let partition = self.describe_partition(partition);
            DescribeTopicPartitionsResponsePartition {
                error_code: partition.error_code,
                partition_index: partition.partition_index,
                leader_id: partition.leader_id,
                leader_epoch: partition.leader_epoch,
                replica_nodes: partition.replica_nodes,
                isr_nodes: partition.isr_nodes,
                // Only a replica that has all acknowledged records can be elected, so there is no separate list
                // of eligible replicas.
                eligible_leader_replicas: Some(Vec::new()),
                last_known_elr: Some(Vec::new()),
                offline_replicas: partition.offline_replicas,
            }
        });
        DescribeTopicPartitionsResponseTopic {
            name: Some(topic.summary.name.clone()),
            topic_id: topic.summary.id.0,
            partitions: partitions.collect(),
            topic_authorized_operations: operations::allowed(call, Resource::topic(&topic.summary.name)),
            ..Default::default()
        }
    }
}

fn failed(name: String, error: Kafka) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic { error_code: error.code(), name: Some(name), ..Default::default() }
}
