//! Static members (KIP-345). They keep their place in the group when their process restarts, so that no
//! partitions move.

use super::decision_builder::DecisionBuilder;
use crate::current_assignment::{CurrentAssignment, MemberState};
use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};
use crate::record::{GroupChange, MemberDescription};
use crate::request::HeartbeatRequest;

impl DecisionBuilder<'_> {
    /// Checks that the instance id still belongs to this member.
    pub(super) fn check_instance(&self, request: &HeartbeatRequest) -> Result<(), GroupsError> {
        let Some(instance) = &request.instance else { return Ok(()) };
        let filled_by = self.group(&request.group).and_then(|group| group.instance(instance));
        match filled_by.map(|member| &member.description.member) {
            Some(current) if *current != request.member => Err(GroupsError::FencedInstance {
                instance: instance.clone(),
                member: request.member.clone(),
                current: current.clone(),
            }),
            _ => Ok(()),
        }
    }

    /// Handles the departure of a static member whose process is restarting. The old process no longer owns any
    /// partitions. The member's place and partitions are reserved for the next process until the session
    /// expires.
    pub(super) fn leave_temporarily(
        &mut self,
        group: &GroupName,
        member: &MemberId,
    ) -> Result<(), GroupsError> {
        let mut current = self.member(group, member)?.current.clone();
        current.state = MemberState::Away;
        current.revoking.clear();
        if current != self.member(group, member)?.current {
            self.log(group, GroupChange::Current { member: member.clone(), current });
        }
        self.renew_session(group, member);
        Ok(())
    }

    /// Transfers a static member's place and partitions to the next process with the same instance id. This
    /// does not affect other members, unless the new process subscribes to different topics.
    pub(super) fn replace_instance(
        &mut self,
        group: &GroupName,
        before: &MemberId,
        description: MemberDescription,
    ) -> Result<(), GroupsError> {
        let gone = self.member(group, before)?.clone();
        let id = description.member.clone();
        self.log(group, GroupChange::MemberRemoved(before.clone()));
        let as_before = MemberDescription {
            subscription: gone.description.subscription,
            assignor: gone.description.assignor,
            ..description.clone()
        };
        self.log(group, GroupChange::Member(as_before));
        self.log(group, GroupChange::Target { member: id.clone(), partitions: gone.target });
        let current = CurrentAssignment {
            stated_epoch: gone.current.epoch,
            revision: gone.current.revision.next(),
            state: MemberState::Unreleased,
            ..gone.current
        };
        self.log(group, GroupChange::Current { member: id.clone(), current: current.clone() });
        self.update_description(group, description)?;
        self.advance(group, &id, &current, None);
        Ok(())
    }
}
