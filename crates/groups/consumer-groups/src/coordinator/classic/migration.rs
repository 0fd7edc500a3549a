//! Migrates a running group between the classic and the consumer protocol (KIP-848).
//!
//! A classic group of consumers becomes a consumer group when the first member joins with the consumer
//! protocol. From then on, the coordinator also assigns the partitions of the classic members. When the last
//! member that uses the consumer protocol has left, the group becomes a classic group again.
//!
//! A classic member in a consumer group sees each new assignment as a rebalance. Its JoinGroup request lists
//! the partitions that it still owns, and the SyncGroup response contains its new assignment. It is never the
//! leader.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_group_member::PartitionSet;
use highwater_types::{Gather as _, PartitionId, PartitionIndex, TopicName};

use super::super::decision_builder::{DecisionBuilder, has_news};
use super::join::Place;
use super::join_phase::JoinPhase;
use crate::classic::{
    CONSUMER_PROTOCOL_TYPE, ClassicJoin, ClassicJoinAnswer, ClassicSync, Generation, JoinedGeneration,
    SyncAnswer, SyncedGeneration, assigned_partitions, encode_assignment, has_user_data, owned_partitions,
};
use crate::current_assignment::{CurrentAssignment, MemberState};
use crate::deadlines::Due;
use crate::error::GroupsError;
use crate::group::{Group, Member};
use crate::ids::{Epoch, GroupName, MemberId};
use crate::reconcile::Report;
use crate::record::{GroupChange, GroupHead, GroupKind, MemberDescription};

/// Assignors included in Kafka's clients. Some add user data to the assignments, but all of them work without
/// it.
const STANDARD_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

impl DecisionBuilder<'_> {
    /// Checks that a classic group can become a consumer group: its members are consumers, and no partition has
    /// two owners. The assignments must not contain user data from a custom assignor, because the coordinator
    /// would drop it.
    pub(in crate::coordinator) fn check_can_upgrade(&self, name: &GroupName) -> Result<(), GroupsError> {
        let Some(group) = self.group(name) else { return Ok(()) };
        let joining = self.coordinator.join_phase(name).map(|phase| phase.protocol_type.as_str());
        let protocol_type = group.generation().map(|generation| generation.protocol_type.as_str()).or(joining);
        let protocol = group.generation().map_or("", |generation| generation.protocol.as_str());
        let is_standard = STANDARD_ASSIGNORS.contains(&protocol);
        let mut owned = BTreeSet::new();
        let is_plain = group.members().all(|member| {
            let partitions = self.partitions_of(member);
            (is_standard || !has_user_data(&member.classic_assignment))
                && partitions.is_some_and(|all| all.into_iter().all(|partition| owned.insert(partition)))
        });
        match protocol_type == Some(CONSUMER_PROTOCOL_TYPE) && is_plain {
            true => Ok(()),
            false => Err(GroupsError::OtherGroupProtocol { group: name.clone(), is_classic: true }),
        }
    }

    /// Returns the partitions that the leader of a classic group has assigned to a member. Returns `None` if
    /// they are unknown.
    fn partitions_of(&self, member: &Member) -> Option<Vec<PartitionId>> {
        let assigned = match member.classic_assignment.is_empty() {
            true => Vec::new(),
            false => assigned_partitions(&member.classic_assignment)?,
        };
        Some(self.resolve(assigned))
    }

    /// Returns the ids of partitions given by topic name and index. Skips partitions of topics that no longer
    /// exist.
    fn resolve(&self, named: Vec<(TopicName, PartitionIndex)>) -> Vec<PartitionId> {
        let id = |(topic, index)| Some(PartitionId { topic: self.topics.by_name(&topic)?.topic, index });
        named.into_iter().filter_map(id).collect()
    }

    /// Converts a classic group to a consumer group. Members keep their partitions. Members that are waiting
    /// for other members, or for the leader's assignments, are woken and get a response.
    pub(in crate::coordinator) fn upgrade(&mut self, name: &GroupName) {
        let Some(group) = self.group(name) else { return };
        let head = GroupHead { kind: GroupKind::Consumer, protocol_type: None, ..group.head().clone() };
        let members: Vec<(MemberId, PartitionSet, CurrentAssignment)> = group
            .members()
            .map(|member| {
                let partitions: PartitionSet = self.partitions_of(member).unwrap_or_default().into();
                let current = CurrentAssignment {
                    epoch: head.epoch,
                    stated_epoch: head.epoch,
                    revision: member.current.revision.next(),
                    state: MemberState::Stable,
                    held: partitions.iter().map(|partition| (partition, head.epoch)).gather(),
                    ..member.current.clone()
                };
                (member.description.member.clone(), partitions, current)
            })
            .collect();
        self.log(name, GroupChange::Group(head));
        for (member, partitions, current) in members {
            self.wake(name, member.clone());
            self.log(name, GroupChange::Target { member: member.clone(), partitions });
            self.log(name, GroupChange::Current { member, current });
        }
        self.coordinator.deadlines.clear(Due::Join(name.clone()));
        self.coordinator.deadlines.clear(Due::Sync(name.clone()));
        let rebalance = self.rebalance(name);
        rebalance.unsynced.clear();
        let phase = rebalance.phase.take();
        let joined: Vec<MemberId> =
            phase.iter().flat_map(|phase| phase.joined()).map(|member| member.member.clone()).collect();
        for member in joined {
            // A member that was joining for the first time is not in the group yet. Keep its id as issued, so
            // that it can repeat its request.
            if self.member(name, &member).is_err() {
                self.rebalance(name).issued.insert(member.clone());
            }
            self.wake(name, member);
        }
        self.coordinator.tidy_rebalance(name);
    }

    /// Converts a consumer group back to a classic group if all remaining members use the classic protocol.
    /// These members must then rejoin, so that one of them becomes the leader. Returns true if the group was
    /// converted.
    pub(in crate::coordinator) fn downgrade(&mut self, name: &GroupName) -> bool {
        let is_left_over = |group: &&Group| {
            group.members().len() > 0 && group.members().all(|m| m.description.classic.is_some())
        };
        let Some(group) = self.group(name).filter(|group| !group.is_classic()).filter(is_left_over) else {
            return false;
        };
        let head = GroupHead { kind: GroupKind::Classic, ..group.head().clone() };
        let epoch = head.epoch;
        let phase = JoinPhase::new(Some(group), self.now.uptime);
        let Some(leader) = group.members().next().map(|member| member.description.member.clone()) else {
            return false;
        };
        let assignments: Vec<(MemberId, Bytes, CurrentAssignment)> = group
            .members()
            .map(|member| {
                let id = member.description.member.clone();
                let current = CurrentAssignment {
                    revision: member.current.revision.next(),
                    ..CurrentAssignment::joined(member.current.epoch)
                };
                (id, self.encoded(group, member.current.owned()), current)
            })
            .collect();
        let size = u32::try_from(assignments.len()).unwrap_or(u32::MAX);
        self.log(name, GroupChange::Group(head));
        for (member, assignment, current) in assignments {
            self.log(name, GroupChange::Target { member: member.clone(), partitions: PartitionSet::default() });
            self.log(name, GroupChange::Current { member: member.clone(), current });
            self.log(name, GroupChange::ClassicAssignment { member, assignment });
        }
        self.log(name, GroupChange::Assigned(epoch));
        let (protocol_type, protocol) = (CONSUMER_PROTOCOL_TYPE.to_owned(), phase.protocol());
        self.log(name, GroupChange::Generation(Generation { protocol_type, protocol, leader, size }));
        self.coordinator.deadlines.clear(Due::Assignment(name.clone()));
        self.begin_join_phase(name);
        self.check_join_phase(name);
        true
    }

    /// Encodes an assignment of these partitions for a classic member.
    fn encoded(&self, group: &Group, partitions: impl Iterator<Item = PartitionId>) -> Bytes {
        let name = |partition: PartitionId| {
            let topic = group.head().topics.iter().find(|(_, known)| known.topic == partition.topic);
            topic.map(|(name, _)| (name, partition.index))
        };
        encode_assignment(partitions.filter_map(name))
    }

    /// Handles a JoinGroup request for a consumer group that has members.
    pub(super) fn join_consumer_group(
        &mut self,
        request: &ClassicJoin,
    ) -> Result<ClassicJoinAnswer, GroupsError> {
        let (name, id) = (&request.group, &request.member);
        if request.protocol_type != CONSUMER_PROTOCOL_TYPE {
            return Err(GroupsError::OtherGroupProtocol { group: name.clone(), is_classic: false });
        }
        let phase = JoinPhase::new(self.group(name), self.now.uptime);
        let place = self.place(&phase, request)?;
        let before = if let Place::Replace(before) = &place { before } else { id };
        let description = self.describe_classic(request, &phase, before)?;
        match place {
            Place::Unissued => return self.issue_id(request),
            Place::New => {
                self.rebalance(name).issued.remove(id);
                self.coordinator.tidy_rebalance(name);
                self.log(name, GroupChange::Member(description));
                self.members_changed(name);
                let epoch = self.group(name).map(Group::epoch).unwrap_or_default();
                self.advance(name, id, &CurrentAssignment::joined(epoch), None);
            }
            Place::Known => self.rejoin_consumer_group(name, description)?,
            Place::Replace(before) => self.replace_instance(name, &before, description)?,
        }
        self.renew_session(name, id);
        self.set_revocation_deadline(name, id, false);
        let generation = self.member(name, id)?.current.epoch;
        let protocol = JoinPhase::new(self.group(name), self.now.uptime).protocol();
        Ok(ClassicJoinAnswer::Joined(JoinedGeneration {
            generation,
            protocol_type: request.protocol_type.clone(),
            protocol,
            leader: None,
            skip_assignment: false,
            members: Vec::new(),
        }))
    }

    /// Moves a rejoining classic member toward its target assignment. The metadata in the member's request
    /// lists the partitions that the member owns.
    fn rejoin_consumer_group(
        &mut self,
        name: &GroupName,
        description: MemberDescription,
    ) -> Result<(), GroupsError> {
        let id = description.member.clone();
        let metadata = description.classic.as_ref().and_then(|classic| classic.protocols.first());
        let owned = metadata.and_then(|protocol| owned_partitions(&protocol.metadata)).unwrap_or_default();
        let owned: PartitionSet = self.resolve(owned).into();
        self.update_description(name, description)?;
        // The first pass revokes partitions, and the second pass confirms their release. One request is enough
        // for both. The member has already stopped processing every partition that its request does not list,
        // and it gets its next assignment only after this request.
        for _ in 0..2 {
            let from = self.member(name, &id)?.current.clone();
            let (epoch, seen) = (from.epoch, from.revision);
            self.advance(
                name,
                &id,
                &from,
                Some(Report { epoch, seen, owned: Some(&owned), reports_late: false }),
            );
        }
        Ok(())
    }

    /// Returns the assignment of a classic member in a consumer group.
    pub(super) fn sync_consumer_group(&mut self, request: &ClassicSync) -> Result<SyncAnswer, GroupsError> {
        let (name, id) = (&request.group, &request.member);
        self.check_member_epoch(name, id, request.generation)?;
        self.renew_session(name, id);
        let Some(group) = self.group(name) else {
            return Err(GroupsError::UnknownGroup { group: name.clone() });
        };
        let held = self.member(name, id)?.current.held.keys().copied();
        Ok(SyncAnswer::Synced(SyncedGeneration {
            protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(),
            protocol: JoinPhase::new(Some(group), self.now.uptime).protocol(),
            assignment: self.encoded(group, held),
        }))
    }

    /// Handles a heartbeat from a classic member in a consumer group. If the member's assignment has changed,
    /// tells the member to rejoin.
    pub(super) fn heartbeat_consumer_group(
        &mut self,
        name: &GroupName,
        id: &MemberId,
        generation: Epoch,
    ) -> Result<(), GroupsError> {
        self.check_member_epoch(name, id, generation)?;
        self.renew_session(name, id);
        let current = &self.member(name, id)?.current;
        let is_behind = |group: &Group| current.epoch < group.assignment_epoch() || has_news(group, id);
        match current.state == MemberState::Unrevoked || self.group(name).is_some_and(is_behind) {
            true => Err(GroupsError::RebalanceInProgress { group: name.clone() }),
            false => Ok(()),
        }
    }

    /// Checks that a request from a classic member in a consumer group contains the current generation, which
    /// is the member's epoch.
    fn check_member_epoch(
        &self,
        group: &GroupName,
        member: &MemberId,
        stated: Epoch,
    ) -> Result<(), GroupsError> {
        let current = self.member(group, member)?.current.epoch;
        match current == stated {
            true => Ok(()),
            false => Err(GroupsError::IllegalGeneration { stated, current }),
        }
    }
}
