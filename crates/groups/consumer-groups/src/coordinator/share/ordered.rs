//! Handles the requests that differ for a queue that is ordered by key, and logs the end of its assignments.

use highwater_types::{Offset, PartitionId};

use crate::coordinator::Coordinator;
use crate::coordinator::decision_builder::DecisionBuilder;
use crate::deadlines::{Deadlines, Due};
use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};
use crate::share::{Dispatcher, LedgerChange, PartitionLog, ShareGroup, ShareJoin, key_reader_member};
use crate::time::Uptime;

/// Takes over a group. The consumers in its ledger lose their records unless they join before `sessions_end`.
pub(in crate::coordinator) fn take_over(
    name: &GroupName,
    group: &ShareGroup,
    deadlines: &mut Deadlines,
    sessions_end: Uptime,
) -> Dispatcher {
    let dispatcher = Dispatcher::take_over(group);
    for consumer in dispatcher.member_ids() {
        deadlines.set(Due::ShareSession(name.clone(), consumer.clone()), sessions_end);
    }
    dispatcher
}

impl DecisionBuilder<'_> {
    pub(in crate::coordinator) fn is_ordered(&self, group: &GroupName, partition: PartitionId) -> bool {
        self.queue(group).is_some_and(|(queue, rules)| queue == partition && rules.is_ordered)
    }

    /// A client that asks only once must not learn that there is no record while keys are unread.
    pub(super) fn check_keys(&mut self, request: &ShareJoin) -> Result<(), GroupsError> {
        let (group, dispatcher) = (&request.group, self.coordinator.shares.get(&request.group));
        let is_unread = |log: &PartitionLog| {
            self.is_ordered(group, log.partition)
                && dispatcher.map_or(log.start < log.end, |found| found.awaits_keys(log))
        };
        if request.asks_once() && request.logs.iter().any(is_unread) {
            self.wake(group, key_reader_member());
            return Err(GroupsError::PrioritiesPending { group: group.clone() });
        }
        Ok(())
    }

    pub(super) fn join_ordered(&mut self, partition: PartitionId, request: &ShareJoin) {
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let ledger = state.share_group(&request.group).and_then(|found| found.ledger(partition));
        if let Some((dispatcher, ledger)) = shares.get_mut(&request.group).zip(ledger) {
            dispatcher.join_ordered(partition, ledger, request);
            dispatcher.note_use(&request.consumer, self.now.uptime);
        }
    }

    /// Delivers the records whose keys have become free because waiting records have left the queue.
    pub(super) fn hand_out_ordered(&mut self, group: &GroupName) {
        if self.queue(group).is_some_and(|(_, rules)| rules.is_ordered) {
            self.hand_out(group);
        }
    }

    /// Must precede the removal of a consumer from the dispatcher.
    pub(super) fn end_assignments_of(&mut self, group: &GroupName, consumer: &MemberId) {
        let Coordinator { state, shares, .. } = &*self.coordinator;
        let Some((dispatcher, found)) = shares.get(group).zip(state.share_group(group)) else { return };
        for (partition, offsets) in dispatcher.assigned_to(found, consumer) {
            self.end_assignments(group, partition, offsets);
        }
    }

    /// Logs nothing for records without an assignment.
    pub(super) fn end_assignments(
        &mut self,
        group: &GroupName,
        partition: PartitionId,
        mut offsets: Vec<Offset>,
    ) {
        let Some(ledger) = self.ledger(group, partition) else { return };
        offsets.retain(|offset| ledger.assignments().contains_key(offset));
        if !offsets.is_empty() {
            self.log_share(group, partition, LedgerChange::Unleased(offsets));
        }
    }
}
