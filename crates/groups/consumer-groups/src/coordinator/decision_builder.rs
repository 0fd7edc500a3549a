//! Builds the decision on a request. Each record is applied to the coordinator's state as soon as it is added.
//! The last step determines which members to wake.
//!
//! All checks run before the first record is added, so a rejected request changes nothing.

use std::collections::BTreeSet;

use highwater_types::{PartitionId, mutant};

use super::Coordinator;
use crate::current_assignment::{CurrentAssignment, MemberState};
use crate::deadlines::Due;
use crate::decision::{Decision, Wake};
use crate::error::GroupsError;
use crate::group::{Group, Member};
use crate::ids::{GroupName, MemberId};
use crate::reconcile::{Report, step};
use crate::record::{GroupChange, GroupRecord};
use crate::share::LedgerChange;
use crate::time::Now;
use crate::topics::TopicCatalog;

/// A decision under construction.
pub(super) struct DecisionBuilder<'a> {
    pub(super) coordinator: &'a mut Coordinator,
    pub(super) now: Now,
    pub(super) topics: &'a dyn TopicCatalog,
    records: Vec<GroupRecord>,
    /// Number of records that have returned to share groups.
    pub(super) returned_records: usize,
    /// Members whose target assignments have changed.
    retargeted: BTreeSet<Wake>,
    /// Partitions released by members.
    freed: BTreeSet<(GroupName, PartitionId)>,
    /// Classic group members whose waiting requests can be answered.
    answerable: BTreeSet<Wake>,
}

impl<'a> DecisionBuilder<'a> {
    pub(super) fn new(coordinator: &'a mut Coordinator, now: Now, topics: &'a dyn TopicCatalog) -> Self {
        let (records, retargeted, freed) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        Self {
            coordinator,
            now,
            topics,
            records,
            returned_records: 0,
            retargeted,
            freed,
            answerable: BTreeSet::new(),
        }
    }

    /// Wakes a member of a classic group.
    pub(super) fn wake(&mut self, group: &GroupName, member: MemberId) {
        self.answerable.insert(Wake { group: group.clone(), member });
    }

    pub(super) fn group(&self, name: &GroupName) -> Option<&Group> {
        self.coordinator.state.group(name)
    }

    pub(super) fn member(&self, group: &GroupName, member: &MemberId) -> Result<&Member, GroupsError> {
        let found = self.group(group).and_then(|found| found.member(member));
        found.ok_or_else(|| GroupsError::UnknownMember { group: group.clone(), member: member.clone() })
    }

    /// Adds a record to the decision and applies it.
    pub(super) fn log(&mut self, group: &GroupName, change: GroupChange) {
        self.on_change(group, &change);
        let record = GroupRecord { group: group.clone(), change };
        self.coordinator.apply(&record);
        let is_finish = matches!(record.change, GroupChange::Ledger { change: LedgerChange::Finished(_), .. });
        if !(is_finish && mutant!(FinishUnlogged)) {
            self.records.push(record);
        }
    }

    /// Updates the deadlines and the set of members to wake. Must run before the change is applied.
    fn on_change(&mut self, group: &GroupName, change: &GroupChange) {
        match change {
            GroupChange::Target { member, .. } => {
                self.retargeted.insert(Wake { group: group.clone(), member: member.clone() });
            }
            GroupChange::MemberRemoved(member) => {
                self.track_freed(group, member, None);
                self.coordinator.forget_member(group, member);
            }
            GroupChange::Current { member, current } => {
                self.track_freed(group, member, Some(current));
                if current.state != MemberState::Unrevoked {
                    self.coordinator.deadlines.clear(Due::Revocation(group.clone(), member.clone()));
                }
            }
            GroupChange::Deleted => {
                self.coordinator.assigned_at.remove(group);
                self.coordinator.deadlines.clear(Due::Assignment(group.clone()));
                self.coordinator.deadlines.clear(Due::Sync(group.clone()));
            }
            _ => {}
        }
    }

    fn track_freed(&mut self, group: &GroupName, member: &MemberId, after: Option<&CurrentAssignment>) {
        let Ok(before) = self.member(group, member) else { return };
        let is_kept = |partition| after.is_some_and(|after| after.since(partition).is_some());
        let freed: Vec<_> = before.current.owned().filter(|partition| !is_kept(*partition)).collect();
        self.freed.extend(freed.into_iter().map(|partition| (group.clone(), partition)));
    }

    /// Moves a member as far toward its target assignment as possible, and logs the result.
    pub(super) fn advance(
        &mut self,
        group: &GroupName,
        member: &MemberId,
        from: &CurrentAssignment,
        report: Option<Report<'_>>,
    ) {
        let Some(found) = self.group(group) else { return };
        let Some(before) = found.member(member) else { return };
        let next = step(found, before, from, report);
        // Log nothing if only `stated_epoch` has changed.
        let same = CurrentAssignment { stated_epoch: before.current.stated_epoch, ..next.clone() };
        if same != before.current {
            self.log(group, GroupChange::Current { member: member.clone(), current: next });
        }
    }

    /// Finishes the decision on a member's own request. That member is not woken, because the response already
    /// tells it about the changes.
    pub(super) fn finish_for_member<T>(
        self,
        group: &GroupName,
        member: &MemberId,
        answer: Result<T, GroupsError>,
    ) -> Decision<T> {
        let asker = Wake { group: group.clone(), member: member.clone() };
        let mut decision = self.finish(answer);
        decision.wakes.retain(|wake| *wake != asker);
        decision
    }

    pub(super) fn finish<T>(self, answer: Result<T, GroupsError>) -> Decision<T> {
        assert!(answer.is_ok() || self.records.is_empty(), "a refusal changed something");
        let mut concerned = self.retargeted;
        for (group, partition) in self.freed {
            let next = self.coordinator.state.group(&group).and_then(|found| found.target(partition).cloned());
            concerned.extend(next.map(|member| Wake { group, member }));
        }
        concerned.retain(|wake| {
            self.coordinator.state.group(&wake.group).is_some_and(|g| has_news(g, &wake.member))
        });
        concerned.extend(self.answerable);
        Decision { records: self.records, answer, wakes: concerned.into_iter().collect() }
    }
}

/// Returns whether a heartbeat from the member would change its partitions.
pub(super) fn has_news(group: &Group, id: &MemberId) -> bool {
    let Some(member) = group.member(id) else { return false };
    let current = &member.current;
    let has_excess = || current.held.keys().any(|partition| !member.target.contains(*partition));
    let has_gain = || {
        let is_free = |partition| group.owner(partition).is_none();
        member.target.iter().any(is_free)
    };
    match current.state {
        MemberState::Away | MemberState::Unrevoked => false,
        MemberState::Stable | MemberState::Unreleased => has_excess() || has_gain(),
    }
}
