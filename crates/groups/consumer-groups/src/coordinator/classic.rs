//! Rebalances of groups that use the [classic protocol](crate::classic).
//!
//! A join phase starts when a member joins, leaves or is removed. It ends when all members have rejoined, or
//! when the longest of their rebalance timeouts has passed. Dynamic members that have not rejoined by then
//! are removed. Static members keep their place until their session expires. The next generation is logged
//! before any member learns of it.

mod join;
mod join_phase;
mod leave;
mod migration;
mod static_members;
mod sync;

use std::collections::BTreeSet;

use highwater_types::{Gather as _, TopicName, mutant};
use join_phase::JoinPhase;

use super::Coordinator;
use super::decision_builder::DecisionBuilder;
use crate::classic::Generation;
use crate::deadlines::{Deadlines, Due};
use crate::error::GroupsError;
use crate::group::{Group, GroupPhase};
use crate::ids::{GroupName, InstanceId, MemberId};
use crate::record::{GroupChange, GroupHead, GroupKind, MemberDescription};
use crate::time::Uptime;
use crate::topics::TopicPartitions;

/// Non-replicated state of a classic group.
#[derive(Debug, Clone, Default)]
pub(super) struct Rebalance {
    /// The join phase, if members currently have to rejoin.
    phase: Option<JoinPhase>,
    /// Member ids that were issued to clients but not used to join yet. A join phase waits until each of them
    /// has been used or has expired, or until the phase itself times out.
    issued: BTreeSet<MemberId>,
    /// Members of the latest generation that have not requested their assignments yet.
    unsynced: BTreeSet<MemberId>,
}

impl Rebalance {
    /// Continues a group's rebalance under a new coordinator, and sets the rebalance deadline.
    pub(super) fn take_over(name: &GroupName, group: &Group, deadlines: &mut Deadlines, now: Uptime) -> Self {
        let mut rebalance = Self::default();
        let phase = JoinPhase::new(Some(group), now);
        if group.is_incomplete() {
            deadlines.set(Due::Join(name.clone()), phase.ends_at);
            rebalance.phase = Some(phase);
        } else if group.assignment_epoch() < group.epoch() {
            deadlines.set(Due::Sync(name.clone()), now.plus(phase.rebalance_timeout()));
            rebalance.unsynced = group.members().map(|member| member.description.member.clone()).gather();
        }
        rebalance
    }

    /// Returns whether `member` is in the current join phase, or is an issued member id that has not been
    /// used yet.
    fn knows(&self, member: &MemberId) -> bool {
        self.issued.contains(member) || self.phase.as_ref().is_some_and(|phase| phase.member(member).is_some())
    }

    fn is_idle(&self) -> bool {
        self.phase.is_none() && self.issued.is_empty() && self.unsynced.is_empty()
    }
}

impl Coordinator {
    /// Returns the phase of a group. Unlike [`Group::phase`], this also shows whether the members of a classic
    /// group have to rejoin.
    pub fn phase(&self, name: &GroupName, group: &Group) -> GroupPhase {
        if self.is_joining(name) { GroupPhase::Reconciling } else { group.phase() }
    }

    pub(super) fn is_joining(&self, group: &GroupName) -> bool {
        self.join_phase(group).is_some()
    }

    fn join_phase(&self, group: &GroupName) -> Option<&JoinPhase> {
        self.rebalances.get(group)?.phase.as_ref()
    }

    /// For a classic group in a join phase, returns the first member that has joined (ordered by id), and the
    /// total number of members in the phase.
    pub(super) fn joining_members(&self, group: &GroupName) -> Option<(&MemberId, usize)> {
        let phase = self.join_phase(group)?;
        Some((&phase.joined().next()?.member, phase.len()))
    }

    /// Removes the rebalance state of a group if no rebalance is in progress.
    fn tidy_rebalance(&mut self, group: &GroupName) {
        if self.rebalances.get(group).is_some_and(Rebalance::is_idle) {
            self.rebalances.remove(group);
        }
    }
}

impl DecisionBuilder<'_> {
    fn rebalance(&mut self, group: &GroupName) -> &mut Rebalance {
        self.coordinator.rebalances.entry(group.clone()).or_default()
    }

    /// Starts a join phase. Wakes members that are waiting for their assignments, because they have to rejoin
    /// first.
    fn begin_join_phase(&mut self, name: &GroupName) -> &mut JoinPhase {
        let phase = JoinPhase::new(self.group(name), self.now.uptime);
        let waiting: Vec<MemberId> = phase.missing().map(|member| member.member.clone()).collect();
        waiting.into_iter().for_each(|member| self.wake(name, member));
        self.coordinator.deadlines.clear(Due::Sync(name.clone()));
        let rebalance = self.rebalance(name);
        rebalance.unsynced.clear();
        rebalance.phase.insert(phase)
    }

    /// Ends the join phase if all members have joined or the time limit has passed. Otherwise, sets the next
    /// deadline of the phase.
    pub(super) fn check_join_phase(&mut self, name: &GroupName) {
        let Some(rebalance) = self.coordinator.rebalances.get(name) else { return };
        let Some(phase) = &rebalance.phase else { return };
        let now = self.now.uptime;
        let is_complete = phase.is_complete() || mutant!(RejoinUnawaited);
        let is_complete = is_complete && (rebalance.issued.is_empty() || phase.len() == 0);
        if now < phase.open_until && phase.len() > 0 {
            self.coordinator.deadlines.set(Due::Join(name.clone()), phase.open_until);
        } else if is_complete || now >= phase.ends_at {
            self.end_join_phase(name);
        } else {
            self.coordinator.deadlines.set(Due::Join(name.clone()), phase.ends_at);
        }
    }

    fn end_join_phase(&mut self, name: &GroupName) {
        self.coordinator.deadlines.clear(Due::Join(name.clone()));
        let Some(mut phase) = self.rebalance(name).phase.take() else { return };
        let is_dynamic = |member: &&MemberDescription| member.instance.is_none();
        let missing: Vec<MemberId> =
            phase.missing().filter(is_dynamic).map(|member| member.member.clone()).collect();
        for member in missing {
            phase.remove(&member);
            self.log(name, GroupChange::MemberRemoved(member));
        }
        if phase.joined().next().is_some() {
            self.begin_generation(name, &phase);
        } else if phase.len() == 0 {
            self.empty_classic_group(name);
        } else {
            // Only absent static members remain, so no member can compute assignments. Extend the join phase
            // until one of them returns or expires.
            phase.ends_at = self.now.uptime.plus(phase.rebalance_timeout());
            self.coordinator.deadlines.set(Due::Join(name.clone()), phase.ends_at);
            self.rebalance(name).phase = Some(phase);
        }
        self.coordinator.tidy_rebalance(name);
    }

    /// Writes the next generation to the log and wakes its members, which have been waiting for the join phase
    /// to end.
    fn begin_generation(&mut self, name: &GroupName, phase: &JoinPhase) {
        let Some(group) = self.group(name) else { return };
        let before = group.generation().map(|generation| generation.leader.clone());
        let leader = before.filter(|leader| phase.has_joined(leader));
        let Some(leader) = leader.or_else(|| phase.joined().next().map(|member| member.member.clone())) else {
            return;
        };
        let known = |member: &&MemberDescription| {
            group.member(&member.member).is_some_and(|found| found.description == **member)
        };
        let changed: Vec<MemberDescription> = phase.joined().filter(|member| !known(member)).cloned().collect();
        let epoch = if mutant!(GenerationRepeated) { group.epoch() } else { group.epoch().next() };
        let named_before: BTreeSet<TopicName> = group.topic_names().cloned().gather();
        changed.into_iter().for_each(|member| self.log(name, GroupChange::Member(member)));
        let topics = self.group(name).map(|group| group.topics_now(self.topics)).unwrap_or_default();
        let first_counts = self.classic_topics_begun(name, &topics, &named_before);
        let head =
            GroupHead { kind: GroupKind::Classic, epoch, topics, empty_since: None, protocol_type: None };
        self.log(name, GroupChange::Group(head));
        first_counts.into_iter().for_each(|first| self.log(name, GroupChange::TopicBegun(first)));
        let protocol_type = phase.protocol_type.clone();
        let size = u32::try_from(phase.len()).unwrap_or(u32::MAX);
        let generation = Generation { protocol_type, protocol: phase.protocol(), leader, size };
        self.log(name, GroupChange::Generation(generation));
        for member in phase.joined() {
            self.renew_session(name, &member.member);
            self.wake(name, member.member.clone());
        }
        self.rebalance(name).unsynced = phase.joined().map(|member| member.member.clone()).gather();
        let sync_until = self.now.uptime.plus(phase.rebalance_timeout());
        self.coordinator.deadlines.set(Due::Sync(name.clone()), sync_until);
    }

    /// Returns the topics that are new to the group, with their current partition counts. The count is 0 for a
    /// topic that was created after members had subscribed to it. These members were already waiting for the
    /// topic's first record, so the group reads all its partitions from the start.
    fn classic_topics_begun(
        &self,
        group: &GroupName,
        topics: &[(TopicName, TopicPartitions)],
        named_before: &BTreeSet<TopicName>,
    ) -> Vec<TopicPartitions> {
        let is_known = |topic| self.group(group).is_some_and(|group| group.first_count(topic).is_some());
        let new = topics.iter().filter(|(_, now)| !is_known(now.topic));
        let first = new.map(|(name, now)| match named_before.contains(name) {
            true => TopicPartitions { count: 0, ..*now },
            false => *now,
        });
        first.collect()
    }

    /// Notes that a classic group has lost its last member.
    fn empty_classic_group(&mut self, name: &GroupName) {
        let Some(head) = self.group(name).map(Group::head) else { return };
        if head.empty_since.is_none() {
            let epoch = head.epoch.next();
            let empty_since = Some(self.now.latest);
            let protocol_type = head.protocol_type.clone();
            let kind = GroupKind::Classic;
            let head = GroupHead { kind, epoch, topics: Vec::new(), empty_since, protocol_type };
            self.log(name, GroupChange::Group(head));
        }
    }

    /// Checks that the request comes from a member of the group's latest generation, and that no newer
    /// process has taken over the member's instance id.
    pub(super) fn check_classic_member(
        &self,
        group: &GroupName,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupsError> {
        let unknown = || GroupsError::UnknownMember { group: group.clone(), member: member.clone() };
        if let Some(instance) = instance {
            let current = self.classic_instance(group, instance).ok_or_else(unknown)?;
            if current != member && mutant!(InstanceUnfenced) {
                return Ok(());
            }
            if current != member {
                return Err(GroupsError::InstanceReplaced {
                    instance: instance.clone(),
                    member: member.clone(),
                    current: current.clone(),
                });
            }
        }
        let is_joining = self.coordinator.join_phase(group).is_some_and(|phase| phase.has_joined(member));
        match self.member(group, member) {
            Ok(found) if found.description.classic.is_some() => Ok(()),
            _ if is_joining => Err(GroupsError::RebalanceInProgress { group: group.clone() }),
            _ => Err(unknown()),
        }
    }

    fn classic_instance(&self, group: &GroupName, instance: &InstanceId) -> Option<&MemberId> {
        let joining = self.coordinator.join_phase(group).and_then(|phase| phase.instance(instance));
        let member = || self.group(group)?.instance(instance).map(|member| &member.description.member);
        joining.or_else(member)
    }
}
