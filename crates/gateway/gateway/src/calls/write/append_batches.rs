//! `AppendBatches`: one leader's part of a write, on both ends of the call. It is never forwarded.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{
    Broker, BrokerError, BytesPermit, Condition, InTransaction, LeaderHint, ProduceData, Submission,
};
use highwater_proto::internal::v1::append_outcome::Outcome;
use highwater_proto::internal::v1::{
    AppendBatchesRequest, AppendBatchesResponse, AppendOutcome, PartitionBatch,
};
use highwater_types::limits::PRODUCE_TIMEOUT_MS_DEFAULT;
use highwater_types::topic_name::DELAYED_TOPIC;
use highwater_types::{Offset, PartitionIndex};

use super::sized;
use crate::convert::broker_error::{detail, from_detail};
use crate::forward::{Forwarding, Origin, deadline_after, missing_result};
use crate::{Session, convert, to};

/// The base offset of each batch, in order.
pub(super) type Outcomes = Vec<Result<Offset, BrokerError>>;

impl Session {
    /// Appends the batches that another node has built for the sender.
    pub fn append_batches(
        &self,
        request: AppendBatchesRequest,
    ) -> BoxFuture<'_, Result<AppendBatchesResponse, BrokerError>> {
        Box::pin(async move {
            self.rights.require(to::Produce, &request.topic)?;
            if !request.transactional_id.is_empty() {
                self.rights.require(to::Transact, &request.transactional_id)?;
            }
            convert::check_partition_count(request.batches.len())?;
            let bytes = batch_bytes(&request);
            self.count_or_reject(bytes)?;
            let memory = Arc::new(self.broker.partitions().admit(bytes, convert::produce_deadline(0)).await?);
            let outcomes = append_from(&self.broker, self.origin, request, &memory).await?;
            let outcomes = outcomes.into_iter().map(|outcome| AppendOutcome {
                outcome: Some(match outcome {
                    Ok(offset) => Outcome::BaseOffset(offset.0),
                    Err(error) => Outcome::Error(detail(error)),
                }),
            });
            Ok(AppendBatchesResponse { outcomes: outcomes.collect() })
        })
    }
}

/// Appends the only batch of a request with the node's rights, on whichever node leads its partition.
pub fn append_as_node<'a>(
    broker: &'a Broker,
    forwarding: &'a Forwarding,
    request: AppendBatchesRequest,
) -> BoxFuture<'a, Result<Offset, BrokerError>> {
    Box::pin(async move {
        let [PartitionBatch { partition, .. }] = request.batches[..] else { panic!("it has one batch") };
        let memory =
            Arc::new(broker.partitions().admit(batch_bytes(&request), convert::produce_deadline(0)).await?);
        let mut outcomes = match Forwarding::target(broker, Origin::ThisNode, &request.topic, partition) {
            Some(leader) => append_at(forwarding, &leader, request).await?,
            None => append_from(broker, Origin::ThisNode, request, &memory).await?,
        };
        outcomes.pop().ok_or_else(missing_result)?
    })
}

pub(super) async fn append_at(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    request: AppendBatchesRequest,
) -> Result<Outcomes, BrokerError> {
    let deadline = deadline_after(Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT));
    let response = forwarding.append_batches(leader, request, deadline).await?;
    let outcomes = response.outcomes.into_iter().map(|appended| match appended.outcome {
        Some(Outcome::BaseOffset(offset)) => Ok(Offset(offset)),
        Some(Outcome::Error(error)) => Err(from_detail(error)),
        None => Err(missing_result()),
    });
    Ok(outcomes.collect())
}

pub(super) async fn append_here(
    broker: &Broker,
    request: AppendBatchesRequest,
    memory: &Arc<BytesPermit>,
) -> Result<Outcomes, BrokerError> {
    append_from(broker, Origin::Client, request, memory).await
}

/// Holds the batches until all are validated, so that they share a write to the journal.
async fn append_from(
    broker: &Broker,
    origin: Origin,
    request: AppendBatchesRequest,
    memory: &Arc<BytesPermit>,
) -> Result<Outcomes, BrokerError> {
    let delays_messages = origin != Origin::Client && request.topic == DELAYED_TOPIC;
    let (bytes, deadline) = (batch_bytes(&request), convert::produce_deadline(0));
    let AppendBatchesRequest { topic, topic_id, transactional_id, expected_offset, per_key, batches } = request;
    let condition = condition(expected_offset, per_key)?;
    let topic = convert::topic_ref(topic, &topic_id)?;
    let within =
        (!transactional_id.is_empty()).then_some(InTransaction { id: transactional_id, is_announced: false });
    let submit = |PartitionBatch { partition, batch }| {
        let mut location = broker.partitions().locate_here(&topic, PartitionIndex(partition));
        location.is_from_node = delays_messages;
        let data = ProduceData::OfWriter(batch, condition, within.clone());
        committed(broker.partitions().submit_held(location, data, Some(Arc::clone(memory)), deadline))
    };
    let submitted: Vec<_> = sized(bytes, || batches.into_iter().map(submit).collect());
    Ok(join_all(submitted).await)
}

pub(super) fn condition(expected_offset: Option<i64>, per_key: bool) -> Result<Option<Condition>, BrokerError> {
    match (expected_offset.map(convert::offset).transpose()?, per_key) {
        (Some(offset), true) => Ok(Some(Condition::KeysUnchangedSince(offset))),
        (offset, false) => Ok(offset.map(Condition::EndsAt)),
        (None, true) => Err(BrokerError::invalid_request(
            "'per_key' needs 'expected_offset': pass where your read of the key has ended, or 0 for a new key",
        )),
    }
}

async fn committed(submission: Result<Submission, BrokerError>) -> Result<Offset, BrokerError> {
    Ok(submission?.queued().await?.await?.base_offset)
}

fn batch_bytes(request: &AppendBatchesRequest) -> usize {
    request.batches.iter().map(|batch| batch.batch.len()).sum()
}
