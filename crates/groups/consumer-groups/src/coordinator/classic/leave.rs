//! Removes members from classic groups after a LeaveGroup request or a timeout.

use super::super::decision_builder::DecisionBuilder;
use crate::classic::{ClassicLeave, LeavingMember};
use crate::deadlines::Due;
use crate::error::GroupsError;
use crate::group::Group;
use crate::ids::{GroupName, MemberId};
use crate::record::GroupChange;

impl DecisionBuilder<'_> {
    pub(in crate::coordinator) fn leave_classic(
        &mut self,
        request: &ClassicLeave,
    ) -> Result<Vec<Result<(), GroupsError>>, GroupsError> {
        let name = &request.group;
        if self.group(name).is_some_and(|group| !group.is_classic() && group.members().len() > 0) {
            return Ok(request.members.iter().map(|leaving| self.remove_by_request(name, leaving)).collect());
        }
        let mut results = Vec::with_capacity(request.members.len());
        let mut has_changed = false;
        for leaving in &request.members {
            let member = self.leaving_member(name, leaving);
            has_changed |= member.as_ref().is_ok_and(|member| self.drop_classic(name, member));
            results.push(member.map(drop));
        }
        self.classic_members_left(name, has_changed);
        Ok(results)
    }

    /// Removes a member of a consumer group in response to a LeaveGroup request. Administrators use such
    /// requests to remove static members.
    fn remove_by_request(&mut self, name: &GroupName, leaving: &LeavingMember) -> Result<(), GroupsError> {
        let member = match leaving {
            LeavingMember::Member(member, _) => self.member(name, member)?.description.member.clone(),
            LeavingMember::Instance(instance) => {
                let found = self.group(name).and_then(|group| group.instance(instance));
                let unknown =
                    || GroupsError::UnknownInstance { group: name.clone(), instance: instance.clone() };
                found.map(|member| member.description.member.clone()).ok_or_else(unknown)?
            }
        };
        self.remove(name, &member);
        Ok(())
    }

    /// Returns the id of a leaving member.
    fn leaving_member(&self, group: &GroupName, leaving: &LeavingMember) -> Result<MemberId, GroupsError> {
        let (member, instance) = match leaving {
            LeavingMember::Member(member, instance) => (member, instance.as_ref()),
            LeavingMember::Instance(instance) => {
                let unknown =
                    || GroupsError::UnknownInstance { group: group.clone(), instance: instance.clone() };
                return self.classic_instance(group, instance).cloned().ok_or_else(unknown);
            }
        };
        let is_issued = self.coordinator.rebalances.get(group).is_some_and(|r| r.issued.contains(member));
        match self.check_classic_member(group, member, instance) {
            // `RebalanceInProgress` means that the member is joining for the first time. Such a member is also
            // allowed to leave.
            Ok(()) | Err(GroupsError::RebalanceInProgress { .. }) => Ok(member.clone()),
            Err(_) if is_issued => Ok(member.clone()),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the session belongs to a classic group, or to a member that has not joined yet.
    pub(in crate::coordinator) fn is_classic_session(&self, group: &GroupName, member: &MemberId) -> bool {
        self.group(group).is_some_and(Group::is_classic)
            || self.coordinator.rebalances.get(group).is_some_and(|r| r.knows(member))
    }

    /// Removes a member whose session has expired.
    pub(in crate::coordinator) fn fence_classic(&mut self, name: &GroupName, member: &MemberId) {
        let has_changed = self.drop_classic(name, member);
        self.classic_members_left(name, has_changed);
    }

    /// Removes the members that have joined the current generation but never requested their assignments.
    pub(in crate::coordinator) fn fence_unsynced(&mut self, name: &GroupName) {
        let unsynced = std::mem::take(&mut self.rebalance(name).unsynced);
        let mut has_changed = false;
        for member in &unsynced {
            has_changed |= self.drop_classic(name, member);
        }
        self.classic_members_left(name, has_changed);
    }

    /// Removes a member, or a member id that was issued but not used. Returns `false` if `member` was only an
    /// issued id.
    fn drop_classic(&mut self, name: &GroupName, member: &MemberId) -> bool {
        self.coordinator.deadlines.clear(Due::Session(name.clone(), member.clone()));
        let rebalance = self.rebalance(name);
        rebalance.unsynced.remove(member);
        let was_issued = rebalance.issued.remove(member);
        if let Some(phase) = &mut rebalance.phase {
            phase.remove(member);
        }
        if self.member(name, member).is_ok() {
            self.log(name, GroupChange::MemberRemoved(member.clone()));
        }
        self.wake(name, member.clone());
        !was_issued
    }

    /// Updates a group after members have left. If a join phase was waiting only for them, ends it. If there is
    /// no join phase, starts one for the remaining members.
    fn classic_members_left(&mut self, name: &GroupName, has_changed: bool) {
        let remaining = self.group(name).map_or(0, |group| group.members().len());
        if self.coordinator.is_joining(name) {
            self.check_join_phase(name);
        } else if has_changed && remaining > 0 {
            self.begin_join_phase(name);
            self.check_join_phase(name);
        } else if has_changed {
            self.coordinator.deadlines.clear(Due::Sync(name.clone()));
            if self.group(name).is_some_and(Group::is_classic) {
                self.empty_classic_group(name);
            }
        }
        self.coordinator.tidy_rebalance(name);
    }
}
