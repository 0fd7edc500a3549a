//! `OffsetFetch`: returns the offsets at which groups resume reading.
//!
//! If a partition is added to a topic of a group that commits, its consumers get offset 0 until the first commit.
//! Otherwise, `auto.offset.reset=latest` would skip the partition's first records, as happens in Kafka.

use futures_util::future::join_all;
use highwater_consumer_groups::{Epoch, MemberId};
use highwater_gateway::{BrokerError, FetchedOffset, Grant, OffsetReader, PartitionRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use highwater_types::ErrorCode;
use uuid::Uuid;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;
use crate::metadata::wire_index;

/// First version that can return an error code for the whole group.
const GROUP_ERROR_SINCE: i16 = 2;
/// First version in which one request can contain several groups.
const BATCHED_SINCE: i16 = 8;

impl Handler {
    pub(crate) async fn offset_fetch(&self, call: &Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
        if call.version.number >= BATCHED_SINCE {
            let groups = request
                .groups
                .into_iter()
                .map(|group| self.offsets_of_group(call, group, request.require_stable));
            return OffsetFetchResponse { groups: join_all(groups).await, ..Default::default() };
        }
        let topics = request.topics.map(|topics| topics.into_iter().map(current_format).collect::<Vec<_>>());
        let wanted = topics.clone().unwrap_or_default();
        let group = OffsetFetchRequestGroup { group_id: request.group_id, topics, ..Default::default() };
        let mut group = self.offsets_of_group(call, group, request.require_stable).await;
        if call.version.number < GROUP_ERROR_SINCE && group.error_code != Kafka::None.code() {
            let error = group.error_code;
            group.topics = wanted.into_iter().map(|topic| without_offsets(topic, error)).collect();
        }
        OffsetFetchResponse {
            topics: group.topics.into_iter().map(old_format).collect(),
            error_code: group.error_code,
            ..Default::default()
        }
    }

    async fn offsets_of_group(
        &self,
        call: &Call,
        group: OffsetFetchRequestGroup,
        needs_stable: bool,
    ) -> OffsetFetchResponseGroup {
        let group_id = group.group_id.clone();
        match self.read_offsets(call, group, needs_stable).await {
            Ok(topics) => OffsetFetchResponseGroup { group_id, topics, ..Default::default() },
            Err(error) => OffsetFetchResponseGroup { group_id, error_code: error.code(), ..Default::default() },
        }
    }

    async fn read_offsets(
        &self,
        call: &Call,
        group: OffsetFetchRequestGroup,
        needs_stable: bool,
    ) -> Result<Vec<OffsetFetchResponseTopics>, Kafka> {
        let (grant, _) = call.group(to::DescribeGroup, &group.group_id)?;
        if let (Some(member), Ok(epoch)) = (&group.member_id, u32::try_from(group.member_epoch)) {
            let member = MemberId::new(member).map_err(|_| Kafka::UnknownMemberId)?;
            let checked = grant.check_member(member, Epoch(epoch)).await;
            checked.map_err(|error| errors::commit_code(&error))?;
        }
        let reader =
            OffsetReader::Kafka { client_id: call.caller.client_id.clone(), host: call.caller.host_text() };
        match group.topics {
            Some(topics) => self.read_offsets_of(&grant, topics, reader, needs_stable).await,
            None => self.read_all_offsets(&grant, reader, needs_stable).await,
        }
    }

    async fn read_all_offsets(
        &self,
        grant: &Grant<'_, to::DescribeGroup>,
        reader: OffsetReader,
        needs_stable: bool,
    ) -> Result<Vec<OffsetFetchResponseTopics>, Kafka> {
        let fetched = grant.fetch_offsets(Vec::new(), reader).await;
        let fetched = fetched.map_err(|error| errors::group_code(&error))?;
        let mut topics: Vec<OffsetFetchResponseTopics> = Vec::new();
        for offset in fetched.into_iter().flatten() {
            // The name is missing only if the topic has just been deleted.
            let Some(name) = offset.topic.clone() else { continue };
            let (topic_id, partition) = (offset.partition.topic.0, wire_index(offset.partition.index.0));
            let partition = response(partition, Ok(offset), topic_id, needs_stable);
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(OffsetFetchResponseTopics { name, topic_id, partitions: vec![partition] }),
            }
        }
        Ok(topics)
    }

    async fn read_offsets_of(
        &self,
        grant: &Grant<'_, to::DescribeGroup>,
        topics: Vec<OffsetFetchRequestTopics>,
        reader: OffsetReader,
        needs_stable: bool,
    ) -> Result<Vec<OffsetFetchResponseTopics>, Kafka> {
        let mut responses = Vec::with_capacity(topics.len());
        let (mut known, mut partitions) = (Vec::new(), Vec::new());
        for topic in topics {
            let Ok(named) = self.topic_ref(&topic.name, topic.topic_id) else {
                responses.push(without_offsets(topic, Kafka::UnknownTopicId.code()));
                continue;
            };
            partitions.extend(
                topic
                    .partition_indexes
                    .iter()
                    .map(|index| PartitionRef { topic: named.clone(), index: partition_index(*index) }),
            );
            known.push((responses.len(), topic.partition_indexes));
            responses.push(OffsetFetchResponseTopics {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: Vec::new(),
            });
        }
        // Do not ask the broker, because it interprets an empty list as all partitions.
        if partitions.is_empty() {
            return Ok(responses);
        }
        let fetched = grant.fetch_offsets(partitions, reader).await;
        let mut fetched = fetched.map_err(|error| errors::group_code(&error))?.into_iter();
        for (place, indexes) in known {
            let topic = &mut responses[place];
            let partitions = indexes.into_iter().zip(&mut fetched);
            topic.partitions = partitions
                .map(|(index, offset)| response(index, offset, topic.topic_id, needs_stable))
                .collect();
        }
        Ok(responses)
    }
}

/// Returns the response for one partition. `topic_id` is nil if the request contains the topic's name.
fn response(
    partition_index: i32,
    fetched: Result<FetchedOffset, BrokerError>,
    topic_id: Uuid,
    needs_stable: bool,
) -> OffsetFetchResponsePartitions {
    let found = match fetched.and_then(|found| if needs_stable { found.stable() } else { Ok(found) }) {
        Ok(found) => found,
        Err(error) => {
            let is_unknown =
                matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
            // Kafka does not check whether the topic exists. It only reports that there is no committed offset.
            let code = if is_unknown && topic_id.is_nil() { Kafka::None } else { errors::group_code(&error) };
            return without_offset(partition_index, code.code());
        }
    };
    let committed = found.committed.as_ref();
    // Some clients commit -1 or -2 to start at the end or at the beginning, and expect to read these values
    // back.
    let offset = committed.map(|committed| committed.offset).or(found.offset);
    OffsetFetchResponsePartitions {
        committed_offset: offset.map_or(-1, |offset| offset.0),
        committed_leader_epoch: committed.and_then(|offset| offset.leader_epoch).map_or(-1, |epoch| epoch.0),
        metadata: Some(committed.map(|offset| offset.metadata.clone()).unwrap_or_default()),
        ..without_offset(partition_index, Kafka::None.code())
    }
}

fn without_offset(partition_index: i32, error_code: i16) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        metadata: Some(String::new()),
        error_code,
        ..Default::default()
    }
}

fn without_offsets(topic: OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopics {
    let partitions =
        topic.partition_indexes.into_iter().map(|index| without_offset(index, error_code)).collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
}

/// Converts a topic in the format of request versions below 8 to the current format.
fn current_format(topic: OffsetFetchRequestTopic) -> OffsetFetchRequestTopics {
    let OffsetFetchRequestTopic { name, partition_indexes } = topic;
    OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() }
}

/// Converts a topic to the format used in response versions below 8.
fn old_format(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}
