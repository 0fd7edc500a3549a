//! The partitions of a share session: chooses the partitions that are read next, and waits for new records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all, select_all};
use highwater_broker::{BrokerError, Fetch, FetchPartition, Isolation, TopicRef};
use highwater_consumer_groups::share::PartitionLog;
use highwater_gateway::FetchTurn;
use highwater_gateway::access::Rights;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_types::limits::PARTITIONS_PER_REQUEST_MAX;
use highwater_types::{Offset, PartitionId};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::shared_partition::{Acknowledgement, Acquired, SharedPartition};
use super::{AcknowledgeError, ShareContext};

/// Time after its last fetch at which a client no longer counts as waiting for records.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// Maximum time between two checks for expired locks.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Maximum time that a closed session tries to return its records.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Limits for the records in one response.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    /// Maximum number of records.
    pub records: usize,
    /// Maximum size of the batches. The first one can exceed it.
    pub bytes: usize,
    /// Maximum time to wait for the first record.
    pub wait: Duration,
}

/// Records of a partition, or the reason why it cannot be read.
pub(crate) type Outcome = (PartitionId, Result<Acquired, BrokerError>);

/// The partitions of a share session.
pub struct SharedPartitions {
    context: ShareContext,
    by_id: BTreeMap<PartitionId, SharedPartition>,
    /// The partition that was read last. The partitions after it are read first, so that all take turns.
    last: Option<PartitionId>,
    /// Time of the last fetch.
    fetched_at: Instant,
}

impl ShareContext {
    /// Reports the end of a log to the coordinator, unless another session has already done so. Returns whether
    /// the coordinator was told of new records.
    pub(super) async fn report(&self, log: PartitionLog) -> bool {
        let Some(claim) = self.engine.0.reported.claim(&self.group, log) else { return false };
        match self.calls.log_of_group_grew(&self.group, log).await {
            Ok(()) => {
                claim.confirm();
                true
            }
            Err(error) => {
                tracing::debug!(group = %self.group, %error, "new records could not be reported");
                false
            }
        }
    }
}

impl SharedPartitions {
    pub(super) fn new(context: ShareContext) -> Self {
        Self { context, by_id: BTreeMap::new(), last: None, fetched_at: Instant::now() }
    }

    /// Adds a partition, unless the session already has it. Returns false if `reserve` finds no room for it.
    pub fn add(
        &mut self,
        partition: PartitionId,
        reserve: impl FnOnce() -> Option<OwnedSemaphorePermit>,
    ) -> bool {
        if let Some(known) = self.by_id.get_mut(&partition) {
            known.is_fetched = true;
            return true;
        }
        let Some(place) = reserve() else { return false };
        let added = SharedPartition::new(partition, &**self.context.broker.random(), place);
        self.by_id.insert(partition, added);
        true
    }

    /// Stops reading a partition. The client can still acknowledge the records that it holds.
    pub fn forget(&mut self, partition: PartitionId) {
        if let Some(known) = self.by_id.get_mut(&partition) {
            known.is_fetched = false;
        }
    }

    /// Stores what the client reports about the records of a partition.
    pub fn acknowledge<'a>(
        &'a mut self,
        partition: PartitionId,
        acknowledged: &'a [(Range<Offset>, Acknowledgement)],
    ) -> BoxFuture<'a, Result<(), AcknowledgeError>> {
        Box::pin(async move {
            let found = self.by_id.get_mut(&partition).ok_or(AcknowledgeError::UnknownPartition)?;
            found.acknowledge(&self.context, acknowledged).await
        })
    }

    /// Acquires records for the client. Waits while there are none. Also returns the partitions that cannot be
    /// read, and how long the client must pause for its quota. `client_left` ends the wait. Not cancel-safe, because
    /// a message could stay in its queue although its dead letter is stored.
    pub fn fetch<'a>(
        &'a mut self,
        turn: FetchTurn<'a>,
        limits: FetchLimits,
        client_left: &'a CancellationToken,
    ) -> BoxFuture<'a, (Vec<Outcome>, Duration)> {
        Box::pin(async move {
            let deadline = Instant::now() + limits.wait;
            while !client_left.is_cancelled() {
                self.fetched_at = Instant::now();
                self.look_after().await;
                let (outcomes, is_news) = self.acquire(turn.rights(), limits).await;
                if is_news || Instant::now() >= deadline {
                    let bytes =
                        outcomes.iter().flat_map(|(_, outcome)| outcome).map(Acquired::size_bytes).sum();
                    return (outcomes, turn.finish(bytes));
                }
                client_left.run_until_cancelled(self.wait(deadline.min(Instant::now() + WAIT_MAX))).await;
            }
            (Vec::new(), turn.finish(0))
        })
    }

    /// Acquires the records that are available now. Also returns whether there are records, or errors that the
    /// client does not know yet.
    async fn acquire(&mut self, rights: &Rights, limits: FetchLimits) -> (Vec<Outcome>, bool) {
        let (mut records, mut bytes) = (limits.records, limits.bytes);
        let (mut outcomes, mut is_news) = (Vec::new(), false);
        let is_next = |id: &&PartitionId| self.last.is_none_or(|last| **id > last);
        let (next, before): (Vec<_>, Vec<_>) = self.by_id.keys().partition(is_next);
        for id in next.into_iter().chain(before).copied().collect::<Vec<_>>() {
            let Some(partition) = self.by_id.get_mut(&id).filter(|partition| partition.is_fetched) else {
                continue;
            };
            if records == 0 || bytes == 0 {
                break;
            }
            match partition.acquire(&self.context, rights, records, bytes).await {
                Ok(acquired) => {
                    partition.error = None;
                    if !acquired.records.is_empty() {
                        records = records.saturating_sub(acquired.count());
                        bytes = bytes.saturating_sub(acquired.size_bytes());
                        (self.last, is_news) = (Some(id), true);
                        outcomes.push((id, Ok(acquired)));
                    }
                }
                Err(error) => {
                    is_news |= partition.error != Some(error.code);
                    partition.error = Some(error.code);
                    // Another node may lead the partition now. Let the client receive the records from there.
                    if let Err(error) = partition.pause(&self.context).await {
                        tracing::debug!(group = %self.context.group, %error, "records are not returned yet");
                    }
                    outcomes.push((id, Err(error)));
                }
            }
        }
        if outcomes.iter().any(|(_, outcome)| outcome.is_ok()) {
            self.pause().await;
        }
        (outcomes, is_news)
    }

    /// Waits until a partition has records for the client, or until the deadline.
    async fn wait(&mut self, until: Instant) {
        let wait_max = until.duration_since(Instant::now());
        let readable = self.by_id.values_mut().filter(|found| found.is_fetched && found.error.is_none());
        let mut readable: Vec<&mut SharedPartition> = readable.take(PARTITIONS_PER_REQUEST_MAX).collect();
        if readable.is_empty() {
            return sleep_until(until).await;
        }
        let logs = readable.iter().map(|partition| (partition.topic_ref(), partition.log)).collect();
        let takes = readable.iter_mut().map(|partition| partition.take(&self.context, 1, wait_max).boxed());
        tokio::select! {
            (taken, ..) = select_all(takes) => {
                if let Err(error) = taken {
                    tracing::debug!(group = %self.context.group, %error, "a share group delivers no records");
                    sleep(RETRY_INTERVAL).await;
                }
            }
            () = report_growth(&self.context, logs, wait_max) => sleep(RETRY_INTERVAL).await,
            () = sleep_until(until) => {}
        }
    }

    /// Stops the deliveries until the client asks for records again.
    async fn pause(&mut self) {
        let pauses = self.by_id.values_mut().map(|partition| partition.pause(&self.context));
        for error in join_all(pauses).await.into_iter().filter_map(Result::err) {
            tracing::debug!(group = %self.context.group, %error, "records are not returned yet");
        }
    }

    /// Returns records whose locks have expired, and keeps the session's consumers in their group.
    pub fn look_after(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.fetched_at.elapsed() > IDLE_AFTER {
                self.pause().await;
            }
            let checks = self.by_id.values_mut().map(|partition| partition.look_after(&self.context));
            for error in join_all(checks).await.into_iter().filter_map(Result::err) {
                tracing::debug!(group = %self.context.group, %error, "a share group has no coordinator");
            }
            let over: Vec<_> = self.by_id.extract_if(.., |_, partition| partition.is_over()).collect();
            for (_, partition) in over {
                partition.close(&self.context, Instant::now()).await;
            }
        })
    }

    /// Returns all records to the group, and leaves it.
    pub fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let deadline = Instant::now() + CLOSE_TIMEOUT;
            for partition in std::mem::take(&mut self.by_id).into_values() {
                partition.close(&self.context, deadline).await;
            }
        })
    }
}

/// Reports to the coordinator when the logs grow. Returns when one of them cannot be read.
async fn report_growth(context: &ShareContext, mut logs: Vec<(TopicRef, PartitionLog)>, max_wait: Duration) {
    loop {
        let partitions = logs.iter().map(|(topic, log)| FetchPartition {
            topic: topic.clone(),
            partition: log.partition.index,
            offset: log.end,
            max_bytes: 1,
            leader_epoch: None,
        });
        let fetch = Fetch {
            partitions: partitions.collect(),
            isolation: Isolation::Filtered,
            min_bytes: 1,
            max_wait,
            max_bytes: 1,
        };
        let Ok(fetched) = context.broker.partitions().fetch(fetch).await else { return };
        for ((_, log), outcome) in logs.iter_mut().zip(fetched) {
            let Ok(fetched) = outcome.result else { return };
            (log.start, log.end) = (fetched.log_start, fetched.last_stable_offset.offset());
            log.epoch = Some(fetched.leader_epoch);
            context.report(*log).await;
        }
    }
}
