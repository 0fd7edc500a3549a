//! Takes the batches of a request to their leaders, in one message for each node, and decides which are sent again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_broker::{BrokerError, BytesPermit, LeaderHint, WriteTarget};
use highwater_types::limits::{BATCH_BYTES_MAX, ELECTION_PATIENCE_LONG};
use highwater_types::{ErrorCode, Offset, PartitionIndex};
use tokio::time::Instant;

use super::is_unknown_topic;
use crate::forward::{missing_result, split_by_leader};
use crate::leader_calls::{BatchTerms, Effect, LeaderCalls, Place, after};

pub(super) type PartitionBatch = (PartitionIndex, Bytes);

/// The batches that are sent again after a passing failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    /// Only those for a partition that was added a moment ago.
    Never,
    Unwritten,
    /// The batches have sequences, so an unknown outcome is no obstacle.
    AlsoUnknown,
}

pub(super) struct Delivery<'a> {
    pub(super) calls: LeaderCalls<'a>,
    pub(super) target: &'a WriteTarget,
    pub(super) terms: &'a BatchTerms,
    pub(super) retry: Retry,
    pub(super) memory: &'a Arc<BytesPermit>,
}

/// The batches of one message.
struct Part {
    /// `None` for this node.
    leader: Option<LeaderHint>,
    batches: Vec<PartitionBatch>,
}

impl Delivery<'_> {
    /// Returns the base offsets by partition, and an error unless all batches have one.
    pub(super) async fn run(
        self,
        mut batches: Vec<PartitionBatch>,
    ) -> (BTreeMap<u32, Offset>, Option<BrokerError>) {
        let (mut offsets, mut errors) = (BTreeMap::new(), BTreeMap::<u32, BrokerError>::new());
        let mut patience = self.calls.patience_until(Instant::now() + ELECTION_PATIENCE_LONG);
        loop {
            let parts = self.split(&std::mem::take(&mut batches));
            let sent: Vec<_> = parts.into_iter().map(|part| self.send(part)).collect();
            for (batch, outcome) in join_all(sent).await.into_iter().flatten() {
                let (PartitionIndex(partition), _) = batch;
                let earlier = errors.remove(&partition);
                match outcome {
                    Ok(offset) => _ = offsets.insert(partition, offset),
                    Err(error) => {
                        let is_new = self.target.is_new(partition) || self.is_unheard_of(&error);
                        let error = self.judge(error, earlier);
                        if self.retries(error.code, is_new) {
                            batches.push(batch);
                        }
                        errors.insert(partition, error);
                    }
                }
            }
            if batches.is_empty() || !patience.pause().await {
                // An unknown outcome matters most, because any other error would say that its records are not stored.
                return (offsets, errors.into_values().min_by_key(|error| error.code != ErrorCode::Timeout));
            }
        }
    }

    /// Returns what the client should hear of a batch, given the error of its `earlier` attempt.
    fn judge(&self, mut error: BrokerError, earlier: Option<BrokerError>) -> BrokerError {
        if self.is_unheard_of(&error) {
            error.code = ErrorCode::LeaderNotAvailable;
            error.message = "the partition's node has not heard of it yet; try again".to_owned();
        }
        after(earlier, error)
    }

    fn is_unheard_of(&self, error: &BrokerError) -> bool {
        is_unknown_topic(error) && error.metadata_version < self.target.metadata_version()
    }

    fn retries(&self, code: ErrorCode, is_new_partition: bool) -> bool {
        match self.retry {
            Retry::Never => {
                is_new_partition && matches!(code, ErrorCode::NotLeader | ErrorCode::LeaderNotAvailable)
            }
            Retry::Unwritten => code.is_retriable() && code != ErrorCode::Timeout,
            Retry::AlsoUnknown => code.is_retriable(),
        }
    }

    fn split(&self, batches: &[PartitionBatch]) -> Vec<Part> {
        let leaders = batches.iter().map(|(index, _)| self.calls.partition_leader(self.target.name(), index.0));
        let mut parts = Vec::new();
        for led in split_by_leader(leaders) {
            let (mut together, mut bytes) = (Vec::new(), 0);
            for (partition, batch) in led.indexes.iter().map(|index| &batches[*index]) {
                let fits = bytes + batch.len() <= BATCH_BYTES_MAX;
                if !fits && !together.is_empty() {
                    parts.push(Part { leader: led.leader.clone(), batches: std::mem::take(&mut together) });
                    bytes = 0;
                }
                bytes += batch.len();
                together.push((*partition, batch.clone()));
            }
            parts.push(Part { leader: led.leader, batches: together });
        }
        parts
    }

    async fn send(&self, part: Part) -> Vec<(PartitionBatch, Result<Offset, BrokerError>)> {
        let (first, _) = &part.batches[0];
        let effect = if self.retry == Retry::AlsoUnknown { Effect::Idempotent } else { Effect::Once };
        let call = self.calls.append_batches(part.leader.as_ref(), self.terms, &part.batches, self.memory);
        let place = Place::Partition(self.target.name(), first.0);
        let outcomes = self.calls.while_leading(place, part.leader.as_ref(), effect, call).await;
        let mut outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); part.batches.len()]);
        outcomes.resize_with(part.batches.len(), || Err(missing_result()));
        part.batches.into_iter().zip(outcomes).collect()
    }
}
