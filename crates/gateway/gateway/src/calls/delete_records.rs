//! `DeleteRecords`: the leader of each partition deletes the records before a given offset.

use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{Broker, BrokerError, DeleteRecords, LeaderHint};
use highwater_proto::v1;
use highwater_types::{ErrorCode, PartitionIndex, limits};

use super::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::forward::{
    CallKind, Forwarding, LeaderPart, Origin, PooledClient, await_response, deadline_after, merge,
    missing_result, split_by_leader,
};
use crate::{Session, convert};

impl Session {
    /// Deletes the oldest records, on whichever nodes lead the partitions.
    pub async fn delete_records(
        &self,
        request: v1::DeleteRecordsRequest,
    ) -> Result<v1::DeleteRecordsResponse, BrokerError> {
        request.authorize(self)?;
        delete_records(&self.broker, &self.forwarding, self.origin, request).await
    }
}

/// Deletes records from the partitions led by this node, and forwards the rest of the request to the other
/// leaders.
pub fn delete_records<'a>(
    broker: &'a Broker,
    forwarding: &'a Forwarding,
    origin: Origin,
    request: v1::DeleteRecordsRequest,
) -> BoxFuture<'a, Result<v1::DeleteRecordsResponse, BrokerError>> {
    Box::pin(async move {
        let asked = &request.partitions;
        let distinct: HashSet<u32> = asked.iter().map(|asked| asked.partition).collect();
        let target = |asked: &v1::DeleteRecordsPartition| {
            Forwarding::target(broker, origin, &request.topic, asked.partition)
        };
        let is_sound = distinct.len() == asked.len() && asked.len() <= limits::PARTITIONS_PER_REQUEST_MAX;
        let is_parsed = asked.iter().all(|asked| parse(*asked).is_ok());
        // Do not forward any part of an invalid request. This node rejects it as a whole, before any records are
        // deleted.
        if !is_sound || !is_parsed || asked.iter().all(|asked| target(asked).is_none()) {
            return serve_locally(broker, request).await;
        }
        let parts =
            split_by_leader(asked.iter().map(target)).into_iter().map(|LeaderPart { leader, indexes }| {
                let partitions = indexes.iter().map(|&index| asked[index]).collect();
                let part = v1::DeleteRecordsRequest { partitions, ..request.clone() };
                async move {
                    let deleted = match &leader {
                        None => serve_locally(broker, part).await,
                        Some(leader) => forward(forwarding, leader, part).await,
                    };
                    let results = match deleted {
                        Ok(deleted) => deleted.results,
                        Err(error) => {
                            indexes.iter().map(|&index| failed(asked[index].partition, error.clone())).collect()
                        }
                    };
                    (indexes, results)
                }
            });
        let parts = join_all(parts).await;
        let unknown = || BrokerError::new(ErrorCode::Timeout, missing_result().message);
        let results = merge(asked.len(), parts, |index| failed(asked[index].partition, unknown()));
        Ok(v1::DeleteRecordsResponse { results })
    })
}

async fn serve_locally(
    broker: &Broker,
    request: v1::DeleteRecordsRequest,
) -> Result<v1::DeleteRecordsResponse, BrokerError> {
    let topic = convert::topic_ref(request.topic, &request.topic_id)?;
    let deletes = request.partitions.into_iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    let outcomes = broker.partitions().delete_records(&topic, &deletes).await?;
    let results = deletes.iter().zip(outcomes).map(|(delete, outcome)| {
        use v1::delete_records_result::Result as Outcome;
        let result = match outcome {
            Ok(log_start) => Outcome::LogStartOffset(log_start.0),
            Err(error) => Outcome::Error(detail(error)),
        };
        v1::DeleteRecordsResult { partition: delete.partition.0, result: Some(result) }
    });
    Ok(v1::DeleteRecordsResponse { results: results.collect() })
}

async fn forward(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    request: v1::DeleteRecordsRequest,
) -> Result<v1::DeleteRecordsResponse, BrokerError> {
    let PooledClient { mut client, slot: _slot } = forwarding.admin(leader)?;
    let call = client.delete_records(forwarding.request(request));
    let deadline = deadline_after(Duration::from_millis(limits::ADMIN_TIMEOUT_MS));
    await_response(leader, CallKind::Write, deadline, call).await
}

fn failed(partition: u32, error: BrokerError) -> v1::DeleteRecordsResult {
    let error = detail(error.with_partition(PartitionIndex(partition)));
    v1::DeleteRecordsResult { partition, result: Some(v1::delete_records_result::Result::Error(error)) }
}

/// Converts the request for one partition. Offset −1 means the high watermark.
fn parse(partition: v1::DeleteRecordsPartition) -> Result<DeleteRecords, BrokerError> {
    let before = match partition.before_offset {
        -1 => None,
        offset => Some(convert::offset(offset)?),
    };
    Ok(DeleteRecords { partition: PartitionIndex(partition.partition), before })
}
