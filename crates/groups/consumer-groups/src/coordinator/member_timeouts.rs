//! Decides when a member loses its partitions: when it has sent no request within its session timeout, or has
//! not released revoked partitions within its rebalance timeout.

use std::time::Duration;

use super::Coordinator;
use super::decision_builder::DecisionBuilder;
use crate::current_assignment::MemberState;
use crate::deadlines::Due;
use crate::ids::{GroupName, MemberId};
use crate::record::MemberDescription;

impl DecisionBuilder<'_> {
    /// Restarts a member's session timeout after a request.
    pub(super) fn renew_session(&mut self, group: &GroupName, member: &MemberId) {
        let config = &self.coordinator.config;
        let found = self.member(group, member).ok();
        let timeout =
            found.map_or(config.session_timeout, |found| config.session_timeout_of(&found.description));
        self.set_session(group, member, timeout);
    }

    /// Sets a member's session to expire after `timeout`, unless it is renewed.
    pub(super) fn set_session(&mut self, group: &GroupName, member: &MemberId, timeout: Duration) {
        let until = self.now.uptime.plus(timeout);
        self.coordinator.deadlines.set(Due::Session(group.clone(), member.clone()), until);
    }

    /// Sets the deadline for a member to release its revoked partitions. If the member already knows of the
    /// revocation, its rebalance timeout applies.
    ///
    /// Otherwise, the member learns of the revocation from the response to the current request. If this
    /// response is lost, the member keeps processing until its session expires, so the longer of the rebalance
    /// and session timeouts applies.
    ///
    /// The member also tracks the deadline itself. It measures the time from when it sent the request, so its
    /// own deadline always expires first.
    pub(super) fn set_revocation_deadline(
        &mut self,
        group: &GroupName,
        member: &MemberId,
        was_told_before: bool,
    ) {
        let Ok(found) = self.member(group, member) else { return };
        if found.current.state != MemberState::Unrevoked {
            return;
        }
        let (timeout, session) = (found.description.rebalance_timeout, found.description.session_timeout);
        let due = Due::Revocation(group.clone(), member.clone());
        let Coordinator { deadlines, config, .. } = &mut *self.coordinator;
        match was_told_before {
            true => deadlines.bring_forward(due, self.now.uptime.plus(timeout)),
            false => {
                let timeout = timeout.max(session.unwrap_or(config.session_timeout));
                deadlines.set(due, self.now.uptime.plus(timeout));
            }
        }
    }

    /// Returns the session timeout that an existing member has from now on, if one was set for the group. It never
    /// becomes shorter, because the member relies on what earlier responses promised.
    pub(super) fn next_session_timeout(
        &self,
        group: &GroupName,
        before: &MemberDescription,
    ) -> Option<Duration> {
        let current = self.coordinator.config.session_timeout_of(before);
        let longer = self.topics.timeouts(group).session_timeout.filter(|timeout| *timeout > current);
        longer.or(before.session_timeout)
    }

    pub(super) fn fence(&mut self, group: &GroupName, member: &MemberId) {
        if self.is_classic_session(group, member) {
            self.fence_classic(group, member);
        } else if self.member(group, member).is_ok() {
            self.remove(group, member);
        }
    }

    pub(super) fn fence_if_unrevoked(&mut self, group: &GroupName, member: &MemberId) {
        let is_unrevoked =
            self.member(group, member).is_ok_and(|found| found.current.state == MemberState::Unrevoked);
        if is_unrevoked {
            self.remove(group, member);
        }
    }
}
