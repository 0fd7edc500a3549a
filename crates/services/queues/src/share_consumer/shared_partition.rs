//! A consumer of a share group that receives the records of one partition on behalf of a Kafka client.
//!
//! ```text
//! coordinator ── deliveries ──▶ waiting ── response ──▶ held ── acknowledgement ──▶ finished or returned
//! ```
//!
//! The coordinator considers all waiting and held records as held by this consumer. If it has given up the consumer's
//! session, the consumer joins again and claims them.

mod read;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{BrokerError, OffsetLookup, OffsetQuery, TopicRef};
use highwater_consumer_groups::MemberId;
use highwater_consumer_groups::share::{
    Death, DeliveredRecords, Gaps, Outcome, PartitionLog, ShareDelivery, ShareJoin, ShareSettle, ShareTake,
};
use highwater_gateway::access::Rights;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_gateway::to;
use highwater_records::{Record, split_compacted_batches};
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, Random};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use super::offset_runs::runs;
use super::{AcknowledgeError, ShareContext};
use crate::RulesByOffset;
use crate::ordered::{Tenure, is_ordered_for};
use crate::when_to_dead_letter::death_by_group_limit;

/// Time after a request to the coordinator in which the session's upkeep, which runs every second, sends no heartbeat. A
/// new coordinator waits only two seconds until the consumers report which records they hold.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time that the node tries to store an acknowledgement.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of times that a record is returned without a delay. After that, the delay doubles each time, so that a
/// record that no client can process does not keep all of them busy.
const RETURNS_WITHOUT_DELAY: u32 = 4;
const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(30);

/// What a client reports about a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The record was processed.
    Finish,
    /// The record cannot be processed. If it is a message of a queue, it becomes a dead letter.
    Reject,
    /// The record must be delivered again.
    Release,
    /// The client needs more time.
    Renew,
}

/// Records for a client.
#[derive(Debug, Default)]
pub struct Acquired {
    /// The batches that contain the records. They can also contain others.
    pub batches: Vec<Bytes>,
    /// The records that the client now holds, and how often they have been returned.
    pub records: Vec<(Range<Offset>, u32)>,
}

impl Acquired {
    /// Returns the total size of the batches.
    pub(crate) fn size_bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    /// Returns the number of records that the client now holds.
    pub(super) fn count(&self) -> usize {
        let counts = self.records.iter().map(|(range, _)| range.end.0.abs_diff(range.start.0));
        usize::try_from(counts.sum::<u64>()).unwrap_or(usize::MAX)
    }
}

/// A record that was delivered and not sent to the client yet.
#[derive(Debug, Clone, Copy, Default)]
struct WaitingRecord {
    /// [`ShareDelivery::number`] of the record.
    number: u64,
    /// Number of times that the record was returned.
    returns: u32,
    /// [`ShareDelivery::epoch`] of the record.
    epoch: Option<LeaderEpoch>,
}

/// A record that the client has received and not acknowledged yet.
#[derive(Debug, Clone, Copy)]
struct HeldRecord {
    number: u64,
    returns: u32,
    epoch: Option<LeaderEpoch>,
    locked_until: Instant,
}

/// The outcome of a record, with [`ShareDelivery::epoch`].
type DeliveryOutcome = (Option<LeaderEpoch>, Outcome);

/// A partition in a share session.
pub(super) struct SharedPartition {
    /// Name of the topic when it was last read.
    pub(super) topic: String,
    /// The partition's log when it was last read.
    pub(super) log: PartitionLog,
    /// Whether the client wants more records. If not, it can still acknowledge those that it holds.
    pub(super) is_fetched: bool,
    /// Error that was last sent to the client, unless the partition has been readable since.
    pub(super) error: Option<ErrorCode>,
    consumer: MemberId,
    has_joined: bool,
    /// Number of the last delivery that was received.
    received: u64,
    /// Number of records that the coordinator may deliver at any time.
    offered: usize,
    waiting: BTreeMap<Offset, WaitingRecord>,
    held: BTreeMap<Offset, HeldRecord>,
    called_at: Instant,
    /// Only in an ordered queue.
    tenure: Option<Tenure>,
    /// Whether other consumers may have got waiting records, because the answer to their return or the session was lost.
    is_in_doubt: bool,
    /// The deliveries up to this number were received in an earlier tenure.
    lapsed: u64,
    /// The partition's share of the node's budget for sessions.
    _place: OwnedSemaphorePermit,
}

impl SharedPartition {
    pub(super) fn new(partition: PartitionId, random: &dyn Random, place: OwnedSemaphorePermit) -> Self {
        Self {
            topic: String::new(),
            log: PartitionLog {
                partition,
                start: Offset(0),
                end: Offset(0),
                epoch: None,
                gaps: Gaps::Possible,
            },
            is_fetched: true,
            error: None,
            consumer: MemberId::draw(random),
            has_joined: false,
            received: 0,
            offered: 0,
            waiting: BTreeMap::new(),
            held: BTreeMap::new(),
            called_at: Instant::now(),
            tenure: None,
            is_in_doubt: false,
            lapsed: 0,
            _place: place,
        }
    }

    /// Returns whether the client neither wants more records nor holds any.
    pub(super) fn is_over(&self) -> bool {
        !self.is_fetched && self.held.is_empty() && self.waiting.is_empty()
    }

    /// Returns the available records, up to the given limits. The first batch can exceed `bytes_max`.
    ///
    /// # Errors
    /// Returns an error if the client may not read the topic, or if this node does not lead the partition.
    pub(super) async fn acquire(
        &mut self,
        context: &ShareContext,
        rights: &Rights,
        records_max: usize,
        bytes_max: usize,
    ) -> Result<Acquired, BrokerError> {
        let epoch = self.log.epoch;
        self.find_log(context, rights).await?;
        // In a new leader epoch, the log may have lost the waiting records.
        if self.log.epoch != epoch
            && let Err(error) = self.pause(context).await
        {
            tracing::debug!(group = %context.group, %error, "records are not returned yet");
        }
        let has_grown = self.has_joined && context.report(self.log).await;
        // While the coordinator may deliver records at any time, there is no need to ask for the first one. But only this
        // request tells the client if it cannot join, and the last attempt may have found no coordinator.
        if !self.has_joined || self.offered == 0 || has_grown || !self.waiting.is_empty() {
            let wanted = records_max.saturating_sub(self.waiting.len());
            if let Err(error) = self.take(context, wanted, Duration::ZERO).await {
                // The group belongs to a queue with another topic.
                if error.code == ErrorCode::InvalidRequest {
                    return Err(error);
                }
                tracing::debug!(group = %context.group, %error, "a share group delivers no records");
            }
        }
        let (mut wanted, mut batches) = self.read_deleted(context, records_max, bytes_max).await;
        let mut read = wanted.len();
        if wanted.is_empty() {
            wanted =
                self.waiting.range(self.log.start..).map(|(offset, _)| *offset).take(records_max).collect();
            (batches, read) = self.read(context, &wanted, bytes_max).await?;
        }
        wanted.truncate(read);
        wanted.retain(|offset| self.waiting.contains_key(offset));
        self.remove_undeliverable(context, &batches, &mut wanted).await;
        if !wanted.is_empty() && self.tenure.as_ref().is_some_and(|tenure| self.is_in_doubt || tenure.is_over())
        {
            // Ignore the error: the next request tries again.
            let _ = self.pause(context).await;
            return Ok(Acquired::default());
        }
        let locked_until = Instant::now() + context.lock_duration();
        let mut acquired = Vec::with_capacity(read);
        for offset in wanted {
            let WaitingRecord { number, returns, epoch } = self.waiting.remove(&offset).unwrap_or_default();
            self.held.insert(offset, HeldRecord { number, returns, epoch, locked_until });
            acquired.push((offset, returns));
        }
        if !acquired.is_empty()
            && let Some(queue) = self.queue(context)
        {
            let repeated = acquired.iter().filter(|(_, returns)| *returns > 0).count();
            queue.counters().count_delivered(acquired.len(), repeated);
        }
        Ok(Acquired { batches, records: runs(acquired) })
    }

    /// Returns the rules of the queue whose messages these records are, if there is one.
    fn queue(&self, context: &ShareContext) -> Option<RulesByOffset> {
        context.engine.rules_by_offset(&context.group, self.log.partition)
    }

    /// Returns the number of deliveries after which a returned record is deleted. If a queue keeps dead letters, the record
    /// returns once more instead, and [`SharedPartition::remove_undeliverable`] applies the group's limit.
    fn deleted_after(&self, context: &ShareContext) -> Option<u32> {
        context
            .delivery_limit()
            .filter(|_| !self.queue(context).is_some_and(|queue| queue.keeps_dead_letters()))
    }

    /// Removes the messages of a queue that have expired or exceed a delivery limit, from `wanted` and from their queue.
    /// `batches` contains the wanted records.
    async fn remove_undeliverable(
        &mut self,
        context: &ShareContext,
        batches: &[Bytes],
        wanted: &mut Vec<Offset>,
    ) {
        let Some(queue) = self.queue(context) else { return };
        let limit = context.delivery_limit();
        // If a batch cannot be decoded, the client gets it, and reports the damage.
        let batches = batches.iter().cloned().flat_map(split_compacted_batches).map_while(Result::ok);
        let records = batches.flat_map(|batch| batch.records().map_while(Result::ok));
        let death = |record: Record| {
            let returns = self.waiting.get(&record.offset)?.returns;
            let death = queue.death_before_delivery(&record, returns).or(death_by_group_limit(returns, limit));
            Some((record.offset, death?))
        };
        let deaths: Vec<_> =
            records.filter(|record| wanted.binary_search(&record.offset).is_ok()).filter_map(death).collect();
        if deaths.is_empty() {
            return;
        }
        wanted.retain(|offset| deaths.binary_search_by_key(offset, |(dead, _)| *dead).is_err());
        let outcomes = deaths.iter().zip(queue.store_dead_letters(&deaths).await);
        let outcomes = outcomes.map(|((offset, _), outcome)| (*offset, (self.waiting[offset].epoch, outcome)));
        match self.settle(context, runs(outcomes)).await {
            Ok(()) => {
                self.waiting.retain(|offset, _| deaths.binary_search_by_key(offset, |(dead, _)| *dead).is_err())
            }
            Err(error) => {
                tracing::debug!(group = %context.group, %error, "dead letters are still in their queue")
            }
        }
    }

    /// Checks that the client may read the topic, and updates the start and the end of the partition's log.
    async fn find_log(&mut self, context: &ShareContext, rights: &Rights) -> Result<(), BrokerError> {
        let PartitionId { topic, index } = self.log.partition;
        let unknown =
            || BrokerError::new(ErrorCode::UnknownTopicId, format!("there is no topic with id {topic}"));
        self.topic = context.broker.cluster().topic_name(topic).ok_or_else(unknown)?;
        rights.require_hidden(to::Consume, &self.topic, &"this topic")?;
        let lookup = |query| OffsetLookup { partition: index, leader_epoch: None, query };
        let lookups = vec![lookup(OffsetQuery::Earliest), lookup(OffsetQuery::LastStable)];
        let listed = context.broker.partitions().list_offsets(&self.topic_ref(), lookups).await?;
        let mut found = listed.results.into_iter();
        if let (Some(start), Some(end)) = (found.next().transpose()?, found.next().transpose()?) {
            self.log.start = start.offset.unwrap_or(self.log.start);
            self.log.end = end.offset.unwrap_or(self.log.end);
            self.log.epoch = end.leader_epoch;
        }
        Ok(())
    }

    pub(super) fn topic_ref(&self) -> TopicRef {
        TopicRef { name: self.topic.clone(), id: Some(self.log.partition.topic) }
    }

    /// Asks the coordinator for up to `wanted` more records. Waits up to `wait_max` while there are none.
    /// Cancel-safe.
    pub(super) async fn take(
        &mut self,
        context: &ShareContext,
        wanted: usize,
        wait_max: Duration,
    ) -> Result<(), BrokerError> {
        let owned = if wanted == 0 { 0 } else { self.held.len() + self.waiting.len() };
        let capacity = u32::try_from(owned + wanted).unwrap_or(u32::MAX);
        let (group, consumer) = (context.group.clone(), self.consumer.clone());
        self.called_at = Instant::now();
        self.offered = wanted;
        if self.has_joined {
            let (partition, received) = (self.log.partition, self.received);
            // A client fetches again when it has processed its records, unless it has stopped to read the partition.
            let is_paused = wanted == 0 && self.is_fetched;
            let (group, consumer) = (group.clone(), consumer.clone());
            let request = ShareTake { group, consumer, capacity, is_paused, received };
            match context.calls.take(partition, request, wait_max).await {
                Err(error) if error.code == ErrorCode::UnknownMember => self.has_joined = false,
                taken => {
                    self.add(taken?);
                    return Ok(());
                }
            }
        }
        let held = self.held.iter().map(|(offset, record)| (*offset, record.epoch));
        let waiting = self.waiting.iter().map(|(offset, record)| (*offset, record.epoch));
        let mut owned: Vec<_> = held.chain(waiting).collect();
        owned.sort_unstable();
        let partition = self.log.partition;
        let owned =
            runs(owned).into_iter().map(|(offsets, epoch)| DeliveredRecords { partition, offsets, epoch });
        let request = ShareJoin {
            group,
            consumer,
            capacity,
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            keeps_queue: false,
            is_worker: false,
            logs: vec![self.log],
            held: owned.collect(),
        };
        let joined = context.calls.join(request).await?;
        let is_ordered = is_ordered_for(&context.broker, partition.topic, &context.group);
        // In an ordered queue, the numbers go on, and the response repeats the deliveries that the consumer has.
        if !is_ordered || self.tenure.is_none() {
            (self.received, self.tenure) = (0, is_ordered.then(|| Tenure::new(&context.broker)));
        }
        self.has_joined = true;
        // The coordinator may be a new one, which does not know the log's end yet.
        context.engine.0.reported.forget(&context.group, self.log.partition);
        self.add(joined);
        Ok(())
    }

    fn add(&mut self, deliveries: Vec<ShareDelivery>) {
        if self.tenure.as_mut().is_some_and(|tenure| !tenure.renew(self.called_at)) {
            (self.is_in_doubt, self.lapsed) = (!self.waiting.is_empty(), self.received);
        }
        for ShareDelivery { number, offset, returns, epoch, .. } in deliveries {
            if self.tenure.is_some() {
                if number <= self.received {
                    continue;
                }
                // The earlier delivery has ended, so its acknowledgement must not end this one.
                self.held.remove(&offset);
            }
            self.received = self.received.max(number);
            self.waiting.insert(offset, WaitingRecord { number, returns, epoch });
        }
    }

    /// Stores what the client reports about its records. If it does not hold all of them, changes nothing. If only the
    /// coordinator of an ordered queue knows that, the other outcomes are stored, but the result is the same error.
    pub(super) async fn acknowledge(
        &mut self,
        context: &ShareContext,
        acknowledged: &[(Range<Offset>, Acknowledgement)],
    ) -> Result<(), AcknowledgeError> {
        let is_held = |(range, _): &(Range<Offset>, Acknowledgement)| {
            self.held.range(range.clone()).count() as u64 == range.end.0.abs_diff(range.start.0)
        };
        if !acknowledged.iter().all(is_held) {
            return Err(AcknowledgeError::NotHeld);
        }
        let (limit, queue, mut rejected) = (self.deleted_after(context), self.queue(context), Vec::new());
        let (mut outcomes, locked_until) = (Vec::new(), Instant::now() + context.lock_duration());
        for (range, acknowledgement) in acknowledged {
            for (offset, record) in self.held.range_mut(range.clone()) {
                let epoch = record.epoch;
                match acknowledgement {
                    Acknowledgement::Reject if queue.is_some() => rejected.push((*offset, Death::Rejected)),
                    Acknowledgement::Finish | Acknowledgement::Reject => {
                        outcomes.push((*offset, (epoch, Outcome::Finished)))
                    }
                    Acknowledgement::Release => {
                        outcomes.push((*offset, (epoch, returned(record.returns, limit))))
                    }
                    Acknowledgement::Renew => record.locked_until = locked_until,
                }
            }
        }
        if let Some(queue) = queue.as_ref().filter(|_| !rejected.is_empty()) {
            let stored = rejected.iter().zip(queue.store_dead_letters(&rejected).await);
            outcomes.extend(stored.map(|((offset, _), outcome)| (*offset, (self.held[offset].epoch, outcome))));
            outcomes.sort_unstable_by_key(|(offset, _)| *offset);
        }
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        while let Err(error) = self.settle(context, runs(outcomes.iter().copied())).await {
            if !error.code.is_retriable() || Instant::now() >= deadline {
                return Err(AcknowledgeError::NotStored(error));
            }
            sleep(RETRY_INTERVAL).await;
        }
        self.forget_settled(context, &outcomes).await?;
        if let Some(queue) = queue {
            let finished = acknowledged.iter().filter(|(_, kind)| *kind == Acknowledgement::Finish);
            queue
                .counters()
                .count_acknowledged(finished.map(|(range, _)| (range.start.0..range.end.0).count()).sum());
        }
        Ok(())
    }

    /// Forgets the records whose outcomes were reported. Fails if the coordinator has ignored a late acknowledgement.
    async fn forget_settled(
        &mut self,
        context: &ShareContext,
        outcomes: &[(Offset, DeliveryOutcome)],
    ) -> Result<(), AcknowledgeError> {
        let (is_over, mut late) = (self.tenure.as_ref().is_some_and(Tenure::is_over), Vec::new());
        for (offset, (_, outcome)) in outcomes {
            let is_late =
                self.held.remove(offset).is_some_and(|record| is_over || record.number <= self.lapsed);
            if is_late && *outcome == Outcome::Finished {
                late.push(*offset);
            }
        }
        let ignored = context.calls.unfinished_among(&context.group, self.log.partition, &late).await;
        match ignored.map_err(AcknowledgeError::NotStored)?.is_empty() {
            true => Ok(()),
            false => Err(AcknowledgeError::NotHeld),
        }
    }

    async fn settle(
        &self,
        context: &ShareContext,
        outcomes: Vec<(Range<Offset>, DeliveryOutcome)>,
    ) -> Result<(), BrokerError> {
        if outcomes.is_empty() {
            return Ok(());
        }
        let mut deliveries = Vec::new();
        for (offsets, _) in outcomes.iter().filter(|_| self.tenure.is_some()) {
            deliveries.extend(self.held.range(offsets.clone()).map(|(_, record)| record.number));
            deliveries.extend(self.waiting.range(offsets.clone()).map(|(_, record)| record.number));
        }
        deliveries.sort_unstable();
        let partition = self.log.partition;
        let outcomes = outcomes
            .into_iter()
            .map(|(offsets, (epoch, outcome))| (DeliveredRecords { partition, offsets, epoch }, outcome));
        let (group, consumer) = (context.group.clone(), self.consumer.clone());
        let settle = ShareSettle { group, consumer, outcomes: outcomes.collect(), deliveries };
        context.calls.settle(partition, settle).await
    }

    /// Stops the deliveries until the client asks for records again, and returns those that were not sent to the
    /// client. Other consumers can then receive them.
    pub(super) async fn pause(&mut self, context: &ShareContext) -> Result<(), BrokerError> {
        if self.offered > 0 {
            self.take(context, 0, Duration::ZERO).await?;
        }
        self.is_in_doubt = true;
        let unseen = self.waiting.iter().map(|(offset, record)| (*offset, (record.epoch, Outcome::Unseen)));
        self.settle(context, runs(unseen)).await?;
        self.waiting.clear();
        self.is_in_doubt = false;
        Ok(())
    }

    /// Returns the records whose locks have expired, and keeps the consumer in its group.
    pub(super) async fn look_after(&mut self, context: &ShareContext) -> Result<(), BrokerError> {
        let (now, limit) = (Instant::now(), self.deleted_after(context));
        let expired = self.held.iter().filter(|(_, record)| record.locked_until <= now);
        let expired =
            expired.map(|(offset, record)| (*offset, (record.epoch, returned(record.returns, limit))));
        let expired: Vec<_> = expired.collect();
        self.settle(context, runs(expired.iter().copied())).await?;
        for (offset, _) in &expired {
            self.held.remove(offset);
        }
        if !self.is_fetched {
            self.pause(context).await?;
        }
        // If the consumer could not rejoin its group, it tries again as long as its client holds records.
        if (self.has_joined || !self.held.is_empty()) && self.called_at + HEARTBEAT_INTERVAL <= now {
            self.take(context, self.offered, Duration::ZERO).await?;
        }
        Ok(())
    }

    /// Returns all records to the group, and leaves it. Gives up at the deadline. The coordinator then ends the
    /// consumer's session after a timeout.
    pub(super) async fn close(self, context: &ShareContext, deadline: Instant) {
        let limit = self.deleted_after(context);
        let held =
            self.held.iter().map(|(offset, record)| (*offset, (record.epoch, returned(record.returns, limit))));
        let held = runs(held);
        let leave = async || {
            self.settle(context, held.clone()).await?;
            context.calls.leave(&context.group, &self.consumer, None).await
        };
        while leave().await.is_err() && Instant::now() < deadline {
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns the outcome for a record that a client has not finished. `returns` is the number of its earlier returns, and
/// `limit` the maximum number of deliveries.
fn returned(returns: u32, limit: Option<u32>) -> Outcome {
    if death_by_group_limit(returns.saturating_add(1), limit).is_some() {
        return Outcome::Finished;
    }
    let doublings = returns.checked_sub(RETURNS_WITHOUT_DELAY);
    let delay = doublings.map(|doublings| DELAY_MIN.saturating_mul(1 << doublings.min(16)).min(DELAY_MAX));
    Outcome::Returned { delay: delay.unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_is_returned_often_comes_again_later_each_time() {
        let delay = |returns| match returned(returns, None) {
            Outcome::Returned { delay } => delay.as_millis(),
            other => panic!("{other:?}"),
        };
        assert_eq!([0, 3, 4, 5, 12, 13, u32::MAX].map(delay), [0, 0, 100, 200, 25_600, 30_000, 30_000]);
    }
}
