//! Grants, extends and ends the leases of workers.
//!
//! Each coordinator counts the duration of a lease anew, on its own monotonic clock. A lease therefore never expires
//! early.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_types::limits::SHARE_LEASES_MAX;
use highwater_types::{Offset, PartitionId};

use crate::coordinator::Coordinator;
use crate::coordinator::decision_builder::DecisionBuilder;
use crate::deadlines::Due;
use crate::decision::Decision;
use crate::error::GroupsError;
use crate::ids::GroupName;
use crate::share::{
    Dispatcher, Lease, LeaseAction, LeaseGrant, LeaseId, LeaseUpdate, LedgerChange, Outcome, ShareJoin, runs,
};
use crate::time::Now;
use crate::topics::TopicCatalog;

impl Coordinator {
    /// Leases those of the records that their consumer still holds, and removes the consumer. Returns the records that
    /// have this lease, also from an earlier attempt. All nodes must support leases.
    pub fn grant_leases(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &LeaseGrant,
    ) -> Decision<Vec<Offset>> {
        let LeaseGrant { group, worker, partition, records, id, .. } = request;
        let mut builder = DecisionBuilder::new(self, now, topics);
        builder.grant_leases(request);
        builder.remove_share_consumer(group, worker, None);
        let offsets = records.iter().map(|(offset, _)| *offset);
        let leased = offsets.filter(|offset| builder.is_leased(group, *partition, *offset, *id)).collect();
        builder.finish(Ok(leased))
    }

    /// Extends or ends leases. Returns those that had ended before.
    pub fn update_leases(
        &mut self,
        now: Now,
        topics: &dyn TopicCatalog,
        request: &LeaseUpdate,
    ) -> Decision<Vec<(Offset, LeaseId)>> {
        let LeaseUpdate { group, partition, leases, action } = request;
        let mut builder = DecisionBuilder::new(self, now, topics);
        let (mut valid, mut ended) = (BTreeSet::new(), Vec::new());
        for (offset, id) in leases.iter().copied() {
            if builder.is_leased(group, *partition, offset, id) {
                valid.insert(offset);
            } else {
                ended.push((offset, id));
            }
        }
        match *action {
            LeaseAction::Extend(duration) => builder.extend_leases(group, *partition, &valid, duration),
            LeaseAction::End(outcome) => builder.end_leases(group, *partition, Vec::from_iter(valid), outcome),
        }
        builder.finish(Ok(ended))
    }
}

impl DecisionBuilder<'_> {
    /// Checks that a worker would get the right records, and could lease them.
    pub(super) fn check_worker(&self, dispatcher: &Dispatcher, request: &ShareJoin) -> Result<(), GroupsError> {
        let group = &request.group;
        let rules = self.queue(group).map(|(_, rules)| rules).unwrap_or_default();
        for log in &request.logs {
            if self.ledger(group, log.partition).is_some_and(|ledger| ledger.leases_left() == 0) {
                return Err(GroupsError::TooManyLeases { group: group.clone(), max: SHARE_LEASES_MAX });
            }
            if rules.has_priorities
                && dispatcher.first_unranked(log.partition, rules).is_some_and(|first| first < log.end)
            {
                return Err(GroupsError::PrioritiesPending { group: group.clone() });
            }
        }
        Ok(())
    }

    pub(in crate::coordinator) fn expire_leases(&mut self, group: &GroupName) {
        let Some(dispatcher) = self.coordinator.shares.get_mut(group) else { return };
        for (partition, offsets) in dispatcher.pop_expired_leases(self.now.uptime) {
            self.end_leases(group, partition, offsets, Outcome::Returned { delay: Duration::ZERO });
        }
        self.schedule_lease_ends(group);
    }

    pub(super) fn schedule_lease_ends(&mut self, group: &GroupName) {
        if let Some(at) = self.coordinator.shares.get(group).and_then(Dispatcher::next_lease_end) {
            self.coordinator.deadlines.set(Due::ShareLeases(group.clone()), at);
        }
    }

    fn is_leased(&self, group: &GroupName, partition: PartitionId, offset: Offset, id: LeaseId) -> bool {
        let lease = self.ledger(group, partition).and_then(|ledger| ledger.leases().get(&offset));
        lease.is_some_and(|lease| lease.id == id)
    }

    fn grant_leases(&mut self, request: &LeaseGrant) {
        let LeaseGrant { group, worker, partition, records, id, duration } = request;
        let found = self.coordinator.shares.get(group).zip(self.ledger(group, *partition));
        let Some((dispatcher, ledger)) = found else { return };
        let lease = Lease { id: *id, worker: worker.clone(), since: self.now.wall, duration: *duration };
        // If the log has lost a record, the worker may hold another one with its offset.
        let held = records.iter().filter(|(offset, epoch)| {
            *offset < ledger.kept_since(*epoch) && dispatcher.holds(worker, *partition, *offset)
        });
        let leases = held.take(ledger.leases_left()).map(|(offset, _)| (*offset, lease.clone())).collect();
        self.start_leases(group, *partition, leases);
    }

    fn extend_leases(
        &mut self,
        group: &GroupName,
        partition: PartitionId,
        offsets: &BTreeSet<Offset>,
        duration: Duration,
    ) {
        let found = self.coordinator.shares.get(group).zip(self.ledger(group, partition));
        let Some((dispatcher, ledger)) = found else { return };
        let now = self.now.uptime;
        let extended = offsets.iter().filter_map(|offset| {
            let lease = ledger.leases().get(offset)?;
            let end = dispatcher.lease_end(partition, *offset).unwrap_or(now.plus(lease.duration));
            (end < now.plus(duration)).then(|| (*offset, Lease { duration, ..lease.clone() }))
        });
        let extended = extended.collect();
        self.start_leases(group, partition, extended);
    }

    /// Logs leases of the same duration, and counts it from now.
    fn start_leases(&mut self, group: &GroupName, partition: PartitionId, leases: Vec<(Offset, Lease)>) {
        let Some(until) = leases.first().map(|(_, lease)| self.now.uptime.plus(lease.duration)) else { return };
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let ledger = state.share_group(group).and_then(|found| found.ledger(partition));
        let Some((dispatcher, ledger)) = shares.get_mut(group).zip(ledger) else { return };
        let offsets: Vec<Offset> = leases.iter().map(|(offset, _)| *offset).collect();
        dispatcher.lease(partition, ledger, &offsets, until);
        self.log_share(group, partition, LedgerChange::Leased(leases));
        self.schedule_lease_ends(group);
    }

    fn end_leases(
        &mut self,
        group: &GroupName,
        partition: PartitionId,
        offsets: Vec<Offset>,
        outcome: Outcome,
    ) {
        let Some(dispatcher) = self.coordinator.shares.get_mut(group).filter(|_| !offsets.is_empty()) else {
            return;
        };
        dispatcher.end_leases(partition, &offsets, self.now.uptime);
        match outcome {
            Outcome::Finished => {
                self.log_share(group, partition, LedgerChange::Finished(runs(&offsets).collect()));
            }
            Outcome::Stranded(death) => self.strand(group, partition, offsets, death),
            Outcome::Unseen => {
                offsets.iter().for_each(|offset| dispatcher.put_back(partition, *offset));
                self.log_share(group, partition, LedgerChange::Unleased(offsets));
            }
            Outcome::Returned { delay } => {
                self.give_back(group, offsets.into_iter().map(|offset| (partition, offset)).collect(), delay);
            }
        }
        self.hand_out(group);
    }
}
