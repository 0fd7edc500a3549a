//! Reads the records of one key at the leader of its partition.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, KeyQuery, PartitionRef};
use highwater_proto::internal::v1::ReadKeyRequest;
use prost::Message as _;

use super::{Effect, LeaderCalls, Place, whole_ms};
use crate::convert::id_text;
use crate::convert::record_format::{FetchedRecords, structured};
use crate::forward::{Within, missing_result};

/// What a leader may take beyond the wait, without an index or with a slow bucket.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The records of a key.
pub struct KeyRead {
    /// As single records.
    pub fetched: FetchedRecords,
    /// The size of the batches that the leader has read for them.
    pub examined_bytes: usize,
}

impl<'a> LeaderCalls<'a> {
    /// Makes one attempt, and waits up to `wait` for a record. Cancel-safe.
    pub fn read_key(
        self,
        PartitionRef { topic, index }: &'a PartitionRef,
        query: KeyQuery,
        wait: Duration,
    ) -> BoxFuture<'a, Result<KeyRead, BrokerError>> {
        Box::pin(async move {
            let Some(leader) = self.partition_leader(&topic.name, index.0) else {
                let read = self.broker.partitions().read_key(topic, *index, query, wait).await?;
                let records: Vec<_> = read.records.into_iter().map(structured).collect();
                let fetched = FetchedRecords {
                    size_bytes: records.iter().map(|record| record.encoded_len()).sum(),
                    records,
                    next_offset: read.next_offset,
                    log_start: read.log_start,
                    end: read.end,
                    is_end_exact: true,
                    held_back: read.held_back,
                    leader_epoch: Some(read.leader_epoch),
                    ..FetchedRecords::default()
                };
                return Ok(KeyRead { fetched, examined_bytes: read.examined_bytes });
            };
            let request = ReadKeyRequest {
                topic: topic.name.clone(),
                topic_id: id_text(topic.id),
                partition: index.0,
                key: query.key,
                offset: query.from.map(|offset| offset.0),
                only_latest: query.only_latest,
                knows_value: query.knows_value,
                max_records: query.records_max.try_into().unwrap_or(u32::MAX),
                max_wait_ms: whole_ms(wait),
            };
            let call = self.forwarding.read_key(&leader, request, Within { work: SEARCH_TIMEOUT, wait });
            let read = self
                .while_leading(Place::Partition(&topic.name, index.0), Some(&leader), Effect::Read, call)
                .await?;
            Ok(KeyRead {
                fetched: read.data.ok_or_else(missing_result)?.into(),
                examined_bytes: read.examined_bytes.try_into().unwrap_or(usize::MAX),
            })
        })
    }
}
