//! `DescribeShareGroupOffsets`: returns the progress of share groups in each partition (KIP-932).

use futures_util::future::join_all;
use highwater_gateway::{OffsetLookup, OffsetQuery, ShareProgress, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, RequestGroup, RequestTopic,
    ResponseGroup, ResponsePartition, ResponseTopic,
};
use highwater_types::{ErrorCode, TopicId};

use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::rejection::Rejection;

/// Value of an offset, lag or leader epoch that is not known.
const UNKNOWN: i64 = -1;

impl Handler {
    pub(crate) async fn describe_share_group_offsets(
        &self,
        call: &Call,
        request: DescribeShareGroupOffsetsRequest,
    ) -> DescribeShareGroupOffsetsResponse {
        let described = request.groups.into_iter().map(|RequestGroup { group_id, topics }| async {
            match self.progress_of_group(call, &group_id, topics).await {
                Ok(topics) => ResponseGroup { group_id, topics, ..Default::default() },
                Err(Rejection { code, message }) => ResponseGroup {
                    group_id,
                    error_code: code.code(),
                    error_message: Some(message),
                    ..Default::default()
                },
            }
        });
        DescribeShareGroupOffsetsResponse { groups: join_all(described).await, ..Default::default() }
    }

    /// Returns the group's progress in the given topics, or in all topics that it reads.
    async fn progress_of_group(
        &self,
        call: &Call,
        group: &str,
        topics: Option<Vec<RequestTopic>>,
    ) -> Result<Vec<ResponseTopic>, Rejection> {
        let started = match call.group(to::DescribeGroup, group)?.0.describe_share().await {
            Ok(described) => described.progress,
            // As in Kafka, this is no error. The group may even have members that have not fetched yet.
            Err(error) if error.code == ErrorCode::UnknownGroup => Vec::new(),
            Err(error) => return Err(Rejection::of_group(error)),
        };
        let mut found: Vec<ResponseTopic> = Vec::new();
        for progress in started {
            let topic_id = progress.partition.topic.0;
            // The name is missing only if the topic has just been deleted.
            let Some(topic_name) = self.gateway.cluster().topic_name(TopicId(topic_id)) else { continue };
            let partition = self.describe_progress(call, &topic_name, progress).await;
            match found.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => found.push(ResponseTopic { topic_name, topic_id, partitions: vec![partition] }),
            }
        }
        let Some(topics) = topics else { return Ok(found) };
        let asked = topics.into_iter().map(|RequestTopic { topic_name, partitions }| {
            let known = found.iter().find(|topic| topic.topic_name == topic_name);
            let partitions = partitions.into_iter().map(|partition_index| {
                if !call.session.rights().lists_topic(&topic_name) {
                    let error_code = Kafka::TopicAuthorizationFailed.code();
                    return ResponsePartition { error_code, ..not_started(partition_index) };
                }
                let mut known = known.into_iter().flat_map(|topic| &topic.partitions);
                let known = known.find(|partition| partition.partition_index == partition_index);
                known.cloned().unwrap_or_else(|| not_started(partition_index))
            });
            let topic_id = known.map(|topic| topic.topic_id).unwrap_or_default();
            ResponseTopic { topic_id, partitions: partitions.collect(), topic_name }
        });
        Ok(asked.collect())
    }

    /// Describes the progress in one partition. The lag is known only if this node leads the partition.
    async fn describe_progress(&self, call: &Call, topic: &str, progress: ShareProgress) -> ResponsePartition {
        let ShareProgress { partition, floor, finished } = progress;
        let lookup =
            OffsetLookup { partition: partition.index, leader_epoch: None, query: OffsetQuery::Latest };
        let listed = async {
            call.session
                .grant(to::DescribeTopic, topic)?
                .list_offsets(Some(partition.topic), vec![lookup])
                .await
        };
        let found = listed.await.ok().and_then(|listed| listed.results.into_iter().next()?.ok());
        let end = found.and_then(|found| found.offset);
        let lag =
            end.map_or(UNKNOWN, |end| end.0.saturating_sub(floor.0).saturating_sub_unsigned(finished).max(0));
        ResponsePartition { start_offset: floor.0, lag, ..not_started(wire_index(partition.index.0)) }
    }
}

/// Describes a partition that the group has not started to read.
fn not_started(partition_index: i32) -> ResponsePartition {
    ResponsePartition { partition_index, start_offset: UNKNOWN, leader_epoch: -1, ..Default::default() }
}
