//! Removes waiting records from a queue: expired ones, and the oldest ones above its maximum length.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::limits::SHARE_WITHDRAWN_RECORDS_MAX;
use highwater_types::{Offset, PartitionId};

use crate::coordinator::Coordinator;
use crate::coordinator::decision_builder::DecisionBuilder;
use crate::error::GroupsError;
use crate::ids::GroupName;
use crate::share::{LedgerChange, PartitionLog, QueueRules, ShareWithdraw, Withdrawn, upkeep_member};

impl DecisionBuilder<'_> {
    /// Withdraws the oldest waiting records above the queue's maximum length.
    pub(super) fn limit_length(&mut self, group: &GroupName) {
        if let Some((queue, rules)) = self.queue(group)
            && let Some(max) = rules.waiting_max
        {
            self.withdraw_above(group, queue, rules, max);
            self.hand_out_ordered(group);
        }
    }

    fn withdraw_above(&mut self, group: &GroupName, queue: PartitionId, rules: QueueRules, waiting_max: u64) {
        let Some((dispatcher, ledger)) = self.coordinator.shares.get(group).zip(self.ledger(group, queue))
        else {
            return;
        };
        let possible_excess = dispatcher.waiting(queue, ledger).saturating_sub(waiting_max);
        if possible_excess == 0 {
            return;
        }
        // A new record counts only once its priority or key is known, because a consumer may receive it then.
        let unranked = dispatcher.first_unranked(queue, rules);
        // An offset that may have no message must not push one out.
        let unchecked = dispatcher.first_unchecked(queue, ledger);
        let first_uncounted = unranked.into_iter().chain(unchecked).min();
        let uncounted = first_uncounted.map_or(0, |first| dispatcher.waiting_from(queue, ledger, first));
        let excess = possible_excess.saturating_sub(uncounted).min(withdrawn_at_once(rules) as u64);
        if excess > 0 {
            let oldest = dispatcher.oldest(queue, ledger, excess);
            self.withdraw_records(group, rules, oldest);
        }
        if unchecked.is_some() {
            self.wake(group, upkeep_member());
        }
    }

    /// Removes waiting records from a queue. If they are to become dead letters, the queue's upkeep holds them until it
    /// has copied them. It holds a limited number. The others stay in the queue until then.
    fn withdraw_records(
        &mut self,
        group: &GroupName,
        rules: QueueRules,
        records: Vec<(PartitionId, Range<Offset>)>,
    ) {
        if !rules.has_dead_letters {
            let mut finished: BTreeMap<PartitionId, Vec<Range<Offset>>> = BTreeMap::new();
            records
                .into_iter()
                .for_each(|(partition, range)| finished.entry(partition).or_default().push(range));
            for (partition, ranges) in finished {
                self.log_share(group, partition, LedgerChange::Finished(ranges));
            }
            return;
        }
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let (Some(found), Some(dispatcher)) = (state.share_group(group), shares.get_mut(group)) else { return };
        let before = dispatcher.withdrawn_count();
        for (partition, range) in records {
            let Some(ledger) = found.ledger(partition) else { continue };
            let room = SHARE_WITHDRAWN_RECORDS_MAX.saturating_sub(dispatcher.withdrawn_count());
            let end = range.end.min(range.start.plus(room as i64));
            dispatcher.withdraw(partition, ledger, range.start..end);
        }
        if dispatcher.withdrawn_count() > before {
            self.wake(group, upkeep_member());
        }
    }

    /// Withdraws expired records, and the oldest ones above a limit. Does nothing if there is no queue, or while
    /// consumers may still claim records from a new coordinator.
    pub(in crate::coordinator) fn withdraw(
        &mut self,
        request: &ShareWithdraw,
    ) -> Result<Withdrawn, GroupsError> {
        let ShareWithdraw { group, logs, expired, waiting_max } = request;
        if !self.is_queue(logs) {
            return Ok(Withdrawn::default());
        }
        self.check_current(group, logs)?;
        self.take_in(group, logs);
        let Some((queue, rules)) = self.queue(group) else { return Ok(Withdrawn::default()) };
        let may_expire = !self.is_full_of_stranded(group, queue);
        for (partition, end) in expired.iter().filter(|_| may_expire) {
            let records = self.waiting_in(group, *partition, Offset(0)..*end).take(withdrawn_at_once(rules));
            let records = records.map(|range| (*partition, range)).collect();
            self.withdraw_records(group, rules, records);
        }
        if let Some((max, measured)) = waiting_max {
            let newer = self.waiting_in(group, queue, *measured..Offset(i64::MAX));
            let newer = newer.map(|range| range.end.0.abs_diff(range.start.0)).sum();
            self.withdraw_above(group, queue, rules, max.saturating_add(newer));
        }
        self.hand_out_ordered(group);
        let first = |log: &PartitionLog| {
            let first = self.waiting_in(group, log.partition, Offset(0)..log.end).next();
            first.map(|range| (log.partition, range.start))
        };
        let oldest: Vec<_> = logs.iter().filter(|_| may_expire).filter_map(first).collect();
        let dispatcher = self.coordinator.shares.get_mut(group);
        let dead_letters = dispatcher.map(|dispatcher| {
            dispatcher.note_oldest(oldest.first().map(|(_, offset)| *offset));
            dispatcher.withdrawn()
        });
        Ok(Withdrawn { dead_letters: dead_letters.unwrap_or_default(), oldest })
    }

    pub(super) fn waiting_in(
        &self,
        group: &GroupName,
        id: PartitionId,
        range: Range<Offset>,
    ) -> impl Iterator<Item = Range<Offset>> {
        let found = self.coordinator.shares.get(group).zip(self.ledger(group, id));
        found.map(|(dispatcher, ledger)| dispatcher.waiting_in(id, ledger, range)).into_iter().flatten()
    }
}

/// Returns how many records can leave a queue in one step.
fn withdrawn_at_once(rules: QueueRules) -> usize {
    if rules.has_dead_letters { SHARE_WITHDRAWN_RECORDS_MAX } else { usize::MAX }
}
