//! `ListOffsets`: the leader of each partition finds the requested offsets.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{Broker, BrokerError, FoundOffset, LeaderHint, OffsetLookup, OffsetQuery};
use highwater_proto::v1;
use highwater_types::{ErrorCode, PartitionIndex, TimestampMs, limits};

use super::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::forward::{
    CallKind, Forwarding, LeaderPart, Origin, PooledClient, await_response, deadline_after, merge,
    missing_result, split_by_leader,
};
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
        let partitions: Vec<u32> = request.queries.iter().map(|query| query.partition).collect();
        if partitions.len() > limits::PARTITIONS_PER_REQUEST_MAX {
            return serve_locally(broker, request).await;
        }
        let target = |partition: &u32| Forwarding::target(broker, origin, &request.topic, *partition);
        let shares = split_by_leader(partitions.iter().map(target));
        if shares.iter().all(|share| share.leader.is_none()) {
            return serve_locally(broker, request).await;
        }
        let asked = shares.into_iter().map(|LeaderPart { leader, indexes }| {
            let queries = indexes.iter().map(|&index| request.queries[index]).collect();
            let part = v1::ListOffsetsRequest { queries, ..request.clone() };
            async move {
                let found = match &leader {
                    None => serve_locally(broker, part).await,
                    Some(leader) => forward(forwarding, leader, part).await,
                };
                (indexes, found)
            }
        });
        let mut topic_id = String::new();
        let mut parts = Vec::new();
        for (indexes, found) in join_all(asked).await {
            let results = match found {
                Ok(found) => {
                    topic_id = found.topic_id;
                    found.results
                }
                // An invalid request must fail as a whole, not per partition.
                Err(error) if error.code == ErrorCode::InvalidRequest => return Err(error),
                Err(error) => indexes.iter().map(|&index| failed(partitions[index], error.clone())).collect(),
            };
            parts.push((indexes, results));
        }
        let results = merge(partitions.len(), parts, |index| failed(partitions[index], missing_result()));
        Ok(v1::ListOffsetsResponse { topic_id, results })
    })
}

fn failed(partition: u32, error: BrokerError) -> v1::OffsetResult {
    let error = detail(error.with_partition(PartitionIndex(partition)));
    v1::OffsetResult { partition, result: Some(v1::offset_result::Result::Error(error)) }
}

async fn forward(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    request: v1::ListOffsetsRequest,
) -> Result<v1::ListOffsetsResponse, BrokerError> {
    let PooledClient { mut client, slot: _slot } = forwarding.log(leader)?;
    let call = client.list_offsets(forwarding.request(request));
    await_response(leader, CallKind::Read, deadline_after(FORWARD_TIMEOUT), call).await
}

async fn serve_locally(
    broker: &Broker,
    request: v1::ListOffsetsRequest,
) -> Result<v1::ListOffsetsResponse, BrokerError> {
    let topic = convert::topic_ref(request.topic, &request.topic_id)?;
    let queries = request.queries.into_iter().map(parse).collect::<Result<Vec<_>, BrokerError>>()?;
    let partitions: Vec<_> = queries.iter().map(|lookup| lookup.partition).collect();
    let listed = broker.partitions().list_offsets(&topic, queries).await?;
    let results = partitions.into_iter().zip(listed.results).map(|(partition, result)| {
        use v1::offset_result::Result as Outcome;
        let result = match result {
            Ok(found) => Outcome::Found(render(found)),
            Err(error) => Outcome::Error(detail(error)),
        };
        v1::OffsetResult { partition: partition.0, result: Some(result) }
    });
    let results = results.collect();
    Ok(v1::ListOffsetsResponse { topic_id: listed.topic_id.to_string(), results })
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
