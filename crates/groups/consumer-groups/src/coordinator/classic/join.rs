//! Handles JoinGroup requests.

use std::time::Duration;

use bytes::Bytes;
use highwater_types::limits::{
    CLASSIC_GROUP_BYTES_MAX, GROUP_MEMBERS_MAX, ISSUED_MEMBER_IDS_MAX, MEMBER_TEXT_BYTES_MAX,
};

use super::super::decision_builder::DecisionBuilder;
use super::join_phase::JoinPhase;
use crate::classic::{
    CONSUMER_PROTOCOL_TYPE, ClassicJoin, ClassicJoinAnswer, ClassicMember, ClassicProtocol, JoinedGeneration,
    JoinedMember, subscribed_topics,
};
use crate::error::GroupsError;
use crate::group::{Group, Member};
use crate::ids::{GroupName, MemberId};
use crate::record::{GroupChange, GroupHead, GroupKind, MemberDescription};
use crate::subscription::Subscription;

/// How a joining member gets its place in the group.
pub(super) enum Place {
    /// A new place. The client first receives a member id, and must repeat its request with that id.
    Unissued,
    /// A new place, which the member can take immediately.
    New,
    /// The member's existing place.
    Known,
    /// The place of a static member whose process has restarted and joins with a new member id. Contains the
    /// old member id.
    Replace(MemberId),
}

impl DecisionBuilder<'_> {
    pub(in crate::coordinator) fn join_classic(
        &mut self,
        request: &ClassicJoin,
    ) -> Result<ClassicJoinAnswer, GroupsError> {
        let (name, id) = (&request.group, &request.member);
        self.check_room_for_group(name)?;
        if self.group(name).is_some_and(|group| !group.is_classic() && group.members().len() > 0) {
            return self.join_consumer_group(request);
        }
        let idle = JoinPhase::new(self.group(name), self.now.uptime);
        let phase = self.coordinator.join_phase(name).unwrap_or(&idle);
        let place = self.place(phase, request)?;
        let before = if let Place::Replace(before) = &place { before } else { id };
        let description = self.describe_classic(request, phase, before)?;
        let is_joining = self.coordinator.is_joining(name);
        match &place {
            Place::Unissued => return self.issue_id(request),
            Place::Known if !is_joining && self.is_current(request, &description) => {
                self.renew_session(name, id);
                return self.joined_generation(name, id).map(ClassicJoinAnswer::Joined);
            }
            Place::Replace(before) => {
                if let Some(joined) = self.replace_classic_instance(request, before, &description)? {
                    return Ok(ClassicJoinAnswer::Joined(joined));
                }
            }
            Place::New | Place::Known => {}
        }
        self.enter_join_phase(request, description, matches!(place, Place::New));
        match self.coordinator.is_joining(name) {
            true => Ok(ClassicJoinAnswer::Pending(self.group(name).map(Group::epoch).unwrap_or_default())),
            false => self.joined_generation(name, id).map(ClassicJoinAnswer::Joined),
        }
    }

    /// Checks the limit on the number of groups, if the group does not exist yet.
    fn check_room_for_group(&self, name: &GroupName) -> Result<(), GroupsError> {
        match self.group(name) {
            Some(_) => Ok(()),
            None => self.check_group_limit(name),
        }
    }

    pub(super) fn place(&self, phase: &JoinPhase, request: &ClassicJoin) -> Result<Place, GroupsError> {
        let (group, member) = (request.group.clone(), request.member.clone());
        let holder = request
            .instance
            .as_ref()
            .and_then(|instance| Some((instance, self.classic_instance(&group, instance)?)));
        if let Some((instance, current)) = holder.filter(|(_, current)| **current != member) {
            let (instance, current) = (instance.clone(), current.clone());
            // Another process holds the instance id. The requesting process can replace it only if this is its
            // first request. A process that already has a member id, or repeats a pending request, has itself
            // been replaced.
            return match request.is_new && request.pending_since.is_none() {
                true => Ok(Place::Replace(current)),
                false => Err(GroupsError::InstanceReplaced { instance, member, current }),
            };
        }
        if phase.member(&member).is_some() && (request.instance.is_none() || holder.is_some()) {
            return Ok(Place::Known);
        }
        let issued = self.coordinator.rebalances.get(&group).map(|rebalance| &rebalance.issued);
        if !request.is_new && !issued.is_some_and(|issued| issued.contains(&member)) {
            return Err(GroupsError::UnknownMember { group, member });
        }
        let max = self.coordinator.config.members_max.min(GROUP_MEMBERS_MAX);
        let is_crowded = issued.is_some_and(|issued| issued.len() >= ISSUED_MEMBER_IDS_MAX);
        let members = self.group(&group).map_or(0, |group| group.members().len());
        if phase.len().max(members) >= max || (request.is_new && is_crowded) {
            return Err(GroupsError::GroupFull { group, max });
        }
        match request.is_new && request.needs_id_first && request.instance.is_none() {
            true => Ok(Place::Unissued),
            false => Ok(Place::New),
        }
    }

    /// Checks a joining member's timeouts and protocols, and returns its description. `before` is the id of the
    /// member that it replaces, or its own id if it replaces none.
    pub(super) fn describe_classic(
        &self,
        request: &ClassicJoin,
        phase: &JoinPhase,
        before: &MemberId,
    ) -> Result<MemberDescription, GroupsError> {
        let config = &self.coordinator.config;
        let (min, max) = (config.classic_session_timeout_min, config.classic_session_timeout_max);
        if !(min..=max).contains(&request.session_timeout) {
            let requested = request.session_timeout.as_millis();
            return Err(GroupsError::SessionTimeout { requested, min: min.as_millis(), max: max.as_millis() });
        }
        let classic = ClassicMember {
            session_timeout: request.session_timeout,
            protocols: protocols(&request.protocols).into(),
        };
        let cut = |text: &str| text[..text.floor_char_boundary(MEMBER_TEXT_BYTES_MAX)].to_owned();
        let is_type = (1..=MEMBER_TEXT_BYTES_MAX).contains(&request.protocol_type.len());
        let is_valid = is_type && !classic.protocols.is_empty();
        if !is_valid || !phase.is_compatible(before, &request.protocol_type, &classic) {
            let (group, protocol_type) = (request.group.clone(), cut(&request.protocol_type));
            return Err(GroupsError::NoCommonProtocol { group, protocol_type });
        }
        let (bytes, max) = (phase.bytes_with(before, &classic), CLASSIC_GROUP_BYTES_MAX);
        if bytes > max {
            return Err(GroupsError::ClassicGroupTooLarge { group: request.group.clone(), bytes, max });
        }
        let topics = match request.protocol_type == CONSUMER_PROTOCOL_TYPE {
            true => subscribed_topics(&classic.protocols[0].metadata).unwrap_or_default(),
            false => Vec::new(),
        };
        let known = phase.member(&request.member).and_then(|known| known.instance.clone());
        let rebalance_timeout = request.rebalance_timeout.unwrap_or(request.session_timeout);
        Ok(MemberDescription {
            member: request.member.clone(),
            instance: request.instance.clone().or(known),
            client_id: cut(&request.client_id),
            client_host: cut(&request.client_host),
            subscription: Subscription::of_classic(topics),
            assignor: None,
            rebalance_timeout: whole_milliseconds(rebalance_timeout),
            session_timeout: None,
            classic: Some(classic),
            uses_transactions: false,
        })
    }

    pub(super) fn issue_id(&mut self, request: &ClassicJoin) -> Result<ClassicJoinAnswer, GroupsError> {
        self.rebalance(&request.group).issued.insert(request.member.clone());
        self.set_session(&request.group, &request.member, request.session_timeout);
        Ok(ClassicJoinAnswer::IdIssued)
    }

    /// Returns true if a joining member can continue in the current generation. Otherwise, its request starts a
    /// rebalance.
    ///
    /// A request that was already pending when the generation began never starts a rebalance. A new request
    /// starts one if the member's metadata has changed. A new request from the leader also starts one if the
    /// partitions are already assigned. In this case, the leader rejoins because the topics have changed.
    fn is_current(&self, request: &ClassicJoin, description: &MemberDescription) -> bool {
        let Some(group) = self.group(&request.group) else { return false };
        let Some(generation) = group.generation() else { return false };
        let is_same = group.member(&request.member).is_some_and(|known| {
            let protocols = |member: &MemberDescription| member.classic.as_ref().map(|c| c.protocols.clone());
            protocols(&known.description) == protocols(description)
        });
        let is_synced = group.assignment_epoch() == group.epoch();
        let is_leader = generation.leader == request.member;
        let has_waited = request.pending_since.is_some_and(|since| since < group.epoch());
        has_waited || (is_same && !(is_synced && is_leader))
    }

    /// Adds a member to the join phase. Starts the phase if necessary.
    fn enter_join_phase(&mut self, request: &ClassicJoin, description: MemberDescription, is_new: bool) {
        let (name, id) = (&request.group, &request.member);
        self.make_classic(name);
        let was_empty = self.group(name).is_none_or(|group| group.members().len() == 0);
        let (now, delay) = (self.now.uptime, self.coordinator.config.initial_rebalance_delay);
        if !self.coordinator.is_joining(name) {
            let phase = self.begin_join_phase(name);
            phase.ends_at = phase.ends_at.max(now.plus(description.rebalance_timeout));
        }
        let rebalance = self.rebalance(name);
        rebalance.issued.remove(id);
        if let Some(phase) = &mut rebalance.phase {
            if is_new && was_empty {
                phase.open_until = now.plus(delay).min(phase.ends_at);
            }
            phase.protocol_type.clone_from(&request.protocol_type);
            phase.join(description);
        }
        self.set_session(name, id, request.session_timeout);
        self.check_join_phase(name);
    }

    /// Creates the group if it does not exist, and makes it a classic group.
    fn make_classic(&mut self, name: &GroupName) {
        match self.group(name).map(Group::head) {
            None => self.create_group(name, GroupKind::Classic),
            Some(head) if head.kind != GroupKind::Classic => {
                let head = GroupHead { kind: GroupKind::Classic, topics: Vec::new(), ..head.clone() };
                self.log(name, GroupChange::Group(head));
            }
            Some(_) => {}
        }
    }

    /// Returns the description of the current generation for the member's JoinGroup response. Only the leader
    /// gets the list of members.
    pub(super) fn joined_generation(
        &self,
        name: &GroupName,
        id: &MemberId,
    ) -> Result<JoinedGeneration, GroupsError> {
        self.member(name, id)?;
        let found = self.group(name).and_then(|group| Some((group, group.generation()?)));
        let (group, generation) = found.ok_or_else(|| GroupsError::UnknownGroup { group: name.clone() })?;
        let describe = |member: &Member| JoinedMember {
            member: member.description.member.clone(),
            instance: member.description.instance.clone(),
            metadata: member
                .description
                .classic
                .as_ref()
                .map(|classic| classic.metadata(&generation.protocol))
                .unwrap_or_default(),
        };
        let members = match generation.leader == *id {
            true => group.members().map(describe).collect(),
            false => Vec::new(),
        };
        Ok(JoinedGeneration {
            generation: group.epoch(),
            protocol_type: generation.protocol_type.clone(),
            protocol: generation.protocol.clone(),
            leader: Some(generation.leader.clone()),
            skip_assignment: false,
            members,
        })
    }
}

/// Copies the protocols, because references into the client's request would keep all of it in memory. If
/// several protocols have the same name, keeps only the first.
fn protocols(stated: &[ClassicProtocol]) -> Vec<ClassicProtocol> {
    let mut protocols: Vec<ClassicProtocol> = Vec::new();
    for protocol in stated {
        if protocols.iter().all(|known| known.name != protocol.name) {
            let metadata = Bytes::copy_from_slice(&protocol.metadata);
            protocols.push(ClassicProtocol { name: protocol.name.clone(), metadata });
        }
    }
    protocols
}

/// Rounds a duration down to whole milliseconds, the precision of log records.
fn whole_milliseconds(duration: Duration) -> Duration {
    Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
