//! `AlterShareGroupOffsets` and `DeleteShareGroupOffsets`: reset or forget the progress of a share group (KIP-932).

use highwater_gateway::{PartitionRef, TopicRef, to};
use highwater_kafka_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use highwater_kafka_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use highwater_kafka_wire::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
};
use highwater_types::Offset;

use crate::handler::Call;
use crate::list_offsets::partition_index;
use crate::rejection::{Rejection, outcome};

pub(crate) async fn alter(
    call: &Call,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let starts = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|asked| {
            let (topic, index) = (TopicRef::named(&topic.topic_name), partition_index(asked.partition_index));
            (PartitionRef { topic, index }, Offset(asked.start_offset))
        })
    });
    let starts = starts.collect();
    let reset = async {
        let (grant, _) = call.group(to::SetOffsets, &request.group_id)?;
        grant.reset_share_offsets(starts).await.map_err(Rejection::of_group)
    };
    let mut results = match reset.await {
        Ok(results) => results.into_iter(),
        Err(rejection) => {
            let (error_code, error_message) = outcome(Err(rejection));
            return AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
        }
    };
    let responses = request.topics.into_iter().map(|alter::RequestTopic { topic_name, partitions }| {
        let mut topic = alter::ResponseTopic { topic_name, ..Default::default() };
        for (alter::RequestPartition { partition_index, .. }, result) in
            partitions.into_iter().zip(&mut results)
        {
            topic.topic_id = result.as_ref().map_or(topic.topic_id, |id| id.0);
            let (error_code, error_message) = outcome(result.map(drop).map_err(Rejection::of_group));
            topic.partitions.push(alter::ResponsePartition { partition_index, error_code, error_message });
        }
        topic
    });
    AlterShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() }
}

pub(crate) async fn delete(
    call: &Call,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let topics = request.topics.iter().map(|topic| TopicRef::named(&topic.topic_name)).collect();
    let deleted = async {
        let (grant, _) = call.group(to::DeleteOffsets, &request.group_id)?;
        grant.delete_share_offsets(topics).await.map_err(Rejection::of_group)
    };
    let results = match deleted.await {
        Ok(results) => results,
        Err(rejection) => {
            let (error_code, error_message) = outcome(Err(rejection));
            return DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() };
        }
    };
    let responses =
        request.topics.into_iter().zip(results).map(|(delete::RequestTopic { topic_name }, result)| {
            let topic_id = result.as_ref().map(|id| id.0).unwrap_or_default();
            let (error_code, error_message) = outcome(result.map(drop).map_err(Rejection::of_group));
            delete::ResponseTopic { topic_name, topic_id, error_code, error_message }
        });
    DeleteShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() }
}
