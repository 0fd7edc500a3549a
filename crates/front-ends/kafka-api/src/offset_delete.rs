//! `OffsetDelete`: deletes a group's committed offsets.

use highwater_gateway::{BrokerError, PartitionRef, TopicRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};
use highwater_types::ErrorCode;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;

impl Handler {
    pub(crate) async fn offset_delete(
        &self,
        call: &Call,
        request: OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        let failed = |error: Kafka| OffsetDeleteResponse { error_code: error.code(), ..Default::default() };
        let grant = match call.group(to::DeleteOffsets, &request.group_id) {
            Ok((grant, _)) => grant,
            Err(rejection) => return failed(rejection.code),
        };
        let partitions = request.topics.iter().flat_map(partitions_of).collect();
        let mut results = match grant.delete_offsets(partitions).await {
            Ok(results) => results.into_iter(),
            Err(error) => return failed(errors::group_code(&error)),
        };
        let topics = request.topics.into_iter().map(|OffsetDeleteRequestTopic { name, partitions }| {
            let partitions = partitions.into_iter().zip(&mut results);
            let partitions = partitions.map(|(partition, result)| OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: result.as_ref().map_or_else(partition_code, |()| Kafka::None).code(),
            });
            OffsetDeleteResponseTopic { name, partitions: partitions.collect() }
        });
        OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
    }
}

fn partitions_of(topic: &OffsetDeleteRequestTopic) -> impl Iterator<Item = PartitionRef> {
    let named = TopicRef::named(&topic.name);
    topic.partitions.iter().map(move |partition| PartitionRef {
        topic: named.clone(),
        index: partition_index(partition.partition_index),
    })
}

fn partition_code(error: &BrokerError) -> Kafka {
    match error.code {
        ErrorCode::GroupNotEmpty => Kafka::GroupSubscribedToTopic,
        ErrorCode::UnknownTopicId => Kafka::UnknownTopicOrPartition,
        _ => errors::group_code(error),
    }
}
