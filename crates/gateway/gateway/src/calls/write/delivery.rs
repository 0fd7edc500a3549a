//! Takes the batches of a request to their leaders, in one message for each node, and decides which are sent again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_broker::{BrokerError, BytesPermit, LeaderHint, WriteTarget};
use highwater_types::limits::{BATCH_BYTES_MAX, ELECTION_PATIENCE_LONG};
use highwater_types::{ErrorCode, Offset, PartitionIndex};
use tokio::time::Instant;

use super::is_unknown_topic;
use crate::forward::{missing_result, split_by_leader};
use crate::leader_calls::{BatchTerms, Effect, LeaderCalls, Place, after};

/// A partition that fails holds up the others of a request that may be postponed for this long. Each postponement costs
/// the client another request, and a transfer of leadership ends well before.
const POSTPONE_AFTER: Duration = Duration::from_millis(500);

/// The batches of one partition, with consecutive sequences. They travel in one message.
pub(super) struct Run {
    pub(super) partition: u32,
    pub(super) batches: Vec<Bytes>,
}

/// What has become of the runs, by partition. One with an error lacks the offsets of its last batches.
#[derive(Default)]
pub(super) struct Delivered {
    pub(super) base_offsets: BTreeMap<u32, Vec<Offset>>,
    pub(super) errors: BTreeMap<u32, BrokerError>,
}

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
    /// Whether partitions that fail are left to the client soon.
    pub(super) postpones: bool,
    pub(super) memory: &'a Arc<BytesPermit>,
}

/// The batches of one message.
struct Part {
    /// `None` for this node.
    leader: Option<LeaderHint>,
    runs: Vec<Run>,
}

impl Delivery<'_> {
    /// Adds the outcomes to `delivered`.
    pub(super) async fn run(self, mut runs: Vec<Run>, delivered: &mut Delivered) {
        let limit = if self.postpones { POSTPONE_AFTER } else { ELECTION_PATIENCE_LONG };
        let mut patience = self.calls.patience_until(Instant::now() + limit);
        loop {
            let sent: Vec<_> =
                self.split(std::mem::take(&mut runs)).into_iter().map(|part| self.send(part)).collect();
            for (mut run, outcomes) in join_all(sent).await.into_iter().flatten() {
                let earlier = delivered.errors.remove(&run.partition);
                let (offsets, error) = stored_prefix(outcomes);
                run.batches.drain(..offsets.len());
                delivered.base_offsets.entry(run.partition).or_default().extend(offsets);
                let Some(error) = error else { continue };
                let is_new = self.target.is_new(run.partition) || self.is_unheard_of(&error);
                let (error, partition) = (self.judge(error, earlier), run.partition);
                if self.retries(error.code, is_new) {
                    runs.push(run);
                }
                delivered.errors.insert(partition, error);
            }
            if runs.is_empty() || !patience.pause().await {
                return;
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

    fn split(&self, runs: Vec<Run>) -> Vec<Part> {
        let leaders = runs.iter().map(|run| self.calls.partition_leader(self.target.name(), run.partition));
        let (by_leader, mut parts) = (split_by_leader(leaders), Vec::new());
        let mut runs: Vec<_> = runs.into_iter().map(Some).collect();
        for led in by_leader {
            let (mut together, mut bytes) = (Vec::new(), 0);
            for run in led.indexes.iter().filter_map(|index| runs[*index].take()) {
                let run_bytes: usize = run.batches.iter().map(Bytes::len).sum();
                if bytes + run_bytes > BATCH_BYTES_MAX && !together.is_empty() {
                    parts.push(Part { leader: led.leader.clone(), runs: std::mem::take(&mut together) });
                    bytes = 0;
                }
                bytes += run_bytes;
                together.push(run);
            }
            parts.push(Part { leader: led.leader, runs: together });
        }
        parts
    }

    async fn send(&self, Part { leader, runs }: Part) -> Vec<(Run, Vec<Result<Offset, BrokerError>>)> {
        let mut batches = Vec::with_capacity(runs.len());
        for run in &runs {
            batches.extend(run.batches.iter().map(|batch| (PartitionIndex(run.partition), batch.clone())));
        }
        let effect = match self.retry {
            // Like a read, the call is also given up if its leader is unreachable and has no successor.
            Retry::AlsoUnknown if self.postpones => Effect::Read,
            Retry::AlsoUnknown => Effect::Idempotent,
            Retry::Never | Retry::Unwritten => Effect::Once,
        };
        let call = self.calls.append_batches(leader.as_ref(), self.terms, &batches, self.memory);
        let place = Place::Partition(self.target.name(), runs[0].partition);
        let outcomes = self.calls.while_leading(place, leader.as_ref(), effect, call).await;
        let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); batches.len()]);
        let mut outcomes = outcomes.into_iter().chain(std::iter::repeat_with(|| Err(missing_result())));
        let with_outcomes = |run: Run| {
            let own = outcomes.by_ref().take(run.batches.len()).collect();
            (run, own)
        };
        runs.into_iter().map(with_outcomes).collect()
    }
}

/// Returns the offsets of a run's batches before the first that has failed, and the error of that one.
fn stored_prefix(outcomes: Vec<Result<Offset, BrokerError>>) -> (Vec<Offset>, Option<BrokerError>) {
    let mut offsets = Vec::new();
    for outcome in outcomes {
        match outcome {
            Ok(offset) => offsets.push(offset),
            // It may have overtaken the batch before it. If not, its retry gets the error again, as the first of its run.
            Err(error)
                if !offsets.is_empty()
                    && matches!(error.code, ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducerId) =>
            {
                return (offsets, Some(BrokerError { code: ErrorCode::Unavailable, ..error }));
            }
            Err(error) => return (offsets, Some(error)),
        }
    }
    (offsets, None)
}
