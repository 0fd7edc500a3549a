//! Handles heartbeats and SyncGroup requests. SyncGroup distributes the leader's assignments.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_types::limits::CLASSIC_GROUP_BYTES_MAX;
use highwater_types::{Gather as _, mutant};

use super::super::decision_builder::DecisionBuilder;
use crate::classic::{ClassicHeartbeat, ClassicSync, SyncAnswer, SyncedGeneration};
use crate::deadlines::Due;
use crate::error::GroupsError;
use crate::group::Group;
use crate::ids::{Epoch, GroupName, MemberId};
use crate::record::GroupChange;

impl DecisionBuilder<'_> {
    pub(in crate::coordinator) fn heartbeat_classic(
        &mut self,
        request: &ClassicHeartbeat,
    ) -> Result<(), GroupsError> {
        let (name, member) = (&request.group, &request.member);
        self.check_classic_member(name, member, request.instance.as_ref())?;
        if !self.group(name).is_some_and(Group::is_classic) {
            return self.heartbeat_consumer_group(name, member, request.generation);
        }
        self.check_generation(name, request.generation)?;
        self.renew_session(name, member);
        self.tell_to_rejoin(name, member);
        self.check_not_joining(name)
    }

    /// Notes that the response to this request tells the member to rejoin. The first such response starts the
    /// member's full rebalance timeout, which can extend the join phase.
    fn tell_to_rejoin(&mut self, name: &GroupName, member: &MemberId) {
        let now = self.now.uptime;
        if let Some(phase) = self.coordinator.rebalances.get_mut(name).and_then(|found| found.phase.as_mut()) {
            phase.tell(member, now);
            let due = phase.ends_at;
            self.coordinator.deadlines.set(Due::Join(name.clone()), due);
        }
    }

    /// Checks that a request is for the current generation.
    pub(in crate::coordinator) fn check_generation(
        &self,
        group: &GroupName,
        stated: Epoch,
    ) -> Result<(), GroupsError> {
        match self.group(group).map(Group::epoch) {
            Some(current) if current != stated => Err(GroupsError::IllegalGeneration { stated, current }),
            _ => Ok(()),
        }
    }

    fn check_not_joining(&self, group: &GroupName) -> Result<(), GroupsError> {
        match self.coordinator.is_joining(group) {
            true => Err(GroupsError::RebalanceInProgress { group: group.clone() }),
            false => Ok(()),
        }
    }

    pub(in crate::coordinator) fn sync_classic(
        &mut self,
        request: &ClassicSync,
    ) -> Result<SyncAnswer, GroupsError> {
        let (name, id) = (&request.group, &request.member);
        self.check_classic_member(name, id, request.instance.as_ref())?;
        if !self.group(name).is_some_and(Group::is_classic) {
            return self.sync_consumer_group(request);
        }
        self.check_generation(name, request.generation)?;
        let generation = self.group(name).and_then(Group::generation).cloned();
        let generation = generation.ok_or_else(|| GroupsError::UnknownGroup { group: name.clone() })?;
        let differs =
            |stated: &Option<String>, current: &str| stated.as_ref().is_some_and(|text| text != current);
        if differs(&request.protocol_type, &generation.protocol_type)
            || differs(&request.protocol, &generation.protocol)
        {
            let protocol_type = request.protocol_type.clone().unwrap_or_default();
            return Err(GroupsError::NoCommonProtocol { group: name.clone(), protocol_type });
        }
        self.tell_to_rejoin(name, id);
        if !mutant!(SyncDuringRebalance) {
            self.check_not_joining(name)?;
        }
        if generation.leader == *id && !self.is_assigned(name) {
            self.assign_classic(name, &request.assignments)?;
        }
        self.renew_session(name, id);
        self.note_synced(name, id);
        let (protocol_type, protocol) = (generation.protocol_type, generation.protocol);
        let assignment = self.member(name, id)?.classic_assignment.clone();
        Ok(match self.is_assigned(name) {
            true => SyncAnswer::Synced(SyncedGeneration { protocol_type, protocol, assignment }),
            false => SyncAnswer::Pending,
        })
    }

    /// Returns whether the assignments of the latest generation are known.
    pub(in crate::coordinator) fn is_assigned(&self, name: &GroupName) -> bool {
        self.group(name).is_some_and(|group| group.assignment_epoch() == group.epoch())
    }

    /// Logs the leader's assignments and wakes the members that are waiting for them. Members that the leader
    /// has left out get an empty assignment.
    fn assign_classic(
        &mut self,
        name: &GroupName,
        assignments: &[(MemberId, Bytes)],
    ) -> Result<(), GroupsError> {
        let (bytes, max) = (assignments.iter().map(|(_, bytes)| bytes.len()).sum(), CLASSIC_GROUP_BYTES_MAX);
        if bytes > max {
            return Err(GroupsError::ClassicGroupTooLarge { group: name.clone(), bytes, max });
        }
        let Some(group) = self.group(name) else { return Ok(()) };
        let epoch = group.epoch();
        let stated: BTreeMap<&MemberId, &Bytes> = assignments.iter().map(|(id, bytes)| (id, bytes)).gather();
        let mut members = Vec::new();
        let mut changed = Vec::new();
        for member in group.members() {
            let id = &member.description.member;
            let assignment = stated.get(id).map_or(&[][..], |bytes| bytes.as_ref());
            if member.classic_assignment != assignment {
                // Copy the assignment, so that it does not keep the leader's whole request in memory.
                let assignment = Bytes::copy_from_slice(assignment);
                changed.push(GroupChange::ClassicAssignment { member: id.clone(), assignment });
            }
            members.push(id.clone());
        }
        changed.into_iter().for_each(|change| self.log(name, change));
        self.log(name, GroupChange::Assigned(epoch));
        members.into_iter().for_each(|member| self.wake(name, member));
        Ok(())
    }

    fn note_synced(&mut self, name: &GroupName, member: &MemberId) {
        let unsynced = &mut self.rebalance(name).unsynced;
        unsynced.remove(member);
        if unsynced.is_empty() {
            self.coordinator.deadlines.clear(Due::Sync(name.clone()));
        }
        self.coordinator.tidy_rebalance(name);
    }
}
