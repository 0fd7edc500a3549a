//! Handles share group requests: join, take, settle, leave.

mod copies;
mod gaps;
mod leases;
mod lost_records;
mod ordered;
mod outcomes;
mod reset;
mod stranded;
mod withdraw;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use highwater_types::limits::{GROUP_MEMBERS_MAX, GROUPS_MAX};
use highwater_types::{Gather as _, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId, TopicName};

pub(super) use self::ordered::take_over;
use super::Coordinator;
use super::decision_builder::DecisionBuilder;
use crate::deadlines::Due;
use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};
use crate::record::GroupChange;
use crate::share::{
    Dispatcher, EpochStart, Ledger, LedgerChange, PartitionLog, QueueRules, Returned, ShareBacklog,
    ShareDelivery, ShareJoin, ShareRank, ShareSettle, ShareTake, key_reader_member, upkeep_member,
};

/// How long a new coordinator waits for consumers to report the records that they hold. Until then, it delivers
/// only records that were never delivered before. The period is longer than a consumer needs to find the new
/// coordinator.
pub(super) const CLAIM_PERIOD: Duration = Duration::from_secs(2);

impl DecisionBuilder<'_> {
    pub(super) fn join_share(&mut self, request: &ShareJoin) -> Result<Vec<ShareDelivery>, GroupsError> {
        let (group, consumer) = (&request.group, &request.consumer);
        self.check_share_join(request)?;
        self.check_keys(request)?;
        self.update_logs(group, &request.logs);
        if self.queue(group).is_some_and(|(_, rules)| rules.waiting_max.is_some()) {
            // The new consumer must not receive records that had to leave the queue before it joined.
            self.hand_out(group);
            self.limit_length(group);
        }
        match request.logs.iter().find(|log| !request.is_worker && self.is_ordered(group, log.partition)) {
            Some(log) => self.join_ordered(log.partition, request),
            None => self.join_with_claims(request),
        }
        self.renew_share_session(group, consumer);
        self.log_first_consumer(request);
        if let Some(dispatcher) = self.coordinator.shares.get_mut(group).filter(|_| request.is_declaration()) {
            dispatcher.note_declaration(self.now.uptime);
        }
        let ranked = self.queue(group).filter(|(_, rules)| rules.has_priorities);
        let unranked = ranked.and_then(|(queue, rules)| {
            let first = self.coordinator.shares.get(group)?.first_unranked(queue, rules)?;
            // Do not wait for records that the consumer does not know. While others publish, there are always some.
            request.logs.iter().any(|log| log.partition == queue && first < log.end).then_some(first)
        });
        match unranked {
            // A new record may have the highest priority. The records are delivered as soon as this is known.
            Some(_) => self.wake(group, upkeep_member()),
            None => self.hand_out(group),
        }
        let deliveries = self.deliveries(group, consumer, 0);
        if request.takes_one {
            match deliveries.is_empty() {
                true => self.remove_share_consumer(group, consumer, None),
                false => self.set_capacity(group, consumer, 0),
            }
        }
        Ok(deliveries)
    }

    fn join_with_claims(&mut self, request: &ShareJoin) {
        let (group, consumer) = (&request.group, &request.consumer);
        self.end_assignments_of(group, consumer);
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        if let (Some(found), Some(dispatcher)) = (state.share_group(group), shares.get_mut(group)) {
            // The consumer may be joining again because it missed a response. Give its records back to the
            // group, except for those listed in this request.
            let mut given = dispatcher.remove(consumer, None);
            dispatcher.join(found, request, self.now);
            dispatcher.note_use(consumer, self.now.uptime);
            given.retain(|(partition, offset)| !dispatcher.holds(consumer, *partition, *offset));
            self.give_back(group, given, Duration::ZERO);
        }
    }

    fn log_first_consumer(&mut self, request: &ShareJoin) {
        let group = &request.group;
        if !request.keeps_queue
            && !request.is_worker
            && let Some((queue, _)) = self.queue(group).filter(|(_, rules)| rules.logs_first_consumer)
            && self.ledger(group, queue).is_some_and(|ledger| !ledger.was_consumed())
        {
            self.log_share(group, queue, LedgerChange::Consumed);
        }
    }

    fn set_capacity(&mut self, group: &GroupName, consumer: &MemberId, capacity: u32) {
        if let Some(dispatcher) = self.coordinator.shares.get_mut(group) {
            dispatcher.set_capacity(consumer, capacity);
        }
    }

    fn check_share_join(&self, request: &ShareJoin) -> Result<(), GroupsError> {
        let group = &request.group;
        if let Some(log) = request.logs.iter().find(|log| self.topics.by_id(log.partition.topic).is_none()) {
            return Err(GroupsError::UnknownTopic { topic: log.partition.topic });
        }
        if request.logs.is_empty() {
            return Err(GroupsError::SubscriptionSize { topics: 0, max: 1 });
        }
        if let Some((queue, _)) = self.queue(group) {
            // A group that is older than the queue can continue to read its other topics.
            let is_known = |topic: TopicId| {
                topic == queue.topic
                    || self.coordinator.state.share_group(group).is_some_and(|found| found.reads(topic))
            };
            if !request.logs.iter().all(|log| is_known(log.partition.topic)) {
                return Err(GroupsError::GroupOfQueue { group: group.clone() });
            }
        }
        if self.coordinator.state.share_group(group).is_none()
            && self.coordinator.state.share_groups().len() >= GROUPS_MAX
        {
            return Err(GroupsError::TooManyGroups { group: group.clone(), max: GROUPS_MAX });
        }
        self.check_epochs(group, &request.logs)?;
        let Some(dispatcher) = self.coordinator.shares.get(group) else { return Ok(()) };
        // The client must not learn that there is no record while unclaimed ones are left.
        let has_records = |log: &PartitionLog| {
            self.ledger(group, log.partition).is_some_and(|ledger| ledger.floor() < log.end)
        };
        if request.asks_once() && dispatcher.is_claiming() && request.logs.iter().any(has_records) {
            return Err(GroupsError::ClaimsPending { group: group.clone() });
        }
        if let Some(other) = dispatcher.obstacle(&request.consumer, request.is_exclusive) {
            return Err(GroupsError::ExclusiveConsumer { group: group.clone(), other: other.clone() });
        }
        if request.is_worker {
            self.check_worker(dispatcher, request)?;
        }
        match dispatcher.members() >= GROUP_MEMBERS_MAX {
            true => Err(GroupsError::TooManyConsumers { group: group.clone(), max: GROUP_MEMBERS_MAX }),
            false => Ok(()),
        }
    }

    pub(super) fn take(&mut self, request: &ShareTake) -> Result<Vec<ShareDelivery>, GroupsError> {
        let (group, consumer) = (&request.group, &request.consumer);
        self.check_joined(group, consumer)?;
        if let Some(dispatcher) = self.coordinator.shares.get_mut(group) {
            dispatcher.confirm(consumer, request.received);
            dispatcher.set_capacity(consumer, request.capacity);
            dispatcher.set_paused(consumer, request.is_paused);
            dispatcher.note_use(consumer, self.now.uptime);
        }
        self.renew_share_session(group, consumer);
        self.hand_out(group);
        Ok(self.deliveries(group, consumer, request.received))
    }

    fn check_joined(&self, group: &GroupName, consumer: &MemberId) -> Result<(), GroupsError> {
        match self.coordinator.shares.get(group).is_some_and(|found| found.knows(consumer)) {
            true => Ok(()),
            false => Err(GroupsError::UnknownMember { group: group.clone(), member: consumer.clone() }),
        }
    }

    /// Stores the outcomes that a consumer reports, and assigns the records that it has returned.
    pub(super) fn settle(&mut self, request: &ShareSettle) {
        self.store_outcomes(request);
        self.hand_out(&request.group);
    }

    /// Stores the outcomes that a consumer reports, and returns its next records. The consumer must have joined, because
    /// the coordinator ignores returned records that the consumer has not claimed yet.
    pub(super) fn settle_and_take(
        &mut self,
        settle: &ShareSettle,
        take: &ShareTake,
    ) -> Result<Vec<ShareDelivery>, GroupsError> {
        self.check_joined(&take.group, &take.consumer)?;
        if let Some(dispatcher) = self.coordinator.shares.get_mut(&take.group) {
            dispatcher.confirm(&take.consumer, take.received);
        }
        self.store_outcomes(settle);
        self.take(take)
    }

    /// Marks all records that no consumer holds as finished. Returns their number.
    pub(super) fn purge(&mut self, group: &GroupName, logs: &[PartitionLog]) -> Result<u64, GroupsError> {
        if self.coordinator.shares.get(group).is_some_and(Dispatcher::is_claiming) {
            return Err(GroupsError::ClaimsPending { group: group.clone() });
        }
        self.check_current(group, logs)?;
        self.update_logs(group, logs);
        let mut purged = 0;
        for log in logs {
            let waiting: Vec<_> = match (self.ledger(group, log.partition), self.coordinator.shares.get(group))
            {
                (Some(ledger), Some(found)) => {
                    found.unheld_in(log.partition, ledger, ledger.floor()..log.end).collect()
                }
                _ => continue,
            };
            purged += waiting.iter().map(|range| range.end.0.abs_diff(range.start.0)).sum::<u64>();
            if !waiting.is_empty() {
                self.log_share(group, log.partition, LedgerChange::Finished(waiting));
            }
        }
        if let Some(dispatcher) = self.coordinator.shares.get_mut(group) {
            dispatcher.note_oldest(None);
        }
        // In an ordered queue, newer records may have waited behind the purged ones.
        self.hand_out_ordered(group);
        Ok(purged)
    }

    /// Counts the records of a group. Also works if the group has no consumers or does not exist yet.
    pub(super) fn backlog(
        &mut self,
        group: &GroupName,
        logs: &[PartitionLog],
    ) -> Result<ShareBacklog, GroupsError> {
        // An outdated end is ignored, and a new coordinator may know no other.
        self.check_current(group, logs)?;
        if self.is_queue(logs) && logs.iter().any(|log| log.start < log.end) {
            self.take_in(group, logs);
        }
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let Some(found) = state.share_group(group) else {
            let waiting = logs.iter().map(|log| log.end.0.abs_diff(log.start.0)).sum();
            return Ok(ShareBacklog { waiting, ..ShareBacklog::default() });
        };
        let dispatcher = shares.entry(group.clone()).or_insert_with(|| Dispatcher::new(found));
        for log in logs {
            found.ledger(log.partition).inspect(|ledger| dispatcher.log_grew(log, ledger));
        }
        Ok(dispatcher.backlog(found, logs, self.now.uptime))
    }

    /// Updates the log ends of a group's partitions, and assigns the new records to consumers. Ignores the records of
    /// a group without consumers, unless it belongs to a queue.
    pub(super) fn logs_grew(&mut self, group: &GroupName, logs: &[PartitionLog]) -> Result<(), GroupsError> {
        self.check_epochs(group, logs)?;
        let has_members = self.coordinator.shares.get(group).is_some_and(|found| found.members() > 0);
        if has_members || self.is_queue(logs) {
            self.take_in(group, logs);
        }
        Ok(())
    }

    /// Returns whether the partitions belong to a queue.
    fn is_queue(&self, logs: &[PartitionLog]) -> bool {
        let has_rules = |log: &PartitionLog| self.topics.queue_rules(log.partition.topic).is_some();
        logs.first().is_some_and(has_rules)
    }

    /// Assigns new records to consumers. Those that are still waiting then count towards the queue's maximum length.
    fn take_in(&mut self, group: &GroupName, logs: &[PartitionLog]) {
        self.update_logs(group, logs);
        self.hand_out(group);
        self.limit_length(group);
    }

    /// Returns the queue that a group belongs to: the partition with its records, and its rules. If the group is older
    /// than the queue, it can also read other partitions, to which the rules do not apply.
    fn queue(&self, group: &GroupName) -> Option<(PartitionId, QueueRules)> {
        let topic = self.topics.by_name(&TopicName::new(group.as_str()).ok()?)?.topic;
        // The topic of a queue has only one partition.
        Some((PartitionId { topic, index: PartitionIndex(0) }, self.topics.queue_rules(topic)?))
    }

    /// Sets the priorities of new records, and delivers them. Those that are still waiting then count towards the queue's
    /// maximum length. Returns the first record whose priority is needed next.
    pub(super) fn rank(&mut self, request: &ShareRank) -> Result<Option<Offset>, GroupsError> {
        let ShareRank { group, log, first, priorities, keys } = request;
        let logs = [*log];
        let rules = self.topics.queue_rules(log.partition.topic).unwrap_or_default();
        if !rules.has_priorities && !rules.is_ordered {
            return Ok(None);
        }
        self.check_current(group, &logs)?;
        self.update_logs(group, &logs);
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        if let (Some(found), Some(dispatcher)) = (state.share_group(group), shares.get_mut(group))
            && let Some(ledger) = found.ledger(log.partition)
        {
            match rules.is_ordered {
                true => dispatcher.add_keys(log.partition, ledger, *first, keys),
                false => dispatcher.rank(log.partition, ledger, *first, priorities),
            }
        }
        self.hand_out(group);
        self.limit_length(group);
        let dispatcher = self.coordinator.shares.get(group);
        Ok(dispatcher.and_then(|dispatcher| dispatcher.first_unranked(log.partition, rules)))
    }

    /// Removes a consumer. `last` is the number of the last delivery that it has received, if it has said so.
    pub(super) fn remove_share_consumer(&mut self, group: &GroupName, consumer: &MemberId, last: Option<u64>) {
        self.end_assignments_of(group, consumer);
        let Some(dispatcher) = self.coordinator.shares.get_mut(group) else { return };
        dispatcher.note_use(consumer, self.now.uptime);
        let received = dispatcher.remove(consumer, last);
        self.coordinator.deadlines.clear(Due::ShareSession(group.clone(), consumer.clone()));
        self.give_back(group, received, Duration::ZERO);
        self.hand_out(group);
    }

    /// Removes a consumer whose session has ended.
    pub(super) fn expire_share_consumer(&mut self, group: &GroupName, consumer: &MemberId) {
        let timeout = self.coordinator.config.session_timeout;
        if let Some(dispatcher) = self.coordinator.shares.get_mut(group) {
            dispatcher.note_timeout(consumer, timeout, self.now.uptime);
        }
        self.remove_share_consumer(group, consumer, None);
    }

    /// Ends the period in which consumers can claim the records that they held under the previous coordinator.
    pub(super) fn end_share_claims(&mut self, group: &GroupName) {
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        if let (Some(found), Some(dispatcher)) = (state.share_group(group), shares.get_mut(group)) {
            dispatcher.end_claims(found, self.now);
            self.schedule_lease_ends(group);
            self.hand_out(group);
            self.limit_length(group);
        }
    }

    /// Assigns available records to consumers that have capacity left, and wakes these consumers.
    pub(super) fn hand_out(&mut self, group: &GroupName) {
        let queue = self.queue(group);
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let (Some(found), Some(dispatcher)) = (state.share_group(group), shares.get_mut(group)) else { return };
        let handed_out = dispatcher.hand_out(found, self.now, queue);
        for (partition, reach) in handed_out.reached {
            self.log_share(group, partition, LedgerChange::Reached(reach));
        }
        if let Some((partition, _)) = queue
            && let Some(last) = handed_out.assigned.last().map(|(_, last)| last.number)
        {
            self.log_share(group, partition, LedgerChange::assigned(handed_out.assigned, last));
        }
        let needs_keys = handed_out.has_unranked && queue.is_some_and(|(_, rules)| rules.is_ordered);
        if needs_keys {
            self.wake(group, key_reader_member());
        }
        for consumer in handed_out.consumers {
            self.wake(group, consumer);
        }
        // The upkeep waits until the oldest record expires, so it must know when there is one. It also reads priorities.
        let is_awaited = handed_out.is_backlog_new || (handed_out.has_unranked && !needs_keys);
        if queue.is_some_and(|(_, rules)| is_awaited || rules.is_limited_by_upkeep) {
            self.wake(group, upkeep_member());
        }
        if let Some(at) = handed_out.next_ready {
            self.coordinator.deadlines.set(Due::ShareDelay(group.clone()), at);
        }
    }

    /// Removes the ledgers of a deleted topic, unless its queue can be brought back. Also removes all consumers of the
    /// groups that read the topic. Their next request then fails, so they have to rejoin.
    pub(super) fn forget_shared_topic(&mut self, topic: TopicId) {
        let groups = self.coordinator.state.share_groups().filter(|(_, group)| group.reads(topic));
        let groups: Vec<GroupName> = groups.map(|(name, _)| name.clone()).collect();
        for group in groups {
            self.forget_shared_topic_of(&group, topic);
        }
    }

    fn forget_shared_topic_of(&mut self, group: &GroupName, topic: TopicId) {
        if !self.topics.may_return_as_queue(topic) {
            self.log(group, GroupChange::SharedTopicForgotten(topic));
        }
        if let Some(dispatcher) = self.coordinator.shares.remove(group) {
            for consumer in dispatcher.into_consumers() {
                self.coordinator.deadlines.clear(Due::ShareSession(group.clone(), consumer.clone()));
                self.wake(group, consumer);
            }
        }
        // If the topic was recreated with the same name, the group still exists and has ledgers for the new
        // topic. The consumers of the new topic were also removed, so they have to rejoin as well.
        let Coordinator { state, shares, deadlines, config, .. } = &mut *self.coordinator;
        if let Some(found) = state.share_group(group) {
            shares.insert(
                group.clone(),
                take_over(group, found, deadlines, self.now.uptime.plus(config.session_timeout)),
            );
            deadlines.set(Due::ShareClaims(group.clone()), self.now.uptime.plus(CLAIM_PERIOD));
        }
    }

    /// Updates the bounds of the partitions' logs, and creates ledgers for partitions that have none. Marks
    /// records that are no longer in the log as finished, unless they have copies.
    fn update_logs(&mut self, group: &GroupName, logs: &[PartitionLog]) {
        // If a topic was deleted and recreated with the same name, the group might still have ledgers for the
        // old topic. Remove them.
        let ledgers = self.coordinator.state.share_group(group).into_iter().flat_map(|found| found.ledgers());
        let topics: BTreeSet<TopicId> = ledgers.map(|(partition, _)| partition.topic).gather();
        let is_other = |topic: &TopicId| logs.iter().all(|log| log.partition.topic != *topic);
        for topic in topics.into_iter().filter(|topic| is_other(topic) && self.topics.by_id(*topic).is_none()) {
            self.forget_shared_topic_of(group, topic);
        }
        for log in logs {
            let partition = log.partition;
            if self.ledger(group, partition).is_none() {
                let skips = self.topics.starts_at_end(group) && self.queue(group).is_none();
                self.log_share(
                    group,
                    partition,
                    LedgerChange::Started(if skips { log.end } else { log.start }),
                );
            }
            let known = self.ledger(group, partition).and_then(Ledger::epoch);
            if let Some(epoch) = log.epoch.filter(|_| known.is_none()) {
                // The ledger is new, or an earlier version has written it.
                self.begin_epoch(group, partition, EpochStart { epoch, first: log.end });
            }
            let is_ordered = self.is_ordered(group, partition);
            let Coordinator { state, shares, .. } = &mut *self.coordinator;
            if let Some(found) = state.share_group(group)
                && let Some(ledger) = found.ledger(log.partition)
            {
                let dispatcher = shares.entry(group.clone()).or_insert_with(|| Dispatcher::new(found));
                let start = if is_ordered { dispatcher.deletable_end(log, ledger) } else { log.start };
                let deleted = dispatcher.log_shrank(&PartitionLog { start, ..*log }, ledger);
                dispatcher.log_grew(log, ledger);
                self.finish_deleted(group, partition, deleted);
            }
        }
    }

    fn finish_records(&mut self, group: &GroupName, partition: PartitionId, ranges: &[Range<Offset>]) {
        let Some(ledger) = self.ledger(group, partition) else { return };
        let finished: Vec<_> = ranges.iter().flat_map(|range| ledger.unfinished_in(range.clone())).collect();
        if let Some(dispatcher) = self.coordinator.shares.get_mut(group) {
            dispatcher.release(partition, ranges.iter().cloned(), None);
        }
        if !finished.is_empty() {
            self.log_share(group, partition, LedgerChange::Finished(finished));
        }
    }

    /// Logs that records were returned, and schedules their next delivery.
    fn give_back(&mut self, group: &GroupName, mut records: Vec<(PartitionId, Offset)>, delay: Duration) {
        self.limit_returns(group, &mut records);
        // The log stores milliseconds.
        let delay_ms = delay.as_millis() as u64;
        let (delay, ready_at) =
            (Duration::from_millis(delay_ms), self.now.latest.0.saturating_add_unsigned(delay_ms));
        let returned = |times| Returned { times, ready_at: TimestampMs(ready_at), delay };
        let due = self.now.uptime.plus(delay);
        for run in records.chunk_by(|a, b| a.0 == b.0) {
            let partition = run[0].0;
            let Some(ledger) = self.ledger(group, partition) else { continue };
            let records = run.iter().map(|(_, offset)| {
                let before = ledger.returned().get(offset).map_or(0, |returned| returned.times);
                (*offset, returned(before.saturating_add(1)))
            });
            let change = LedgerChange::Returned(records.collect());
            self.returned_records += run.len();
            self.log_share(group, partition, change);
            if let Some(dispatcher) = self.coordinator.shares.get_mut(group) {
                match delay.is_zero() {
                    // A consumer may return a million records at once, and a timer for each would double the cost.
                    true => run.iter().for_each(|(_, offset)| dispatcher.put_back(partition, *offset)),
                    false => run.iter().for_each(|(_, offset)| dispatcher.redeliver(partition, *offset, due)),
                }
            }
        }
    }

    fn log_share(&mut self, group: &GroupName, partition: PartitionId, change: LedgerChange) {
        if let (LedgerChange::Finished(ranges), Some(dispatcher)) =
            (&change, self.coordinator.shares.get_mut(group))
        {
            dispatcher.note_finished(partition, ranges);
        }
        self.log(group, GroupChange::Ledger { partition, change });
    }

    fn renew_share_session(&mut self, group: &GroupName, consumer: &MemberId) {
        let until = self.now.uptime.plus(self.coordinator.config.session_timeout);
        self.coordinator.deadlines.set(Due::ShareSession(group.clone(), consumer.clone()), until);
    }

    fn deliveries(&mut self, group: &GroupName, consumer: &MemberId, received: u64) -> Vec<ShareDelivery> {
        let dispatcher = self.coordinator.shares.get_mut(group);
        dispatcher.map(|dispatcher| dispatcher.take(consumer, received)).unwrap_or_default()
    }
}
