//! Finds offsets at the leaders of a topic's partitions.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, FoundOffset, LeaderHint, OffsetLookup, OffsetQuery, TopicRef};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset, PartitionId, TopicId, limits};
use tokio::time::timeout;

use super::{Effect, LeaderCalls};
use crate::convert::{self, offsets};
use crate::forward::{Within, missing_result};

/// To find an offset by its time, a leader might have to read old records from disk.
const WITHIN: Within = Within::work(Duration::from_secs(30));
/// Outlasts a usual election, and leaves time for the rest of a call that has a usual deadline of 5 s.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(3);

/// One outcome for each lookup, in order.
type Found = Vec<Result<FoundOffset, BrokerError>>;

impl<'a> LeaderCalls<'a> {
    /// Answers each lookup. Cancel-safe.
    pub async fn list_offsets(
        self,
        topic: &'a TopicRef,
        lookups: &'a [OffsetLookup],
    ) -> Result<Found, BrokerError> {
        Ok(self.list_offsets_with_id(topic, lookups).await?.1)
    }

    /// Answers one query. Returns `None` if no record matches. Cancel-safe.
    pub async fn find_offset(
        self,
        PartitionId { topic, index }: PartitionId,
        query: OffsetQuery,
    ) -> Result<Option<Offset>, BrokerError> {
        let unknown =
            || BrokerError::new(ErrorCode::UnknownTopicId, format!("there is no topic with id {topic}"));
        let topic =
            TopicRef { name: self.broker.cluster().topic_name(topic).ok_or_else(unknown)?, id: Some(topic) };
        let mut found = self.list_offsets(&topic, &[OffsetLookup::new(index, query)]).await?;
        Ok(found.pop().ok_or_else(missing_result)??.offset)
    }

    /// Like [`LeaderCalls::list_offsets`], for one step of a call that a slow leader must not hold up.
    pub(crate) async fn list_offsets_briefly(
        self,
        topic: &'a TopicRef,
        lookups: &'a [OffsetLookup],
    ) -> Result<Found, BrokerError> {
        let silent =
            |_| BrokerError::new(ErrorCode::Unavailable, "a leader did not report its offsets in time");
        timeout(BRIEF_TIMEOUT, self.list_offsets(topic, lookups)).await.map_err(silent)?
    }

    /// Also returns the topic's id, if any leader has answered.
    pub(crate) fn list_offsets_with_id(
        self,
        topic: &'a TopicRef,
        lookups: &'a [OffsetLookup],
    ) -> BoxFuture<'a, Result<(Option<TopicId>, Found), BrokerError>> {
        Box::pin(async move {
            let topic_id = &OnceLock::new();
            let attempt = |leader: Option<LeaderHint>, positions: Vec<usize>| async move {
                let lookups = positions.iter().map(|position| lookups[*position]);
                let Some(leader) = leader else {
                    let listed = self.broker.partitions().list_offsets(topic, lookups.collect()).await?;
                    topic_id.get_or_init(|| listed.topic_id);
                    return Ok(listed.results);
                };
                let request = v1::ListOffsetsRequest {
                    topic: topic.name.clone(),
                    topic_id: convert::id_text(topic.id),
                    queries: lookups.map(offsets::write_lookup).collect(),
                };
                let listed = self.forwarding.call(&leader, Effect::Read, request, WITHIN).await?;
                if let Ok(id) = convert::topic_id(&listed.topic_id) {
                    topic_id.get_or_init(|| id);
                }
                Ok(listed.results.into_iter().map(offsets::read_result).collect())
            };
            let partitions: Vec<u32> = lookups.iter().map(|lookup| lookup.partition.0).collect();
            let found = if (1..=limits::PARTITIONS_PER_REQUEST_MAX).contains(&partitions.len()) {
                self.call_each(&topic.name, &partitions, Effect::Read, attempt).await?
            } else {
                // The broker says what is wrong with the number.
                attempt(None, (0..partitions.len()).collect()).await?
            };
            Ok((topic_id.get().copied(), found))
        })
    }
}
