//! A reader's calls to the leaders of its partitions. Each leader has its own call, and one that hangs is given up.
//!
//! The callers have checked the right to read the topics.

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{BrokerError, FoundOffset, LeaderHint, OffsetLookup, StartAt};
use highwater_consumer_groups::TopicPartitions;
use highwater_gateway::convert;
use highwater_types::{ErrorCode, PartitionIndex, TopicId, limits};
use tokio::time::timeout;

use super::Topic;
use crate::ReadSession;
use crate::start_offset::{QUERIES_PER_PARTITION_MAX, queries};

/// The answers to the queries for one partition.
type Bounds = Result<Vec<FoundOffset>, BrokerError>;

impl ReadSession {
    /// Finds a topic. Another node may have created or extended it a moment ago, so this node first refreshes its
    /// metadata unless the topic has the expected id and partition. It can still have neither.
    pub(crate) async fn topic_to_read(
        &self,
        name: &str,
        id: Option<TopicId>,
        partition: u32,
    ) -> Result<TopicPartitions, BrokerError> {
        let cluster = self.broker.cluster();
        match cluster.partitions_of(name) {
            Ok(found) if id.is_none_or(|id| id == found.topic) && partition < found.count => return Ok(found),
            Err(error) if error.code == ErrorCode::InvalidTopicName => return Err(error),
            _ => {}
        }
        // Without a quorum, no topic can have been created.
        let _ = timeout(limits::ELECTION_PATIENCE, cluster.refresh()).await;
        cluster.partitions_of(name)
    }

    /// Returns what decides where reading starts, for each partition.
    pub(crate) async fn look_up_bounds(
        &self,
        topic: &Topic,
        partitions: &[u32],
        start: StartAt,
    ) -> Vec<Bounds> {
        let queries: Vec<_> = partitions.iter().map(|index| queries(PartitionIndex(*index), start)).collect();
        self.look_up(topic, &queries).await
    }

    /// Takes the same number of queries for each partition, from 1 to [`QUERIES_PER_PARTITION_MAX`].
    pub(super) async fn look_up(&self, topic: &Topic, queries: &[Vec<OffsetLookup>]) -> Vec<Bounds> {
        let partitions: Vec<u32> = queries.iter().map(|of_partition| of_partition[0].partition.0).collect();
        let chunks = queries.chunks(limits::PARTITIONS_PER_REQUEST_MAX / QUERIES_PER_PARTITION_MAX);
        let answers =
            join_all(chunks.map(|chunk| self.look_up_at_once(topic, chunk.concat(), chunk.len()))).await;
        let answers = partitions.into_iter().zip(answers.into_iter().flatten());
        answers
            .map(|(partition, bounds)| bounds.map_err(|error| self.read_error(topic, partition, error)))
            .collect()
    }

    fn look_up_at_once<'a>(
        &'a self,
        topic: &'a Topic,
        queries: Vec<OffsetLookup>,
        partitions: usize,
    ) -> BoxFuture<'a, Vec<Bounds>> {
        Box::pin(async move {
            let listed = async { self.leader_calls().list_offsets(&topic.to_ref()?, &queries).await };
            match listed.await {
                Ok(found) => found
                    .chunks(queries.len() / partitions)
                    .map(|each| each.iter().cloned().collect())
                    .collect(),
                Err(error) => vec![Err(error); partitions],
            }
        })
    }

    /// Returns `None` for this node, and if no leader is known.
    pub(crate) fn leader_to_read(&self, topic: &Topic, partition: u32) -> Option<LeaderHint> {
        self.leader_calls().partition_leader(&topic.name, partition)
    }

    /// Names the partition in an error. If only its leader does not know it, one of the two nodes will catch up.
    pub(crate) fn read_error(&self, topic: &Topic, partition: u32, mut error: BrokerError) -> BrokerError {
        if matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
            && let Ok(known) = self.broker.cluster().partitions_of(&topic.name)
            && convert::topic_id(&topic.id) == Ok(known.topic)
            && partition < known.count
        {
            error.code = ErrorCode::Unavailable;
        }
        error.with_topic(&topic.name).with_partition(PartitionIndex(partition))
    }
}
