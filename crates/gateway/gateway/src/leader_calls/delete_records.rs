//! Deletes the oldest records at the leaders of a topic's partitions.

use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, DeleteRecords, LeaderHint, TopicRef};
use highwater_proto::v1;
use highwater_proto::v1::delete_records_result::Result as Outcome;
use highwater_types::{Offset, limits};

use super::{Effect, LeaderCalls};
use crate::convert::broker_error::from_detail;
use crate::convert::id_text;
use crate::forward::{Within, missing_result};

const WITHIN: Within = Within::work(Duration::from_millis(limits::ADMIN_TIMEOUT_MS));

/// The new start of each log, in order.
type Starts = Vec<Result<Offset, BrokerError>>;

impl<'a> LeaderCalls<'a> {
    /// Deletes records. If the future is dropped, any of them may be deleted.
    pub fn delete_records(
        self,
        topic: &'a TopicRef,
        deletes: &'a [DeleteRecords],
    ) -> BoxFuture<'a, Result<Starts, BrokerError>> {
        Box::pin(async move {
            let partitions: Vec<u32> = deletes.iter().map(|delete| delete.partition.0).collect();
            let distinct = partitions.iter().collect::<HashSet<_>>().len();
            if distinct < deletes.len() || !(1..=limits::PARTITIONS_PER_REQUEST_MAX).contains(&distinct) {
                // This node rejects an invalid request as a whole, before any leader deletes records.
                return self.broker.partitions().delete_records(topic, deletes).await;
            }
            // Without an offset, an attempt that arrives late would delete newer records.
            let has_offsets = deletes.iter().all(|delete| delete.before.is_some());
            let effect = if has_offsets { Effect::Idempotent } else { Effect::Once };
            let attempt = |leader: Option<LeaderHint>, positions: Vec<usize>| async move {
                let deletes: Vec<_> = positions.iter().map(|position| deletes[*position]).collect();
                let Some(leader) = leader else {
                    return self.broker.partitions().delete_records(topic, &deletes).await;
                };
                let deleted = self.forwarding.call(&leader, effect, request(topic, &deletes), WITHIN).await?;
                Ok(deleted.results.into_iter().map(log_start).collect())
            };
            self.call_each(&topic.name, &partitions, effect, attempt).await
        })
    }
}

fn request(topic: &TopicRef, deletes: &[DeleteRecords]) -> v1::DeleteRecordsRequest {
    let partitions = deletes.iter().map(|delete| v1::DeleteRecordsPartition {
        partition: delete.partition.0,
        before_offset: delete.before.map_or(-1, |offset| offset.0),
    });
    v1::DeleteRecordsRequest {
        topic: topic.name.clone(),
        topic_id: id_text(topic.id),
        partitions: partitions.collect(),
    }
}

fn log_start(deleted: v1::DeleteRecordsResult) -> Result<Offset, BrokerError> {
    match deleted.result.ok_or_else(missing_result)? {
        Outcome::LogStartOffset(start) => Ok(Offset(start)),
        Outcome::Error(error) => Err(from_detail(error)),
    }
}
