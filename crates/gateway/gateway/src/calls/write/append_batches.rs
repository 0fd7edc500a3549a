//! `AppendBatches`: one leader's part of a write that another node has received. It is never forwarded.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, Condition};
use highwater_proto::internal::v1::append_outcome::Outcome;
use highwater_proto::internal::v1::{AppendBatchesRequest, AppendBatchesResponse, AppendOutcome};
use highwater_types::PartitionIndex;

use crate::convert::broker_error::detail;
use crate::leader_calls::BatchTerms;
use crate::{Session, convert, to};

impl Session {
    /// Appends the batches that another node has built for the sender.
    pub fn append_batches(
        &self,
        request: AppendBatchesRequest,
    ) -> BoxFuture<'_, Result<AppendBatchesResponse, BrokerError>> {
        Box::pin(async move {
            self.rights.require(to::Produce, &request.topic)?;
            let transaction = convert::in_transaction(request.transactional_id);
            transaction.iter().try_for_each(|within| self.rights.require(to::Transact, &within.id))?;
            convert::check_partition_count(request.batches.len())?;
            let bytes = request.batches.iter().map(|each| each.batch.len()).sum();
            self.count_or_reject(bytes)?;
            let memory = Arc::new(self.broker.partitions().admit(bytes, convert::produce_deadline(0)).await?);
            let terms = BatchTerms {
                topic: convert::topic_ref(request.topic, &request.topic_id)?,
                condition: condition(request.expected_offset, request.per_key)?,
                transaction,
            };
            let batches: Vec<_> =
                request.batches.into_iter().map(|each| (PartitionIndex(each.partition), each.batch)).collect();
            let outcomes = self.leader_calls().append_batches(None, &terms, &batches, &memory).await?;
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

pub(super) fn condition(expected_offset: Option<i64>, per_key: bool) -> Result<Option<Condition>, BrokerError> {
    match (expected_offset.map(convert::offset).transpose()?, per_key) {
        (Some(offset), true) => Ok(Some(Condition::KeysUnchangedSince(offset))),
        (offset, false) => Ok(offset.map(Condition::EndsAt)),
        (None, true) => Err(BrokerError::invalid_request(
            "'per_key' needs 'expected_offset': pass where your read of the key has ended, or 0 for a new key",
        )),
    }
}
