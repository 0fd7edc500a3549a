//! Handles topic requests from clients with limited rights.

use highwater_access::{Operation, Resource};
use highwater_kafka::messages::{
    create_partitions, create_topics, delete_records, delete_topics, describe_producers,
    describe_topic_partitions, list_offsets, metadata, offset_for_leader_epoch,
};
use highwater_kafka::{ErrorCode as Kafka, Frame};
use uuid::Uuid;

use super::{message, split};
use crate::access::permissions::may_create_topic;
use crate::kafka::authorized_operations as operations;
use crate::kafka::handler::{Call, Handler};

impl Handler {
    pub(super) async fn limited_metadata(&self, call: &Call, mut request: metadata::MetadataRequest) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let wants_operations = request.include_topic_authorized_operations;
        let (mut denied, mut is_nothing_left) = (Vec::new(), false);
        if let Some(topics) = request.topics.take() {
            let name = |topic: &metadata::MetadataRequestTopic| {
                self.name_of(topic.name.as_deref().unwrap_or_default(), topic.topic_id)
            };
            let may_create = request.allow_auto_topic_creation && self.options.auto_create_topics;
            let (allowed, refused) = split(topics, |topic| {
                let name = name(topic);
                let is_known = || self.broker.topics().describe(&name, false).is_ok();
                call.topic(Operation::Describe, &name)
                    && (!may_create || is_known() || may_create_topic(&call.rights, &name).is_ok())
            });
            denied = refused;
            is_nothing_left = allowed.is_empty() && !denied.is_empty();
            request.topics = Some(allowed);
        }
        let mut response = self.metadata(call, request).await;
        // The client has no access to any of the requested topics, so the filtered request contains an empty
        // list. In version 0, an empty list means all topics, so remove them from the response.
        if is_nothing_left {
            response.topics.clear();
        }
        response.topics.retain(|topic| topic.name.as_ref().is_none_or(|name| call.rights.lists_topic(name)));
        if wants_operations {
            for topic in &mut response.topics {
                let name = topic.name.clone().unwrap_or_default();
                topic.topic_authorized_operations =
                    operations::allowed(&call.rights, operations::TOPIC, Resource::topic(&name));
            }
        }
        response.topics.extend(denied.into_iter().map(|asked| {
            let is_named = asked.topic_id.is_nil();
            let error_code = if is_named { topic } else { Kafka::UnknownTopicId.code() };
            let name = asked.name.filter(|_| is_named);
            metadata::MetadataResponseTopic { error_code, name, topic_id: asked.topic_id, ..Default::default() }
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_describe_topic_partitions(
        &self,
        call: &Call,
        mut request: describe_topic_partitions::DescribeTopicPartitionsRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let asked = std::mem::take(&mut request.topics);
        if asked.is_empty() {
            let names = self.broker.topics().names();
            let named = names.iter().filter(|name| call.rights.lists_topic(name.as_str()));
            let named =
                named.map(|name| describe_topic_partitions::TopicRequest { name: name.as_str().to_owned() });
            request.topics = named.collect();
        }
        let (allowed, denied) = split(asked, |asked| call.topic(Operation::Describe, &asked.name));
        request.topics.extend(allowed);
        let mut response = match request.topics.is_empty() {
            true => Default::default(),
            false => self.describe_topic_partitions(request),
        };
        response.topics.extend(denied.into_iter().map(|asked| {
            describe_topic_partitions::DescribeTopicPartitionsResponseTopic {
                error_code: topic,
                name: Some(asked.name),
                ..Default::default()
            }
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_list_offsets(
        &self,
        call: &Call,
        mut request: list_offsets::ListOffsetsRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let (allowed, denied) = split(request.topics, |asked| call.topic(Operation::Describe, &asked.name));
        request.topics = allowed;
        let mut response = self.list_offsets(call, request).await;
        response.topics.extend(denied.into_iter().map(|asked| {
            let partitions = asked.partitions.iter().map(|partition| {
                let partition_index = partition.partition_index;
                list_offsets::ListOffsetsPartitionResponse {
                    partition_index,
                    error_code: topic,
                    ..Default::default()
                }
            });
            list_offsets::ListOffsetsTopicResponse { partitions: partitions.collect(), name: asked.name }
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_offset_for_leader_epoch(
        &self,
        call: &Call,
        mut request: offset_for_leader_epoch::OffsetForLeaderEpochRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let (allowed, denied) = split(request.topics, |asked| call.topic(Operation::Describe, &asked.topic));
        request.topics = allowed;
        let mut response = self.offset_for_leader_epoch(request);
        response.topics.extend(denied.into_iter().map(|asked| {
            let partitions = asked.partitions.iter().map(|partition| {
                let partition = partition.partition;
                offset_for_leader_epoch::EpochEndOffset { error_code: topic, partition, ..Default::default() }
            });
            let partitions = partitions.collect();
            offset_for_leader_epoch::OffsetForLeaderTopicResult { partitions, topic: asked.topic }
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_describe_producers(
        &self,
        call: &Call,
        mut request: describe_producers::DescribeProducersRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let (allowed, denied) = split(request.topics, |asked| call.topic(Operation::Read, &asked.name));
        request.topics = allowed;
        let mut response = self.describe_producers(request);
        response.topics.extend(denied.into_iter().map(|asked| {
            let partitions =
                asked.partition_indexes.iter().map(|index| describe_producers::PartitionResponse {
                    partition_index: *index,
                    error_code: topic,
                    error_message: message(),
                    ..Default::default()
                });
            describe_producers::TopicResponse { partitions: partitions.collect(), name: asked.name }
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_create_topics(
        &self,
        call: &Call,
        mut request: create_topics::CreateTopicsRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let may_create = |asked: &create_topics::CreatableTopic| may_create_topic(&call.rights, &asked.name);
        let (allowed, denied) = split(request.topics, |asked| may_create(asked).is_ok());
        request.topics = allowed;
        let mut response = self.create_topics(request).await;
        response.topics.extend(denied.into_iter().map(|asked| create_topics::CreatableTopicResult {
            name: asked.name,
            error_code: topic,
            error_message: message(),
            configs: Some(Vec::new()),
            ..Default::default()
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_create_partitions(
        &self,
        call: &Call,
        mut request: create_partitions::CreatePartitionsRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let (allowed, denied) = split(request.topics, |asked| call.topic(Operation::Alter, &asked.name));
        request.topics = allowed;
        let mut response = self.create_partitions(request).await;
        response.results.extend(denied.into_iter().map(|asked| {
            create_partitions::CreatePartitionsTopicResult {
                name: asked.name,
                error_code: topic,
                error_message: message(),
            }
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_delete_topics(
        &self,
        call: &Call,
        mut request: delete_topics::DeleteTopicsRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let named = std::mem::take(&mut request.topic_names).into_iter();
        let named =
            named.map(|name| delete_topics::DeleteTopicState { name: Some(name), topic_id: Uuid::nil() });
        let topics = request.topics.into_iter().chain(named).collect();
        let (allowed, denied) = split(topics, |asked: &delete_topics::DeleteTopicState| {
            let name = self.name_of(asked.name.as_deref().unwrap_or_default(), asked.topic_id);
            call.topic(Operation::Delete, &name)
        });
        request.topics = allowed;
        let mut response = self.delete_topics(request).await;
        response.responses.extend(denied.into_iter().map(|asked| delete_topics::DeletableTopicResult {
            name: asked.name,
            topic_id: asked.topic_id,
            error_code: topic,
            error_message: message(),
        }));
        call.respond(&response)
    }

    pub(super) async fn limited_delete_records(
        &self,
        call: &Call,
        mut request: delete_records::DeleteRecordsRequest,
    ) -> Frame {
        let topic = Kafka::TopicAuthorizationFailed.code();
        let (allowed, denied) = split(request.topics, |asked| call.topic(Operation::Delete, &asked.name));
        request.topics = allowed;
        let mut response = self.delete_records(request).await;
        response.topics.extend(denied.into_iter().map(|asked| {
            let partitions = asked.partitions.iter().map(|partition| {
                let partition_index = partition.partition_index;
                delete_records::DeleteRecordsPartitionResult {
                    partition_index,
                    low_watermark: -1,
                    error_code: topic,
                }
            });
            delete_records::DeleteRecordsTopicResult { partitions: partitions.collect(), name: asked.name }
        }));
        call.respond(&response)
    }
}
