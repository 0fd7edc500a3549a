//! Handles joins, heartbeats and departures of members (KIP-848).

use highwater_types::limits::{GROUP_MEMBERS_MAX, MEMBER_TEXT_BYTES_MAX, REBALANCE_TIMEOUT_MS_MAX};

use super::decision_builder::DecisionBuilder;
use crate::current_assignment::{CurrentAssignment, MemberState};
use crate::decision::MemberAnswer;
use crate::error::GroupsError;
use crate::group::{Group, Member};
use crate::ids::{GroupName, MemberId, Revision};
use crate::reconcile::Report;
use crate::record::{GroupChange, GroupKind, MemberDescription};
use crate::request::{HeartbeatRequest, JoinRequest, Leave, LeaveRequest};

/// How a joining member gets its place in the group.
enum JoinKind {
    /// A new place.
    New,
    /// The member's existing place. The member repeats its join, or it is a static member that returns with its
    /// old member id.
    Rejoin,
    /// The place of a static member that left temporarily and returns with a new member id.
    Replace(MemberId),
}

impl DecisionBuilder<'_> {
    pub(super) fn join(&mut self, request: &JoinRequest) -> Result<MemberAnswer, GroupsError> {
        let session_timeout = self.topics.timeouts(&request.group).session_timeout.max(request.session_timeout);
        let description = MemberDescription { session_timeout, ..describe(request)? };
        let kind = self.join_kind(request)?;
        let (group, id) = (&request.group, &request.member);
        self.make_consumer(group);
        match kind {
            JoinKind::New => {
                self.log(group, GroupChange::Member(description));
                self.members_changed(group);
                let epoch = self.group(group).map(|found| found.epoch()).unwrap_or_default();
                self.advance(group, id, &CurrentAssignment::joined(epoch), None);
            }
            JoinKind::Rejoin => self.rejoin(group, description)?,
            JoinKind::Replace(before) => self.replace_instance(group, &before, description)?,
        }
        self.renew_session(group, id);
        self.answer(group, id, None)
    }

    /// Creates the group if it does not exist, and makes it a consumer group.
    fn make_consumer(&mut self, name: &GroupName) {
        match self.group(name).map(Group::head) {
            None => self.create_group(name, GroupKind::Consumer),
            Some(head) if head.kind != GroupKind::Consumer => self.upgrade(name),
            Some(_) => {}
        }
    }

    fn join_kind(&self, request: &JoinRequest) -> Result<JoinKind, GroupsError> {
        let Some(group) = self.group(&request.group) else {
            return self.check_group_limit(&request.group).map(|()| JoinKind::New);
        };
        if group.is_classic() && self.check_is_empty(&request.group).is_err() {
            self.check_can_upgrade(&request.group)?;
        }
        if let Some(member) = group.member(&request.member) {
            let is_same =
                member.description.instance == request.instance && member.description.classic.is_none();
            return match is_same {
                true => Ok(JoinKind::Rejoin),
                false => Err(GroupsError::OtherInstance { member: request.member.clone() }),
            };
        }
        let static_member =
            request.instance.as_ref().and_then(|instance| Some((instance, group.instance(instance)?)));
        if let Some((instance, member)) = static_member {
            let current = member.description.member.clone();
            return match member.current.state {
                MemberState::Away => Ok(JoinKind::Replace(current)),
                // A static member that uses the classic protocol does not leave when its process ends. The next
                // process therefore takes its place without waiting for it to leave.
                _ if member.description.classic.is_some() => Ok(JoinKind::Replace(current)),
                _ => Err(GroupsError::UnreleasedInstance { instance: instance.clone(), current }),
            };
        }
        let max = self.coordinator.config.members_max.min(GROUP_MEMBERS_MAX);
        match group.members().len() >= max {
            true => Err(GroupsError::GroupFull { group: request.group.clone(), max }),
            false => Ok(JoinKind::New),
        }
    }

    /// Handles a join from a current member that received no response or has restarted. An earlier response
    /// might still arrive, so the member keeps its partitions until it reports which ones it owns.
    fn rejoin(&mut self, group: &GroupName, description: MemberDescription) -> Result<(), GroupsError> {
        let id = description.member.clone();
        let before = self.member(group, &id)?;
        let session_timeout = self.next_session_timeout(group, &before.description);
        let uses_transactions = before.description.uses_transactions;
        let mut from = before.current.clone();
        if from.state == MemberState::Away {
            from.revision = from.revision.next();
        }
        self.update_description(
            group,
            MemberDescription { session_timeout, uses_transactions, ..description },
        )?;
        self.advance(group, &id, &from, None);
        Ok(())
    }

    /// Updates a member's description. Triggers a new assignment only if the member's subscription or
    /// preferred assignor has changed.
    pub(super) fn update_description(
        &mut self,
        group: &GroupName,
        description: MemberDescription,
    ) -> Result<(), GroupsError> {
        let before = &self.member(group, &description.member)?.description;
        let matters =
            before.subscription != description.subscription || before.assignor != description.assignor;
        if *before != description {
            self.log(group, GroupChange::Member(description));
        }
        if matters {
            self.members_changed(group);
        }
        Ok(())
    }

    pub(super) fn heartbeat(&mut self, request: &HeartbeatRequest) -> Result<MemberAnswer, GroupsError> {
        let (group, id) = (&request.group, &request.member);
        self.check_instance(request)?;
        let member = self.consumer_member(group, id)?;
        check_heartbeat(member, request)?;
        let before = &member.description;
        let session_timeout = self.next_session_timeout(group, before);
        if request.subscription.is_some() || session_timeout != before.session_timeout {
            let subscription = request.subscription.as_ref().unwrap_or(&before.subscription).clone();
            let description = MemberDescription { subscription, session_timeout, ..before.clone() };
            self.update_description(group, description)?;
        }
        let from = self.member(group, id)?.current.clone();
        let report = Report {
            epoch: request.epoch,
            seen: request.seen,
            owned: request.owned.as_ref(),
            reports_late: request.reports_late,
        };
        self.advance(group, id, &from, Some(report));
        self.renew_session(group, id);
        self.answer(group, id, Some(request.seen))
    }

    /// Returns a member that uses the consumer protocol. Members that use the classic protocol are treated as
    /// unknown.
    fn consumer_member(&self, group: &GroupName, id: &MemberId) -> Result<&Member, GroupsError> {
        let unknown = || GroupsError::UnknownMember { group: group.clone(), member: id.clone() };
        self.member(group, id).and_then(|member| match member.description.classic {
            Some(_) => Err(unknown()),
            None => Ok(member),
        })
    }

    /// Returns the response for a member, based on its current assignment. `seen` is the latest revision that
    /// the member has received.
    fn answer(
        &mut self,
        group: &GroupName,
        member: &MemberId,
        seen: Option<Revision>,
    ) -> Result<MemberAnswer, GroupsError> {
        let (found, config) = (self.member(group, member)?, &self.coordinator.config);
        let session_timeout = config.session_timeout_of(&found.description);
        let heartbeat_interval =
            self.topics.timeouts(group).heartbeat_interval.unwrap_or(config.heartbeat_interval);
        let current = found.current.clone();
        let is_new = seen != Some(current.revision);
        self.set_revocation_deadline(group, member, !is_new);
        let assignment = is_new.then(|| current.assignment());
        let is_to_give_up = current.state == MemberState::Unrevoked;
        Ok(MemberAnswer {
            epoch: current.epoch,
            revision: current.revision,
            assignment,
            is_to_give_up,
            // A node's settings and those of the group can contradict each other.
            heartbeat_interval: heartbeat_interval.min(session_timeout / 2),
            session_timeout,
        })
    }

    pub(super) fn leave(&mut self, request: &LeaveRequest) -> Result<(), GroupsError> {
        let member = self.consumer_member(&request.group, &request.member)?;
        match request.leave {
            Leave::ForGood => self.remove(&request.group, &request.member),
            Leave::ForAWhile if member.description.instance.is_none() => {
                return Err(GroupsError::NotStatic { member: request.member.clone() });
            }
            Leave::ForAWhile => self.leave_temporarily(&request.group, &request.member)?,
        }
        Ok(())
    }

    /// Removes a member that has left or has been fenced.
    pub(super) fn remove(&mut self, group: &GroupName, member: &MemberId) {
        self.log(group, GroupChange::MemberRemoved(member.clone()));
        if !self.downgrade(group) {
            self.members_changed(group);
        }
    }
}

/// Checks the epoch and the partitions in a heartbeat. A member that missed a response still sends its previous
/// epoch. Every epoch since the one in the member's last request is therefore valid.
fn check_heartbeat(member: &Member, request: &HeartbeatRequest) -> Result<(), GroupsError> {
    let (id, current) = (request.member.clone(), &member.current);
    if current.state == MemberState::Away {
        return Err(GroupsError::MemberAway { member: id });
    }
    if request.epoch < current.stated_epoch || request.epoch > current.epoch {
        return Err(GroupsError::FencedEpoch { member: id, stated: request.epoch, current: current.epoch });
    }
    let mut owned = request.owned.iter().flat_map(|owned| owned.iter());
    match owned.find(|partition| current.since(*partition).is_none()) {
        Some(partition) => Err(GroupsError::NotGiven { member: id, partition }),
        None => Ok(()),
    }
}

fn describe(request: &JoinRequest) -> Result<MemberDescription, GroupsError> {
    let requested = request.rebalance_timeout.as_millis();
    if requested == 0 || requested > u128::from(REBALANCE_TIMEOUT_MS_MAX) {
        return Err(GroupsError::RebalanceTimeout { requested, max: REBALANCE_TIMEOUT_MS_MAX });
    }
    let cut = |text: &str| text[..text.floor_char_boundary(MEMBER_TEXT_BYTES_MAX)].to_owned();
    Ok(MemberDescription {
        member: request.member.clone(),
        instance: request.instance.clone(),
        client_id: cut(&request.client_id),
        client_host: cut(&request.client_host),
        subscription: request.subscription.clone(),
        assignor: request.assignor,
        rebalance_timeout: std::time::Duration::from_millis(requested as u64),
        session_timeout: None,
        classic: None,
        uses_transactions: false,
    })
}
