//! `ListOffsets`: the leader of each partition finds the requested offsets.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, FoundOffset, LeaderHint, OffsetLookup, OffsetQuery};
use highwater_proto::v1;
use highwater_proto::v1::offset_result::Result as Outcome;
use highwater_types::{PartitionIndex, TimestampMs, limits};

use super::authorize::Authorize as _;
use crate::convert::broker_error::{detail, from_detail};
use crate::forward::{Forwarding, Origin, PooledClient, await_response, deadline_after, missing_result};
use crate::leader_calls::{Effect, LeaderCalls};
use crate::{Session, convert};

/// Timeout for another node's response. To find an offset by timestamp, the node might have to read old
/// records from disk.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);

impl Session {
    /// Finds offsets, on whichever nodes lead the partitions.
    pub async fn list_offsets(
        &self,
        request: v1::ListOffsetsRequest,
    ) -> Result<v1::ListOffsetsResponse, BrokerError> {
        request.authorize(self)?;
        list_offsets(&self.broker, &self.forwarding, self.origin, request).await
    }
}

/// Finds offsets in the partitions led by this node, and forwards the other queries to the partition leaders.
pub fn list_offsets<'a>(
    broker: &'a Broker,
    forwarding: &'a Forwarding,
    origin: Origin,
    request: v1::ListOffsetsRequest,
) -> BoxFuture<'a, Result<v1::ListOffsetsResponse, BrokerError>> {
    Box::pin(async move {
        let (request, topic_id) = (&request, &OnceLock::new());
        let topic = &convert::topic_ref(request.topic.clone(), &request.topic_id)?;
        let lookups = &request.queries.iter().copied().map(parse).collect::<Result<Vec<_>, _>>()?;
        let partitions: Vec<u32> = request.queries.iter().map(|query| query.partition).collect();
        let attempt = |leader: Option<LeaderHint>, positions: Vec<usize>| async move {
            let Some(leader) = leader else {
                let lookups = positions.iter().map(|position| lookups[*position]).collect();
                let listed = broker.partitions().list_offsets(topic, lookups).await?;
                topic_id.get_or_init(|| listed.topic_id.to_string());
                return Ok(listed.results.into_iter().map(|found| found.map(render)).collect());
            };
            let queries = positions.iter().map(|position| request.queries[*position]).collect();
            let listed =
                forward(forwarding, &leader, v1::ListOffsetsRequest { queries, ..request.clone() }).await?;
            topic_id.get_or_init(|| listed.topic_id);
            Ok(listed.results.into_iter().map(found).collect())
        };
        let outcomes = if (1..=limits::PARTITIONS_PER_REQUEST_MAX).contains(&partitions.len()) {
            LeaderCalls::new(broker, origin).call_each(&topic.name, &partitions, Effect::Read, attempt).await?
        } else {
            // The broker says what is wrong with the number.
            attempt(None, (0..partitions.len()).collect()).await?
        };
        let results = partitions.into_iter().zip(outcomes).map(|(partition, outcome)| {
            let result = outcome.map_or_else(|error| Outcome::Error(detail(error)), Outcome::Found);
            v1::OffsetResult { partition, result: Some(result) }
        });
        Ok(v1::ListOffsetsResponse {
            topic_id: topic_id.get().cloned().unwrap_or_default(),
            results: results.collect(),
        })
    })
}

/// Returns what a leader has found in one partition.
pub fn found(result: v1::OffsetResult) -> Result<v1::FoundOffset, BrokerError> {
    match result.result.ok_or_else(missing_result)? {
        Outcome::Found(found) => Ok(found),
        Outcome::Error(error) => Err(from_detail(error)),
    }
}

async fn forward(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    request: v1::ListOffsetsRequest,
) -> Result<v1::ListOffsetsResponse, BrokerError> {
    let PooledClient { mut client, slot: _slot } = forwarding.log(leader)?;
    let call = client.list_offsets(forwarding.request(request));
    await_response(leader, Effect::Read, deadline_after(FORWARD_TIMEOUT), call).await
}

fn parse(query: v1::OffsetQuery) -> Result<OffsetLookup, BrokerError> {
    use v1::offset_query::Query;
    let partition = PartitionIndex(query.partition);
    let wrong = |message: String| BrokerError::invalid_request(message).with_partition(partition);
    let query = match query.query {
        Some(Query::TimestampMs(time)) => OffsetQuery::AtTime(TimestampMs(time)),
        Some(Query::EndOfEpoch(epoch)) => {
            let epoch = convert::read_epoch(epoch).map_err(|error| error.with_partition(partition))?;
            OffsetQuery::EndOfEpoch(epoch)
        }
        Some(Query::Place(place)) => match v1::OffsetPlace::try_from(place) {
            Ok(v1::OffsetPlace::Earliest) => OffsetQuery::Earliest,
            Ok(v1::OffsetPlace::Latest) => OffsetQuery::LastStable,
            Ok(v1::OffsetPlace::MaxTimestamp) => OffsetQuery::MaxTimestamp,
            Ok(v1::OffsetPlace::Unspecified) | Err(_) => {
                return Err(wrong(format!("{place} is not a valid place")));
            }
        },
        None => return Err(wrong("the query has no place, timestamp_ms or end_of_epoch".to_owned())),
    };
    Ok(OffsetLookup { partition, leader_epoch: None, query })
}

fn render(found: FoundOffset) -> v1::FoundOffset {
    v1::FoundOffset {
        offset: found.offset.map(|offset| offset.0),
        records_end: found.ends.and_then(|ends| ends.records_end).map(|offset| offset.0),
        high_watermark: found.ends.map(|ends| ends.high_watermark.offset().0),
        timestamp_ms: found.timestamp.map(|time| time.0),
        leader_epoch: found.leader_epoch.and_then(convert::write_epoch),
    }
}
