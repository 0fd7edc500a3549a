//! Decides which consumer of a share group receives which record. Not replicated.

mod backlog;
mod deliveries;
mod description;
mod holdings;
mod leases;
mod ordered;
mod stranded;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use highwater_types::limits::{SHARE_REACH_STEP, SHARE_TAKE_RECORDS_MAX, SHARE_UNRECEIVED_RECORDS_MAX};
use highwater_types::{Gather as _, Offset, PartitionId, mutant};

use self::deliveries::Deliveries;
use self::holdings::Holder;
use self::leases::LEASE_HOLDER;
use super::free_consumers::{FreeConsumers, Turn};
use super::ledger::{Ledger, ShareGroup};
use super::stranded::STRANDED_HOLDER;
use super::{Assignment, DeliveredRecords, Gaps, PartitionLog, QueueRules, ShareDelivery, ShareJoin};
use crate::ids::MemberId;
use crate::time::{Now, Uptime};

pub use description::{HeldRecord, QueueLength, QueueState, ReturnedRecord, ShareConsumer, ShareDescription};

/// Consumers of one share group, and the records that they hold.
#[derive(Debug, Clone, Default)]
pub(crate) struct Dispatcher {
    partitions: BTreeMap<PartitionId, Deliveries>,
    consumers: BTreeMap<MemberId, Consumer>,
    /// Consumers that have capacity left.
    free: FreeConsumers,
    /// Number of records assigned to consumers so far.
    turns: u64,
    /// Number of consumers that have joined so far.
    joins: u64,
    /// The only consumer that receives records, if the queue allows only one at a time.
    active: Option<MemberId>,
    /// Whether consumers may still hold records that they have not claimed from this coordinator.
    is_claiming: bool,
    /// Number of records that the queue's upkeep holds.
    withdrawn: usize,
    /// Whether records were waiting for a consumer when this was last checked.
    has_waiting: bool,
    /// The oldest waiting record that the queue's upkeep knows. The upkeep sleeps until this record expires.
    watched: Option<Offset>,
    /// Time at which a consumer last joined, took records or left.
    used_at: Option<Uptime>,
    /// Whether there was a consumer without which an auto-delete queue is deleted.
    had_consumers: bool,
    declared_at: Option<Uptime>,
}

#[derive(Debug, Clone, Default)]
struct Consumer {
    /// Whether the consumer is known only from the ledger, and has not joined this coordinator yet.
    is_absent: bool,
    /// The partitions whose records the consumer receives.
    partitions: Vec<PartitionId>,
    capacity: usize,
    /// Whether the consumer will take more records, although it has no capacity now.
    is_paused: bool,
    priority: i32,
    is_exclusive: bool,
    takes_one: bool,
    keeps_queue: bool,
    is_worker: bool,
    /// Number of consumers that had joined before.
    joined: u64,
    held: usize,
    last_turn: u64,
    /// The records that the consumer has not confirmed yet. Every response includes them until the consumer
    /// confirms them.
    unconfirmed: VecDeque<ShareDelivery>,
    /// Whether the consumer may have lost some of these records.
    has_lost: bool,
    /// Number of the last delivery.
    delivered: u64,
    /// Number of the last delivery that was included in a response. The consumer cannot have received any later
    /// ones.
    sent: u64,
}

/// Result of [`Dispatcher::hand_out`].
#[derive(Debug, Default)]
pub(crate) struct HandedOut {
    /// New value of [`Ledger::reach`] for each partition with records that are now delivered for the first
    /// time.
    pub(crate) reached: Vec<(PartitionId, Offset)>,
    /// The deliveries of an ordered queue, which must be logged.
    pub(crate) assigned: Vec<(Offset, Assignment)>,
    /// Consumers that have new records.
    pub(crate) consumers: BTreeSet<MemberId>,
    /// Time at which the next delayed record can be delivered.
    pub(crate) next_ready: Option<Uptime>,
    /// Whether records began to wait for a consumer, or an older record has joined those that are waiting.
    pub(crate) is_backlog_new: bool,
    /// Whether the priorities or keys of new records are needed.
    pub(crate) has_unranked: bool,
}

impl Dispatcher {
    /// Creates the dispatcher of a new group.
    pub(crate) fn new(group: &ShareGroup) -> Self {
        let partitions = group.ledgers().map(|(partition, ledger)| (partition, Deliveries::take_over(ledger)));
        let mut dispatcher = Self { partitions: partitions.gather(), ..Self::default() };
        group.ledgers().for_each(|(partition, ledger)| dispatcher.hold_assigned(partition, ledger));
        dispatcher
    }

    /// Takes over a group from its previous coordinator. Until [`Dispatcher::end_claims`] is called, delivers
    /// only records that were never delivered before, because consumers may still hold the others.
    pub(crate) fn take_over(group: &ShareGroup) -> Self {
        Self { is_claiming: true, ..Self::new(group) }
    }

    /// Makes the records that no consumer has claimed since the takeover available for delivery.
    pub(crate) fn end_claims(&mut self, group: &ShareGroup, now: Now) {
        (self.is_claiming, self.has_waiting) = (false, false);
        // The previous coordinator may have noted a use just before it failed.
        self.used_at = Some(now.uptime);
        for (partition, deliveries) in &mut self.partitions {
            let Some(ledger) = group.ledger(*partition) else { continue };
            deliveries.next = ledger.floor();
            for (offset, lease) in ledger.leases().iter().filter(|_| !mutant!(LeaseLostInFailover)) {
                deliveries.lease_ends.set_if_none(*offset, now.uptime.plus(lease.duration));
            }
            for (offset, returned) in ledger.returned() {
                if !deliveries.held.contains(*offset) && !deliveries.ready.contains(offset) {
                    let delay =
                        if mutant!(DelayForgotten) { Duration::ZERO } else { returned.remaining(now.wall) };
                    deliveries.delayed.set_if_none(*offset, now.uptime.plus(delay));
                }
            }
        }
    }

    /// Returns a consumer that prevents the given one from joining, if any. This is a consumer with exclusive
    /// access, or any other consumer if `is_exclusive` is true.
    pub(crate) fn obstacle(&self, consumer: &MemberId, is_exclusive: bool) -> Option<&MemberId> {
        let mut rivals = self.consumers.iter().filter(|(_, other)| is_exclusive || other.is_exclusive);
        rivals.find(|(id, other)| *id != consumer && other.is_consuming()).map(|(id, _)| id)
    }

    /// Returns whether consumers may still hold records that they have not claimed from this coordinator.
    pub(crate) fn is_claiming(&self) -> bool {
        self.is_claiming
    }

    /// Returns whether this consumer has joined the group.
    pub(crate) fn knows(&self, consumer: &MemberId) -> bool {
        self.consumers.get(consumer).is_some_and(|found| !found.is_absent)
    }

    /// Updates the time at which the group was last used.
    pub(crate) fn note_use(&mut self, consumer: &MemberId, now: Uptime) {
        if let Some(consumer) = self.consumers.get(consumer) {
            self.used_at = Some(now);
            self.had_consumers |= !consumer.keeps_queue && !consumer.is_worker;
        }
    }

    /// In RabbitMQ, an auto-delete queue goes with its last consumer, and a later declaration creates one that waits for its
    /// first. Consumers that have ended therefore no longer count. Those that are alive count again with their next request.
    pub(crate) fn note_declaration(&mut self, now: Uptime) {
        (self.had_consumers, self.declared_at) = (false, Some(now));
    }

    /// Makes the removal of a consumer that has been silent for `timeout` not count for an auto-delete queue, if that was
    /// declared in this time. The consumer had probably ended before.
    pub(crate) fn note_timeout(&mut self, consumer: &MemberId, timeout: Duration, now: Uptime) {
        if let Some(found) = self.consumers.get_mut(consumer) {
            found.keeps_queue |= self.declared_at.is_some_and(|at| now <= at.plus(timeout));
        }
    }

    /// Returns the number of clients that take records.
    pub(crate) fn members(&self) -> usize {
        self.consumers.len()
    }

    pub(crate) fn member_ids(&self) -> impl Iterator<Item = &MemberId> {
        self.consumers.keys()
    }

    /// Returns the number of consumers. Does not count clients that only take single records, or cancelled consumers
    /// that still hold records.
    pub(crate) fn consumers(&self) -> usize {
        self.consumers.values().filter(|consumer| consumer.is_consuming()).count()
    }

    /// Returns the ids of all consumers.
    pub(crate) fn into_consumers(self) -> impl Iterator<Item = MemberId> {
        self.consumers.into_keys()
    }

    /// Returns whether a consumer holds a record.
    pub(crate) fn holds(&self, consumer: &MemberId, partition: PartitionId, offset: Offset) -> bool {
        let holder = self.partitions.get(&partition).and_then(|found| found.held.holder(offset));
        holder.is_some_and(|holder| holder.consumer == *consumer)
    }

    /// Notes records that the ledger now lists as finished.
    pub(crate) fn note_finished(&mut self, partition: PartitionId, ranges: &[Range<Offset>]) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            for range in ranges {
                deliveries.held.note_finished(range.clone());
                deliveries.order.remove(range.clone());
            }
        }
    }

    /// Adds a consumer. The consumer keeps the records that it reports as held, unless another consumer holds
    /// them by now, or they wait for the end of a delay.
    pub(crate) fn join(&mut self, group: &ShareGroup, request: &ShareJoin, now: Now) {
        let id = &request.consumer;
        self.joins += 1;
        self.consumers.insert(id.clone(), Consumer::new(request, self.joins));
        let mut claimed = 0;
        for DeliveredRecords { partition, offsets, epoch } in &request.held {
            let (Some(ledger), Some(deliveries)) =
                (group.ledger(*partition), self.partitions.get_mut(partition))
            else {
                continue;
            };
            let end = offsets.end.min(ledger.reach()).min(ledger.kept_since(*epoch));
            let out = offsets.start.max(ledger.floor())..end;
            // Somebody has returned a delayed record since this consumer got it. A claim would end that delay.
            let is_delayed = |offset: &Offset| match deliveries.delayed.get(offset) {
                Some(ready_at) => ready_at > now.uptime,
                // A new coordinator has not scheduled the delays in the ledger yet.
                None if self.is_claiming => ledger
                    .returned()
                    .get(offset)
                    .is_some_and(|returned| !returned.remaining(now.wall).is_zero()),
                None => false,
            };
            let open = ledger.finished().gaps_in(out).flat_map(|open| open.start.0..open.end.0).map(Offset);
            let kept: Vec<Offset> =
                open.filter(|offset| !is_delayed(offset) || mutant!(DelayClaimed)).collect();
            for offset in kept {
                claimed += deliveries.claim(ledger, id, offset..offset.next());
            }
        }
        self.change_held(id, |held| held + claimed);
    }

    /// Sets the maximum number of records that a consumer may hold.
    pub(crate) fn set_capacity(&mut self, consumer: &MemberId, capacity: u32) {
        if let Some(found) = self.consumers.get_mut(consumer) {
            found.capacity = capacity as usize;
            self.change_held(consumer, |held| held);
        }
    }

    /// Sets whether a consumer without capacity will take more records later.
    pub(crate) fn set_paused(&mut self, consumer: &MemberId, is_paused: bool) {
        if let Some(found) = self.consumers.get_mut(consumer) {
            found.is_paused = is_paused;
        }
    }

    /// Returns the records that the consumer holds but has not received yet. `received` is the number of the
    /// last delivery that it has received.
    pub(crate) fn take(&mut self, consumer: &MemberId, received: u64) -> Vec<ShareDelivery> {
        self.confirm(consumer, received);
        let Some(found) = self.consumers.get_mut(consumer) else { return Vec::new() };
        let partitions = &self.partitions;
        let is_held = |delivery: &ShareDelivery| {
            let holder =
                partitions.get(&delivery.partition).and_then(|found| found.held.holder(delivery.offset));
            holder.is_some_and(|holder| holder.number == delivery.number && holder.consumer == *consumer)
        };
        let has_lost = std::mem::take(&mut found.has_lost);
        if has_lost {
            found.unconfirmed.retain(is_held);
        }
        let records: Vec<_> = found.unconfirmed.iter().take(SHARE_TAKE_RECORDS_MAX).copied().collect();
        found.sent = records.last().map_or(found.sent, |last| found.sent.max(last.number));
        if has_lost {
            self.change_held(consumer, |held| held);
        }
        records
    }

    /// Notes the number of the last delivery that a consumer has received.
    pub(crate) fn confirm(&mut self, consumer: &MemberId, received: u64) {
        if let Some(found) = self.consumers.get_mut(consumer) {
            let had_room = found.has_room();
            while found.unconfirmed.pop_front_if(|delivery| delivery.number <= received).is_some() {}
            if !had_room {
                self.change_held(consumer, |held| held);
            }
        }
    }

    /// Removes a consumer. Returns the records that it held and may have received. `last` is the number of the last delivery
    /// that it has received, if it has said so.
    pub(crate) fn remove(&mut self, consumer: &MemberId, last: Option<u64>) -> Vec<(PartitionId, Offset)> {
        let Some(found) = self.consumers.remove(consumer) else { return Vec::new() };
        self.free.remove(&found.partitions, &found.turn(consumer));
        let last = last.map_or(found.sent, |last| last.min(found.sent));
        let mut received = Vec::new();
        for (partition, deliveries) in &mut self.partitions {
            for (offset, holder) in deliveries.held.release(deliveries.held.of(consumer), None) {
                match holder.number > last || found.is_worker {
                    true => drop(deliveries.ready.insert(offset)),
                    false => received.push((*partition, offset)),
                }
            }
        }
        received
    }

    /// Releases the records in `ranges` that are held by the consumer `by`, or by any consumer if `by` is
    /// `None`. Returns the released records.
    pub(crate) fn release(
        &mut self,
        partition: PartitionId,
        ranges: impl IntoIterator<Item = Range<Offset>>,
        by: Option<&MemberId>,
    ) -> Vec<Offset> {
        let Some(deliveries) = self.partitions.get_mut(&partition) else { return Vec::new() };
        let released = deliveries.held.release(ranges, by);
        released.iter().for_each(|(offset, _)| deliveries.lease_ends.clear(*offset));
        for same in released.chunk_by(|(_, a), (_, b)| a.consumer == b.consumer) {
            let holder = &same[0].1.consumer;
            match self.consumers.get_mut(holder) {
                Some(found) => {
                    let first = found.unconfirmed.front().map_or(u64::MAX, |first| first.number);
                    found.has_lost |= same.iter().any(|(_, released)| released.number >= first);
                    self.change_held(holder, |held| held - same.len());
                }
                None if [LEASE_HOLDER, STRANDED_HOLDER].contains(&holder.as_str()) => {}
                // Otherwise, only the upkeep holds records without being a consumer.
                None => self.withdrawn -= same.len(),
            }
        }
        released.into_iter().map(|(offset, _)| offset).collect()
    }

    /// Makes a record available for delivery again.
    pub(crate) fn put_back(&mut self, partition: PartitionId, offset: Offset) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            deliveries.ready.insert(offset);
        }
    }

    /// Schedules the next delivery of a returned record.
    pub(crate) fn redeliver(&mut self, partition: PartitionId, offset: Offset, ready_at: Uptime) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            deliveries.delayed.set(offset, ready_at);
        }
    }

    /// Updates the end of a partition's log. Ignores a lower end than the current one, because reports may
    /// arrive out of order.
    pub(crate) fn log_grew(&mut self, log: &PartitionLog, ledger: &Ledger) {
        let deliveries = self.partitions.entry(log.partition).or_insert_with(|| Deliveries::take_over(ledger));
        if !ledger.is_outdated(log) {
            deliveries.log_end = deliveries.log_end.max(log.end);
            if log.gaps == Gaps::Absent {
                deliveries.checked_end = deliveries.checked_end.max(log.end);
            }
        }
    }

    /// Updates the start of a partition's log. Returns the records that were deleted since the last call.
    pub(crate) fn log_shrank(&mut self, log: &PartitionLog, ledger: &Ledger) -> Range<Offset> {
        let deliveries = self.partitions.entry(log.partition).or_insert_with(|| Deliveries::take_over(ledger));
        let before = deliveries.log_start;
        if !ledger.is_outdated(log) {
            deliveries.log_start = before.max(log.start);
        }
        before..deliveries.log_start
    }

    /// Forgets all records of a partition from `first` on, because the log has lost them. `ledger` must still contain
    /// them.
    pub(crate) fn forget_from(&mut self, partition: PartitionId, ledger: &Ledger, first: Offset) {
        self.release(partition, [first..Offset(i64::MAX)], None);
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            deliveries.forget_from(ledger, first);
        }
    }

    /// Assigns available records to consumers that have capacity left. If the group belongs to a queue, `queue` contains
    /// the queue's partition and its rules, which apply only to this partition.
    pub(crate) fn hand_out(
        &mut self,
        group: &ShareGroup,
        now: Now,
        queue: Option<(PartitionId, QueueRules)>,
    ) -> HandedOut {
        let mut handed_out = HandedOut::default();
        for (partition, ledger) in group.ledgers() {
            let rules = queue.filter(|(own, _)| *own == partition).map(|(_, rules)| rules).unwrap_or_default();
            // The order of delivery depends on the records that consumers have received from the previous coordinator.
            if self.is_claiming && (rules.has_single_consumer || rules.has_priorities || rules.is_ordered) {
                continue;
            }
            let only = rules.has_single_consumer.then(|| self.choose_active(partition, ledger));
            let Some(deliveries) = self.partitions.get_mut(&partition) else { continue };
            deliveries.end_delays(now.uptime);
            let mut reach = ledger.reach();
            while let Some(turn) = self.free.next(partition, only.as_ref()).cloned()
                && let Some(consumer) = self.consumers.get_mut(&turn.consumer)
                && let Some(first) = deliveries.pop_next(ledger, rules)
            {
                self.free.remove(&consumer.partitions, &turn);
                let mut next = Some(first);
                while let Some(offset) = next {
                    if offset >= reach {
                        reach = offset.plus(SHARE_REACH_STEP);
                    }
                    self.turns += 1;
                    // A worker sees nothing before its lease is logged.
                    let number = if rules.is_ordered && !consumer.is_worker {
                        handed_out.assign(ledger, offset, &turn.consumer)
                    } else {
                        consumer.delivered + 1
                    };
                    let delivery = deliveries.delivery(partition, ledger, offset, number);
                    consumer.assign(self.turns, delivery);
                    let (since, was_returned) = (Some(now.wall), delivery.returns > 0);
                    let holder = Holder { consumer: turn.consumer.clone(), number, since, was_returned };
                    deliveries.held.insert(offset, holder);
                    // The consumer gets further records until it is another one's turn.
                    let other = self.free.next(partition, only.as_ref());
                    let is_next =
                        consumer.has_room() && other.is_none_or(|other| consumer.turn(&turn.consumer) < *other);
                    next = if is_next { deliveries.pop_next(ledger, rules) } else { None };
                }
                if consumer.has_room() {
                    self.free.insert(&consumer.partitions, &consumer.turn(&turn.consumer));
                }
                handed_out.consumers.insert(turn.consumer);
            }
            if reach > ledger.reach() {
                handed_out.reached.push((partition, reach));
            }
            let next_ready = deliveries.delayed.next();
            handed_out.next_ready = [handed_out.next_ready, next_ready].into_iter().flatten().min();
        }
        if let Some((partition, rules)) = queue
            && let Some(ledger) = group.ledger(partition)
        {
            handed_out.has_unranked = self.first_unranked(partition, rules).is_some();
            handed_out.is_backlog_new = self.notice_backlog(partition, ledger);
        }
        handed_out
    }

    /// Returns the first record of a partition whose priority or key is needed.
    pub(crate) fn first_unranked(&self, partition: PartitionId, rules: QueueRules) -> Option<Offset> {
        let deliveries = self.partitions.get(&partition)?;
        match rules.is_ordered {
            true => deliveries.order.first_unread().filter(|first| *first < deliveries.log_end),
            false => deliveries.first_unranked().filter(|_| rules.has_priorities && !self.is_claiming),
        }
    }

    /// Sets the priorities of consecutive records, beginning with `first`.
    pub(crate) fn rank(&mut self, partition: PartitionId, ledger: &Ledger, first: Offset, priorities: &[u8]) {
        let Some(deliveries) = self.partitions.get_mut(&partition).filter(|_| !self.is_claiming) else {
            return;
        };
        deliveries.next = deliveries.next.max(ledger.floor());
        let mut offset = first;
        for priority in priorities {
            if offset == deliveries.next {
                deliveries.rank_next(ledger, *priority);
            }
            offset = offset.next();
        }
        // The log may no longer contain finished records.
        if let Some(finished) = ledger.finished().range_of(deliveries.next) {
            deliveries.next = finished.end;
        }
        deliveries.log_end = deliveries.log_end.max(deliveries.next);
    }

    /// Chooses the only consumer that receives records of a partition, unless the current one can receive more, now or
    /// after a pause. Prefers a consumer that holds records, which it had received from the previous coordinator.
    fn choose_active(&mut self, partition: PartitionId, ledger: &Ledger) -> Option<MemberId> {
        // A worker stays the only consumer until its leases have ended.
        if !ledger.leases().is_empty() {
            return None;
        }
        let can_receive = |consumer: &Consumer| {
            let is_working = consumer.is_paused && consumer.held > 0;
            let wants_more = (consumer.capacity > 0 || is_working) && !consumer.takes_one;
            wants_more && consumer.partitions.contains(&partition)
        };
        let active = self.active.as_ref().and_then(|id| self.consumers.get(id));
        if !active.is_some_and(can_receive) {
            let candidates = self.consumers.iter().filter(|(_, consumer)| can_receive(consumer));
            let next = candidates
                .min_by_key(|(_, next)| (Reverse(next.held.min(1)), Reverse(next.priority), next.joined));
            self.active = next.map(|(id, _)| id.clone());
        }
        self.active.clone()
    }

    /// Changes the number of records that a consumer holds, and updates the consumer's position in `free`.
    fn change_held(&mut self, id: &MemberId, change: impl FnOnce(usize) -> usize) {
        let Some(consumer) = self.consumers.get_mut(id) else { return };
        self.free.remove(&consumer.partitions, &consumer.turn(id));
        consumer.held = change(consumer.held);
        if consumer.has_room() {
            self.free.insert(&consumer.partitions, &consumer.turn(id));
        }
    }
}

impl Consumer {
    fn new(request: &ShareJoin, joined: u64) -> Self {
        Self {
            partitions: request.logs.iter().map(|log| log.partition).collect(),
            capacity: request.capacity as usize,
            // This consumer may have paused under the previous coordinator. Its next request says whether it has.
            is_paused: request.capacity == 0,
            priority: request.priority,
            is_exclusive: request.is_exclusive,
            takes_one: request.takes_one,
            keeps_queue: request.keeps_queue,
            is_worker: request.is_worker,
            joined,
            ..Self::default()
        }
    }

    /// Returns whether the consumer wants further records, now or after a pause.
    fn is_consuming(&self) -> bool {
        !self.keeps_queue && (self.capacity > 0 || self.is_paused)
    }

    /// Returns whether another record can be assigned to the consumer.
    fn has_room(&self) -> bool {
        self.held < self.capacity && self.unconfirmed.len() < SHARE_UNRECEIVED_RECORDS_MAX
    }

    fn turn(&self, id: &MemberId) -> Turn {
        let Self { held, last_turn, takes_one, .. } = *self;
        Turn { priority: Reverse(self.priority), held, last_turn, consumer: id.clone(), takes_one }
    }

    fn assign(&mut self, turn: u64, delivery: ShareDelivery) {
        self.held += 1;
        self.last_turn = turn;
        self.delivered = delivery.number;
        self.unconfirmed.push_back(delivery);
    }
}

impl HandedOut {
    /// Adds a delivery of an ordered queue, and returns its number.
    fn assign(&mut self, ledger: &Ledger, offset: Offset, consumer: &MemberId) -> u64 {
        let number = ledger.last_assignment() + self.assigned.len() as u64 + 1;
        self.assigned.push((offset, Assignment { consumer: consumer.clone(), number }));
        number
    }
}
