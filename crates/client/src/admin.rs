//! Topic and cluster administration.
//!
//! - A metadata change is sent only once, after a reachable server has been found.
//! - Metadata reads fail over to the next server. Except for [`Admin::list_topics`], they reflect every change that
//!   this client has made or observed.
//! - Calls to partition leaders wait up to 10 s for a leader to be elected.
//!
//! All other errors are returned immediately, without a retry, so that the administrator sees them. Submodules document
//! their exceptions to these rules.

mod access;
mod backups;
mod call_leaders;
mod compaction;
mod definitions;
mod groups;
mod last_records;
mod new_topic;
mod nodes;
mod queues;
mod quotas;
mod record_timestamp;
mod schemas;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{
    AddPartitionsRequest, AddPartitionsResponse, AlterTopicConfigsRequest, AlterTopicConfigsResponse,
    CreateTopicRequest, CreateTopicResponse, DeleteRecordsPartition, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteRecordsResult, DeleteTopicRequest, DeleteTopicResponse, DeletedTopic,
    DescribeClusterResponse, DescribeTopicsRequest, ErrorDetail, FoundOffset, ListDeletedTopicsRequest,
    ListOffsetsRequest, ListTopicsRequest, OffsetPlace, OffsetQuery, OffsetResult, TopicDescription,
    TopicSummary, UndeleteTopicRequest, UndeleteTopicResponse, delete_records_result, describe_topics_result,
    offset_query, offset_result,
};
use highwater_types::{ErrorCode, LogEnds, Offset, PartitionIndex, TimestampMs};
use tonic::Request;

use crate::cluster::Cluster;
use crate::connections::Server;
use crate::error::ClientError;

use call_leaders::call_leaders;

pub use new_topic::NewTopic;
pub use queues::{NewQueue, QueueChange};

/// Added to the request timeout to get the deadline that is sent to the server. The client's own timeout
/// therefore fires first.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);

/// Handle for administering topics, consumer groups and nodes. Created by [`crate::Client::admin`]. If a call
/// fails with [`ClientError::Connection`], the change may or may not have been applied.
#[derive(Debug, Clone)]
pub struct Admin {
    cluster: Arc<Cluster>,
}

/// Defines a method for an API call that changes metadata. The request is sent only once.
macro_rules! change {
    ($(#[$doc:meta])* $name:ident, $request:ty, $response:ty) => {
        $(#[$doc])*
        ///
        /// Not cancel-safe: if the future is dropped, the change may still be applied.
        ///
        /// # Errors
        /// Returns an error if the cluster rejects the request or is unreachable.
        pub async fn $name(&self, request: impl Into<$request>) -> Result<$response, ClientError> {
            let request: $request = request.into();
            let call = |server: Server| {
                let mut request = Request::new(request.clone());
                request.set_timeout(self.cluster.config.request_timeout + DEADLINE_MARGIN);
                async move { server.admin().$name(request).await }
            };
            self.cluster.find_live().await?;
            let response = self.cluster.connections.call_once(call).await?;
            self.cluster.saw_metadata_version(response.metadata_version);
            Ok(response)
        }
    };
}

impl Admin {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster }
    }

    change!(
        /// Creates the topic described by a [`NewTopic`]. When this method returns, the topic accepts
        /// records, except in partitions that the response reports as pending. These become available
        /// automatically, and producers wait for them.
        create_topic,
        CreateTopicRequest,
        CreateTopicResponse
    );
    change!(
        /// Sets topic configs, or resets them to their defaults.
        alter_topic_configs,
        AlterTopicConfigsRequest,
        AlterTopicConfigsResponse
    );
    change!(
        /// Adds partitions to a topic. As with [`Admin::create_topic`], the response reports how many of the
        /// topic's partitions are still pending.
        add_partitions,
        AddPartitionsRequest,
        AddPartitionsResponse
    );
    change!(
        /// Deletes a topic and its records.
        delete_topic,
        DeleteTopicRequest,
        DeleteTopicResponse
    );

    change!(
        /// Brings a deleted topic back, with its records and the offsets of its consumer groups.
        undelete_topic,
        UndeleteTopicRequest,
        UndeleteTopicResponse
    );

    /// Lists the deleted topics that can be brought back, the most recently deleted one first. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_deleted_topics(&self) -> Result<Vec<DeletedTopic>, ClientError> {
        let request = ListDeletedTopicsRequest { min_metadata_version: self.cluster.metadata_version_min() };
        let call = |server: Server| async move { server.admin().list_deleted_topics(request).await };
        Ok(self.cluster.connections.read_any(call).await?.topics)
    }

    /// Creates a topic unless one with this name exists. An existing topic keeps its partitions and settings.
    /// Returns true if the topic was created.
    ///
    /// Safe to retry. Not cancel-safe: if the future is dropped, the topic may still be created.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_topic`].
    pub async fn create_topic_if_missing(
        &self,
        request: impl Into<CreateTopicRequest>,
    ) -> Result<bool, ClientError> {
        match self.create_topic(request).await {
            Ok(_) => Ok(true),
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes all records before the given offsets. Requests go to the partition leaders. The response
    /// contains one result per partition, in request order.
    ///
    /// If a leader becomes unreachable, the request is retried. The only exception is the offset -1 ("all
    /// records"): a retry could also delete records written after the first attempt, so the call returns an
    /// error instead.
    ///
    /// Not cancel-safe: if the future is dropped, the records may still be deleted.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn delete_records(
        &self,
        request: DeleteRecordsRequest,
    ) -> Result<DeleteRecordsResponse, ClientError> {
        let topic = self.cluster.topic(&request.topic).await?;
        let is_repeatable = request.partitions.iter().all(|partition| partition.before_offset >= 0);
        let asked = request.partitions.iter().map(|p| (PartitionIndex(p.partition), *p)).collect();
        let call = |server: Server, partitions: Vec<DeleteRecordsPartition>| {
            let request = DeleteRecordsRequest { partitions, ..request.clone() };
            async move {
                let response = server.admin().delete_records(request).await?;
                let outcome = |deleted: DeleteRecordsResult| match deleted.result {
                    Some(delete_records_result::Result::Error(detail)) => Err(ClientError::from(detail)),
                    _ => Ok(deleted),
                };
                Ok(response.map(|response| response.results.into_iter().map(outcome).collect()))
            }
        };
        let outcomes = call_leaders(&self.cluster, &topic, asked, is_repeatable, call).await?;
        let result = |(asked, outcome): (&DeleteRecordsPartition, Result<DeleteRecordsResult, ClientError>)| {
            let error = |error| DeleteRecordsResult {
                partition: asked.partition,
                result: Some(delete_records_result::Result::Error(match error {
                    ClientError::Api(detail) => *detail,
                    other => ErrorDetail::new(ErrorCode::Internal, other.to_string()),
                })),
            };
            outcome.unwrap_or_else(error)
        };
        Ok(DeleteRecordsResponse { results: request.partitions.iter().zip(outcomes).map(result).collect() })
    }

    /// Lists all topics whose name starts with `prefix`, ordered by name. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_topics(
        &self,
        prefix: &str,
        include_internal: bool,
    ) -> Result<Vec<TopicSummary>, ClientError> {
        let mut topics = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = ListTopicsRequest {
                name_prefix: prefix.to_owned(),
                include_internal,
                page_token,
                ..ListTopicsRequest::default()
            };
            let call = |server: Server| {
                let request = request.clone();
                async move { server.admin().list_topics(request).await }
            };
            let page = self.cluster.connections.read_any(call).await?;
            if page.topics.is_empty() && !page.next_page_token.is_empty() {
                return Err(self.protocol("an empty page of topics that is not the last"));
            }
            topics.extend(page.topics);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(topics);
            }
        }
    }

    /// Returns a topic's description, with the watermarks of its partitions if `include_offsets` is true.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn describe_topic(
        &self,
        name: &str,
        include_offsets: bool,
    ) -> Result<TopicDescription, ClientError> {
        let request =
            DescribeTopicsRequest { names: vec![name.to_owned()], include_offsets, ..Default::default() };
        let response = self.cluster.describe_topics(request).await?;
        match response.results.into_iter().next().and_then(|result| result.result) {
            Some(describe_topics_result::Result::Topic(topic)) => Ok(topic),
            Some(describe_topics_result::Result::Error(detail)) => Err(detail.into()),
            None => Err(self.protocol("no result for a topic")),
        }
    }

    /// Describes several topics, without their watermarks. Leaves out those that do not exist. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request for any of them, or is unreachable.
    pub async fn describe_topics(&self, names: &[String]) -> Result<Vec<TopicDescription>, ClientError> {
        self.describe_many(names, false).await
    }

    /// Like [`Admin::describe_topics`], with the offsets and sizes that the leaders report. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors. A partition without a leader has an error of its own.
    pub async fn describe_topics_with_offsets(
        &self,
        names: &[String],
    ) -> Result<Vec<TopicDescription>, ClientError> {
        self.describe_many(names, true).await
    }

    async fn describe_many(
        &self,
        names: &[String],
        include_offsets: bool,
    ) -> Result<Vec<TopicDescription>, ClientError> {
        /// Topics can have thousands of partitions, and a response is limited.
        const TOPICS_PER_CALL: usize = 100;
        let mut topics = Vec::new();
        for names in names.chunks(TOPICS_PER_CALL) {
            let request =
                DescribeTopicsRequest { names: names.to_vec(), include_offsets, ..Default::default() };
            for result in self.cluster.describe_topics(request).await?.results {
                match result.result.ok_or_else(|| self.protocol("no result for a topic"))? {
                    describe_topics_result::Result::Topic(topic) => topics.push(topic),
                    describe_topics_result::Result::Error(detail)
                        if detail.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                    describe_topics_result::Result::Error(detail) => return Err(detail.into()),
                }
            }
        }
        Ok(topics)
    }

    /// Describes the cluster and its nodes. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn describe_cluster(&self) -> Result<DescribeClusterResponse, ClientError> {
        self.cluster.describe_cluster().await
    }

    /// Returns the offset at `place` (for example, the log end) for each partition, in request order. Queries
    /// the partition leaders. An entry is `None` only if `place` selects the record with the largest
    /// timestamp and the partition is empty. Cancel-safe.
    ///
    /// # Errors
    /// Returns the first error reported for a partition, or an error if the cluster rejects the whole request
    /// or is unreachable.
    pub async fn offsets(
        &self,
        topic: &str,
        partitions: &[PartitionIndex],
        place: OffsetPlace,
    ) -> Result<Vec<Option<Offset>>, ClientError> {
        let query = offset_query::Query::Place(place.into());
        Ok(self.list_offsets(topic, partitions, query).await?.into_iter().map(offset_of).collect())
    }

    /// Returns the last stable offset and the high watermark of each partition, in request order. They differ while a
    /// transaction is open. [`OffsetPlace::Latest`] finds only the first. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::offsets`].
    pub async fn log_ends(
        &self,
        topic: &str,
        partitions: &[PartitionIndex],
    ) -> Result<Vec<LogEnds>, ClientError> {
        let query = offset_query::Query::Place(OffsetPlace::Latest.into());
        Ok(self.list_offsets(topic, partitions, query).await?.iter().map(FoundOffset::log_ends).collect())
    }

    /// For each partition, in request order, returns the offset of the first record whose timestamp is
    /// `timestamp` or later. An entry is `None` if the partition has no such record. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::offsets`].
    pub async fn offsets_for_time(
        &self,
        topic: &str,
        partitions: &[PartitionIndex],
        timestamp: TimestampMs,
    ) -> Result<Vec<Option<Offset>>, ClientError> {
        let query = offset_query::Query::TimestampMs(timestamp.0);
        Ok(self.list_offsets(topic, partitions, query).await?.into_iter().map(offset_of).collect())
    }

    async fn list_offsets(
        &self,
        topic: &str,
        partitions: &[PartitionIndex],
        query: offset_query::Query,
    ) -> Result<Vec<FoundOffset>, ClientError> {
        let topic_of = self.cluster.topic(topic).await?;
        let asked =
            partitions.iter().map(|p| (*p, OffsetQuery { partition: p.0, query: Some(query) })).collect();
        let call = |server: Server, queries: Vec<OffsetQuery>| {
            let request =
                ListOffsetsRequest { topic: topic.to_owned(), topic_id: topic_of.id.to_string(), queries };
            async move {
                let response = server.log().list_offsets(request).await?;
                let outcome = |answer: OffsetResult| match answer.result {
                    Some(offset_result::Result::Found(found)) => Ok(found),
                    Some(offset_result::Result::Error(detail)) => Err(ClientError::from(detail)),
                    None => Err(ErrorDetail::new(ErrorCode::Internal, "no result for a partition").into()),
                };
                Ok(response.map(|response| response.results.into_iter().map(outcome).collect()))
            }
        };
        let outcomes = call_leaders(&self.cluster, &topic_of, asked, true, call).await?;
        outcomes.into_iter().collect()
    }

    fn protocol(&self, what: &'static str) -> ClientError {
        self.cluster.protocol(what)
    }
}

fn offset_of(found: FoundOffset) -> Option<Offset> {
    found.offset.map(Offset)
}
