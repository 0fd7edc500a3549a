//! Describes a share group to administrators: who holds which records, and which were returned.

use std::ops::Range;

use highwater_types::limits::SHARE_DESCRIBED_MAX;
use highwater_types::{Offset, PartitionId, TimestampMs};

use super::Dispatcher;
use crate::ids::MemberId;
use crate::share::{CrowdingKey, Ledger, PartitionLog, upkeep_member};

/// Consumers and records of a share group in one partition. Each list has at most [`SHARE_DESCRIBED_MAX`] entries.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareDescription {
    /// Consumers, ordered by id. Clients that only take single records are not listed.
    pub consumers: Vec<ShareConsumer>,
    /// Records that consumers hold, oldest first.
    pub held: Vec<HeldRecord>,
    /// Records that were returned and that no consumer holds, oldest first.
    pub returned: Vec<ReturnedRecord>,
    /// Unfinished records among the newest [`SHARE_DESCRIBED_MAX`] of the log, in ascending order.
    pub newest: Vec<Range<Offset>>,
    /// Only in a queue that is ordered by key.
    pub crowding_key: Option<CrowdingKey>,
}

/// Number of messages and consumers of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QueueLength {
    /// Number of messages that no consumer holds.
    pub waiting: u64,
    /// Number of messages that consumers hold.
    pub held: u64,
    /// Number of consumers.
    pub consumers: u64,
}

/// The length of a queue, and the part of its log that this covers.
#[derive(Debug, Default)]
pub struct QueueState {
    /// Messages within `counted`, and consumers.
    pub length: QueueLength,
    /// From the first unfinished message to the last known end. `None` if no message was ever read.
    pub counted: Option<Range<Offset>>,
    /// The single active consumer.
    pub active: Option<MemberId>,
}

/// A consumer of a share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareConsumer {
    /// Id of the consumer.
    pub consumer: MemberId,
    /// Maximum number of records that it can hold.
    pub capacity: u32,
    /// Number of records that it holds.
    pub held: u32,
}

/// A record that a consumer holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldRecord {
    /// Offset of the record.
    pub offset: Offset,
    /// Id of the consumer.
    pub consumer: MemberId,
    /// Time of the delivery. `None` if an earlier coordinator delivered the record.
    pub since: Option<TimestampMs>,
    /// Number of times that the record has been returned.
    pub returns: u32,
}

/// A record that waits for another delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReturnedRecord {
    /// Offset of the record.
    pub offset: Offset,
    /// Number of times that the record has been returned.
    pub returns: u32,
    /// Earliest time of the next delivery.
    pub ready_at: TimestampMs,
}

impl Dispatcher {
    /// Describes the group's consumers, and its records in one partition.
    pub(crate) fn describe(&self, log: &PartitionLog, ledger: &Ledger) -> ShareDescription {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let returns = |offset: &Offset| ledger.returned().get(offset).map_or(0, |returned| returned.times);
        let consumers = self.consumers.iter().filter(|(_, consumer)| !consumer.keeps_queue);
        let consumers = consumers.map(|(id, consumer)| ShareConsumer {
            consumer: id.clone(),
            capacity: count(consumer.capacity),
            held: count(consumer.held),
        });
        let deliveries = self.partitions.get(&log.partition);
        // The upkeep also holds records, until they are dead letters. It is no consumer.
        let upkeep = upkeep_member();
        let held = deliveries.into_iter().flat_map(|found| found.held.iter());
        let held = held.filter(|(_, holder)| holder.consumer != upkeep).map(|(offset, holder)| {
            let (consumer, since) = match ledger.leases().get(offset) {
                Some(lease) => (lease.worker.clone(), Some(lease.since)),
                None => (holder.consumer.clone(), holder.since),
            };
            HeldRecord { offset: *offset, consumer, since, returns: returns(offset) }
        });
        let is_held = |offset: &Offset| deliveries.is_some_and(|found| found.held.contains(*offset));
        let returned = ledger.returned().iter().filter(|(offset, _)| !is_held(offset));
        let returned = returned.map(|(offset, returned)| ReturnedRecord {
            offset: *offset,
            returns: returned.times,
            ready_at: returned.ready_at,
        });
        let newest = newest_of(log);
        ShareDescription {
            consumers: consumers.take(SHARE_DESCRIBED_MAX).collect(),
            held: held.take(SHARE_DESCRIBED_MAX).collect(),
            returned: returned.take(SHARE_DESCRIBED_MAX).collect(),
            newest: ledger.finished().missing_in(newest.start.max(ledger.floor())..newest.end),
            crowding_key: deliveries.and_then(|found| found.order.crowding_key()),
        }
    }
}

impl Dispatcher {
    pub(crate) fn queue_state(&self, partition: PartitionId, ledger: &Ledger) -> Option<QueueState> {
        let end = self.partitions.get(&partition)?.log_end.max(ledger.floor());
        let length = self.length(partition, ledger, end);
        Some(QueueState { length, counted: Some(ledger.floor()..end), active: self.active.clone() })
    }

    /// Counts the messages and consumers of a queue. Uses the later of `log_end` and the end of the log that was last
    /// reported.
    pub(crate) fn length(&self, partition: PartitionId, ledger: &Ledger, log_end: Offset) -> QueueLength {
        let consumers = self.consumers() as u64;
        let Some(deliveries) = self.partitions.get(&partition) else {
            return QueueLength { consumers, ..QueueLength::default() };
        };
        QueueLength {
            waiting: deliveries.waiting_below(ledger, log_end.max(deliveries.log_end)),
            held: deliveries.held.len().saturating_sub(self.withdrawn) as u64,
            consumers,
        }
    }
}

impl ShareDescription {
    /// Describes a group that has not started to read the partition.
    pub(crate) fn of_unread(log: &PartitionLog) -> Self {
        Self { newest: vec![newest_of(log)], ..Self::default() }
    }
}

/// Returns the newest records of a log.
fn newest_of(log: &PartitionLog) -> Range<Offset> {
    let first = log.end.0.saturating_sub_unsigned(SHARE_DESCRIBED_MAX as u64);
    log.start.max(Offset(first))..log.end
}
