//! Creates, lists, changes and deletes topics.

use highwater_broker::{AddPartitions, AddedPartitions, AlterTopic, CreateTopic, ListTopics, TopicSummary};
use highwater_proto::v1;
use highwater_types::{Gather as _, NamePart, limits};

use super::{AdminCall, AnyUser, Call, Reply, Scope};
use crate::{convert, to};

impl AdminCall for v1::CreateTopicRequest {
    type Right = to::CreateTopic;

    fn scope(&self) -> Scope<'_> {
        Scope::of_change(&self.name, self.validate_only)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let create = CreateTopic {
            name: self.name,
            partitions: Some(self.partitions).filter(|&partitions| partitions != 0),
            replication_factor: Some(self.replication_factor).filter(|&replicas| replicas != 0),
            placement: None,
            configs: self.configs.into_iter().gather(),
            validate_only: self.validate_only,
            wait_max: call.context.wait_max,
        };
        let created = call.create(create).await?;
        Ok(v1::CreateTopicResponse {
            topic_id: convert::id_text(created.id),
            partitions: created.partitions,
            replication_factor: created.replication_factor,
            metadata_version: created.metadata_version,
            partitions_pending: created.pending,
        })
    }
}

impl AdminCall for v1::ListTopicsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        let limit = convert::bytes_or(self.page_size, limits::TOPICS_PER_PAGE_MAX);
        let asked = ListTopics {
            name_prefix: self.name_prefix,
            name_part: NamePart::new(&self.name_contains),
            include_internal: self.include_internal,
            after: Some(self.page_token).filter(|token| !token.is_empty()),
            limit: limit.min(limits::TOPICS_PER_PAGE_MAX),
        };
        let listed = call.session.list_topics(&asked);
        let last = listed.topics.last().filter(|_| listed.more);
        let next_page_token = last.map(|topic| topic.name.clone()).unwrap_or_default();
        let metadata_version = listed.metadata_version;
        let topics = listed.topics.into_iter().map(summary).collect();
        Ok(v1::ListTopicsResponse { topics, next_page_token, metadata_version })
    }
}

impl AdminCall for v1::DescribeTopicsRequest {
    type Right = to::DescribeTopic;

    fn scope(&self) -> Scope<'_> {
        Scope::Topics(&self.names)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.session.describe_topics(self).await
    }
}

impl AdminCall for v1::AlterTopicConfigsRequest {
    type Right = to::AlterTopicSettings;

    fn scope(&self) -> Scope<'_> {
        Scope::of_change(&self.topic, self.validate_only)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let alter = AlterTopic {
            topic: convert::topic_ref(self.topic, &self.topic_id)?,
            set: self.set.into_iter().gather(),
            reset: self.reset,
            validate_only: self.validate_only,
        };
        Ok(v1::AlterTopicConfigsResponse { metadata_version: call.alter(alter).await? })
    }
}

impl AdminCall for v1::AddPartitionsRequest {
    type Right = to::AddPartitions;

    fn scope(&self) -> Scope<'_> {
        Scope::of_change(&self.topic, self.validate_only)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let add = AddPartitions {
            topic: convert::topic_ref(self.topic, &self.topic_id)?,
            total: self.total_partitions,
            placement: None,
            validate_only: self.validate_only,
            wait_max: call.context.wait_max,
        };
        let AddedPartitions { metadata_version, pending } = call.add_partitions(add).await?;
        Ok(v1::AddPartitionsResponse { metadata_version, partitions_pending: pending })
    }
}

impl AdminCall for v1::DeleteTopicRequest {
    type Right = to::DeleteTopic;

    fn scope(&self) -> Scope<'_> {
        Scope::Unlogged(&self.topic)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let topic = convert::topic_ref(self.topic, &self.topic_id)?;
        Ok(v1::DeleteTopicResponse { metadata_version: call.delete(topic.id).await? })
    }
}

impl AdminCall for v1::ListDeletedTopicsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.catch_up(self.min_metadata_version).await?;
        let topics = call.session.restorable_topics().into_iter().map(|topic| v1::DeletedTopic {
            name: topic.name,
            topic_id: topic.id.to_string(),
            partitions: topic.partitions,
            deleted_at_ms: topic.deleted_at.0,
            kept_until_ms: topic.kept_until.0,
            virtual_host: topic.queue.as_ref().map(|(host, _)| host.to_string()).unwrap_or_default(),
            queue: topic.queue.map(|(_, name)| name).unwrap_or_default(),
        });
        Ok(v1::ListDeletedTopicsResponse { topics: topics.collect() })
    }
}

impl AdminCall for v1::UndeleteTopicRequest {
    type Right = to::DeleteTopic;

    fn scope(&self) -> Scope<'_> {
        Scope::Unlogged(&self.topic)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let deleted = convert::topic_ref(self.topic, &self.topic_id)?;
        let new_name = Some(self.new_name).filter(|name| !name.is_empty());
        let (id, metadata_version) = call.undelete(deleted.id, new_name).await?;
        Ok(v1::UndeleteTopicResponse { metadata_version, topic_id: id.to_string() })
    }
}

fn summary(topic: TopicSummary) -> v1::TopicSummary {
    v1::TopicSummary {
        name: topic.name,
        topic_id: topic.id.to_string(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        internal: topic.internal,
    }
}
