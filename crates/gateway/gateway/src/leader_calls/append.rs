//! Appends records or batches at the leaders of their partitions. Each function makes one attempt.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{
    BrokerError, BytesPermit, Condition, FirstSequence, InTransaction, LeaderHint, NewRecord, PartitionRef,
    ProduceData, Submission, TopicRef,
};
use highwater_proto::internal::v1::append_outcome::Outcome;
use highwater_proto::internal::v1::{AppendBatchesRequest, PartitionBatch};
use highwater_proto::v1;
use highwater_records::Record;
use highwater_types::limits::PRODUCE_TIMEOUT_MS_DEFAULT;
use highwater_types::topic_name::DELAYED_TOPIC;
use highwater_types::{Offset, PartitionIndex, TimestampMs};
use tokio::time::Instant;

use super::{Effect, LeaderCalls, Place, whole_ms};
use crate::compute::sized;
use crate::convert::broker_error::from_detail;
use crate::convert::record_format::structured;
use crate::convert::{id_text, produce_deadline};
use crate::forward::{Origin, Within, missing_result};

/// What a node appends for itself. A partition stores all of it or nothing.
pub enum Payload {
    /// The leader builds their batch.
    Records(Vec<NewRecord>),
    /// A batch of a producer whose sequences begin at 0.
    Batch(Bytes),
}

/// What the batches of a writer have in common.
#[derive(Clone)]
pub struct BatchTerms {
    /// Their topic.
    pub topic: TopicRef,
    /// What must hold for them to be stored.
    pub condition: Option<Condition>,
    /// Their transaction.
    pub transaction: Option<InTransaction>,
}

/// The base offset of each batch, in order.
type Outcomes = Vec<Result<Offset, BrokerError>>;

impl<'a> LeaderCalls<'a> {
    /// Returns the offset of the first record once all are durable. After `TIMEOUT`, they may be stored.
    pub fn append(
        self,
        partition: &'a PartitionRef,
        payload: Payload,
        effect: Effect,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Offset, BrokerError>> {
        Box::pin(async move {
            let (partitions, PartitionRef { topic, index }) = (self.broker.partitions(), partition);
            let deadline = produce_deadline(whole_ms(timeout));
            let memory = Arc::new(partitions.admit(payload.size_bytes(), deadline).await?);
            let mut location = partitions.locate(topic, *index);
            location.is_from_node = self.origin != Origin::Client;
            let Some(leader) = &location.leader_elsewhere else {
                return committed(partitions.submit(location, payload.into(), Some(memory), deadline)).await;
            };
            let request = v1::ProduceRequest {
                topic: topic.name.clone(),
                topic_id: id_text(topic.id),
                partition: index.0,
                data: Some(payload.into()),
                ..Default::default()
            };
            let call = self.produce_at(leader, request, deadline);
            let produced =
                self.while_leading(Place::Partition(&topic.name, index.0), Some(leader), effect, call);
            Ok(Offset(produced.await?.base_offset))
        })
    }

    /// Sends a produce request to another node, with the time that is left.
    pub(crate) async fn produce_at(
        self,
        leader: &LeaderHint,
        request: v1::ProduceRequest,
        deadline: Instant,
    ) -> Result<v1::ProduceResponse, BrokerError> {
        let left = deadline.saturating_duration_since(Instant::now());
        let request = v1::ProduceRequest { timeout_ms: whole_ms(left).max(1), ..request };
        self.forwarding.call(leader, Effect::Once, request, Within::work(left)).await
    }

    /// Appends a writer's only batch, and repeats that through an election. The batch must have sequences.
    pub fn append_stamped(
        self,
        terms: &'a BatchTerms,
        index: PartitionIndex,
        batch: Bytes,
    ) -> BoxFuture<'a, Result<Offset, BrokerError>> {
        Box::pin(async move {
            let memory = &Arc::new(self.broker.partitions().admit(batch.len(), produce_deadline(0)).await?);
            let batches = &[(index, batch)];
            let attempt = |leader: Option<LeaderHint>| async move {
                self.append_batches(leader.as_ref(), terms, batches, memory)
                    .await?
                    .pop()
                    .ok_or_else(missing_result)?
            };
            self.call(Place::Partition(&terms.topic.name, index.0), Effect::Idempotent, attempt).await
        })
    }

    /// Appends a writer's batches to partitions that have the same leader. Those of one partition must be neighbours.
    pub(crate) async fn append_batches(
        self,
        leader: Option<&LeaderHint>,
        terms: &BatchTerms,
        batches: &[(PartitionIndex, Bytes)],
        memory: &Arc<BytesPermit>,
    ) -> Result<Outcomes, BrokerError> {
        let Some(leader) = leader else { return Ok(self.append_here(terms, batches, memory).await) };
        let batches =
            batches.iter().cloned().map(|(index, batch)| PartitionBatch { partition: index.0, batch });
        let request = AppendBatchesRequest {
            topic: terms.topic.name.clone(),
            topic_id: id_text(terms.topic.id),
            transactional_id: terms.transaction.as_ref().map(|within| within.id.clone()).unwrap_or_default(),
            expected_offset: terms.condition.map(|condition| condition.offset().0),
            per_key: matches!(terms.condition, Some(Condition::KeysUnchangedSince(_))),
            batches: batches.collect(),
        };
        let within = Within::work(Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT));
        let response = self.forwarding.append_batches(leader, request, within).await?;
        let outcomes = response.outcomes.into_iter().map(|appended| match appended.outcome {
            Some(Outcome::BaseOffset(offset)) => Ok(Offset(offset)),
            Some(Outcome::Error(error)) => Err(from_detail(error)),
            None => Err(missing_result()),
        });
        Ok(outcomes.collect())
    }

    /// Holds the batches until all are validated, so that they share a write to the journal.
    async fn append_here(
        self,
        BatchTerms { topic, condition, transaction }: &BatchTerms,
        batches: &[(PartitionIndex, Bytes)],
        memory: &Arc<BytesPermit>,
    ) -> Outcomes {
        let (partitions, deadline) = (self.broker.partitions(), produce_deadline(0));
        let submit = |(position, (index, batch)): (usize, &(PartitionIndex, Bytes))| {
            let mut location = partitions.locate_here(topic, *index);
            location.is_from_node = self.origin != Origin::Client && topic.name == DELAYED_TOPIC;
            let data = ProduceData::OfWriter {
                batch: batch.clone(),
                condition: *condition,
                within: transaction.clone(),
                is_continuation: batches[..position].last().is_some_and(|(before, _)| before == index),
            };
            committed(partitions.submit_held(location, data, Some(Arc::clone(memory)), deadline))
        };
        let bytes = batches.iter().map(|(_, batch)| batch.len()).sum();
        let submitted: Vec<_> = sized(bytes, || batches.iter().enumerate().map(submit).collect());
        join_all(submitted).await
    }
}

impl Payload {
    fn size_bytes(&self) -> usize {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let record_size = |record: &NewRecord| {
            let headers: usize =
                record.headers.iter().map(|header| header.key.len() + size(&header.value)).sum();
            size(&record.key) + size(&record.value) + headers
        };
        match self {
            Self::Records(records) => records.iter().map(record_size).sum(),
            Self::Batch(batch) => batch.len(),
        }
    }
}

impl From<Payload> for ProduceData {
    fn from(payload: Payload) -> Self {
        match payload {
            Payload::Records(records) => Self::Records(records),
            Payload::Batch(batch) => Self::Batch(batch, FirstSequence::Zero, None),
        }
    }
}

impl From<Payload> for v1::produce_request::Data {
    fn from(payload: Payload) -> Self {
        let write = |NewRecord { key, value, headers, timestamp }| {
            let record = Record { offset: Offset::ZERO, timestamp: TimestampMs::NONE, key, value, headers };
            v1::Record { offset: None, timestamp_ms: timestamp.map(|time| time.0), ..structured(record) }
        };
        match payload {
            Payload::Records(records) => {
                Self::Records(v1::RecordList { records: records.into_iter().map(write).collect() })
            }
            Payload::Batch(batch) => Self::Batch(batch),
        }
    }
}

async fn committed(submission: Result<Submission, BrokerError>) -> Result<Offset, BrokerError> {
    Ok(submission?.queued().await?.await?.base_offset)
}
