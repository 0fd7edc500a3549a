//! `DeleteRecords`: the leader of each partition deletes the records before a given offset.

use std::collections::HashSet;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, DeleteRecords, LeaderHint};
use highwater_proto::v1;
use highwater_proto::v1::delete_records_result::Result as Outcome;
use highwater_types::{Offset, PartitionIndex, limits};

use super::authorize::Authorize as _;
use super::{AdminClient, administer_at};
use crate::convert::broker_error::{detail, from_detail};
use crate::forward::{Forwarding, Origin, missing_result};
use crate::leader_calls::{Effect, LeaderCalls};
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
        let (request, asked) = (&request, &request.partitions);
        let topic = &convert::topic_ref(request.topic.clone(), &request.topic_id)?;
        let deletes = &asked.iter().copied().map(parse).collect::<Result<Vec<_>, _>>()?;
        let partitions: Vec<u32> = asked.iter().map(|asked| asked.partition).collect();
        // Without an offset, an attempt that arrives late would delete newer records.
        let effect = if deletes.iter().all(|delete| delete.before.is_some()) {
            Effect::Idempotent
        } else {
            Effect::Once
        };
        let attempt = |leader: Option<LeaderHint>, positions: Vec<usize>| async move {
            let Some(leader) = leader else {
                let deletes: Vec<_> = positions.iter().map(|position| deletes[*position]).collect();
                return broker.partitions().delete_records(topic, &deletes).await;
            };
            let partitions = positions.iter().map(|position| asked[*position]).collect();
            let part = v1::DeleteRecordsRequest { partitions, ..request.clone() };
            let call = |mut client: AdminClient, request| async move { client.delete_records(request).await };
            let deleted = administer_at(forwarding, &leader, effect, part, call).await?;
            Ok(deleted.results.into_iter().map(log_start).collect())
        };
        let distinct = partitions.iter().collect::<HashSet<_>>().len();
        let outcomes =
            if distinct == asked.len() && (1..=limits::PARTITIONS_PER_REQUEST_MAX).contains(&distinct) {
                LeaderCalls::new(broker, origin).call_each(&topic.name, &partitions, effect, attempt).await?
            } else {
                // This node rejects an invalid request as a whole, before any leader deletes records.
                broker.partitions().delete_records(topic, deletes).await?
            };
        let results = partitions.into_iter().zip(outcomes).map(|(partition, outcome)| {
            let result = outcome
                .map_or_else(|error| Outcome::Error(detail(error)), |start| Outcome::LogStartOffset(start.0));
            v1::DeleteRecordsResult { partition, result: Some(result) }
        });
        Ok(v1::DeleteRecordsResponse { results: results.collect() })
    })
}

fn log_start(deleted: v1::DeleteRecordsResult) -> Result<Offset, BrokerError> {
    match deleted.result.ok_or_else(missing_result)? {
        Outcome::LogStartOffset(start) => Ok(Offset(start)),
        Outcome::Error(error) => Err(from_detail(error)),
    }
}

/// Converts the request for one partition. Offset −1 means the high watermark.
fn parse(partition: v1::DeleteRecordsPartition) -> Result<DeleteRecords, BrokerError> {
    let before = match partition.before_offset {
        -1 => None,
        offset => Some(convert::offset(offset)?),
    };
    Ok(DeleteRecords { partition: PartitionIndex(partition.partition), before })
}
