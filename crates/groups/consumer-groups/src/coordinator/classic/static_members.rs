//! Static members of classic groups (KIP-345). A restarted process takes over the place and the assignment of
//! its predecessor without a rebalance.

use super::super::decision_builder::DecisionBuilder;
use super::join_phase::JoinPhase;
use crate::classic::{ClassicJoin, Generation, JoinedGeneration};
use crate::deadlines::Due;
use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};
use crate::record::{GroupChange, MemberDescription};

impl DecisionBuilder<'_> {
    /// Transfers the place of a static member to the next process with the same instance id. Returns the
    /// current generation if the process can continue in it, or `None` if it still has to join.
    pub(super) fn replace_classic_instance(
        &mut self,
        request: &ClassicJoin,
        before: &MemberId,
        description: &MemberDescription,
    ) -> Result<Option<JoinedGeneration>, GroupsError> {
        let name = &request.group;
        let is_stable = self.is_assigned(name);
        let subscription = self.member(name, before).ok().map(|gone| gone.description.subscription.clone());
        self.transfer_place(name, before, description);
        self.wake(name, before.clone());
        if let Some(phase) = &mut self.rebalance(name).phase {
            phase.remove(before);
            return Ok(None);
        }
        let group = self.group(name);
        let protocol = JoinPhase::new(group, self.now.uptime).protocol();
        let generation = group.and_then(|group| group.generation());
        let keeps_protocol = generation.is_some_and(|generation| generation.protocol == protocol);
        let keeps_topics = subscription.is_some_and(|before| before == description.subscription);
        if !is_stable || !keeps_protocol || !keeps_topics {
            return Ok(None);
        }
        self.renew_session(name, &request.member);
        let mut joined = self.joined_generation(name, &request.member)?;
        if joined.leader.as_ref() == Some(&request.member) {
            // The leader must not compute new assignments, because no other member would request them. Newer
            // clients can be told to keep the assignments. Older clients get the previous member id as the
            // leader id, so that they do not consider themselves the leader.
            match request.can_skip_assignment {
                true => joined.skip_assignment = true,
                false => (joined.leader, joined.members) = (Some(before.clone()), Vec::new()),
            }
        }
        Ok(Some(joined))
    }

    /// Replaces a member of the group. The new member takes over the old member's assignment. If the old member
    /// was the leader, the new member becomes the leader.
    fn transfer_place(&mut self, name: &GroupName, before: &MemberId, description: &MemberDescription) {
        let Ok(gone) = self.member(name, before).cloned() else {
            self.coordinator.deadlines.clear(Due::Session(name.clone(), before.clone()));
            return;
        };
        let generation = self.group(name).and_then(|group| group.generation()).cloned();
        let member = &description.member;
        self.log(name, GroupChange::MemberRemoved(before.clone()));
        self.log(name, GroupChange::Member(description.clone()));
        if !gone.classic_assignment.is_empty() {
            let assignment = gone.classic_assignment;
            self.log(name, GroupChange::ClassicAssignment { member: member.clone(), assignment });
        }
        if let Some(generation) = generation {
            let leader = if generation.leader == *before { member.clone() } else { generation.leader };
            self.log(name, GroupChange::Generation(Generation { leader, ..generation }));
        }
    }
}
