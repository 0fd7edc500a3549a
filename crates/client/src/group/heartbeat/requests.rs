//! Join, heartbeat and leave requests to the group's coordinator.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use highwater_group_member::membership::Sent;
use highwater_group_member::{Assignor, Epoch, PartitionSet, Revision};
use highwater_proto::v1;
use highwater_types::ErrorCode;
use tokio::time::{Instant, timeout};

use super::{ANSWER_MAX, HeartbeatTask, PendingRequest};
use crate::connections::Server;
use crate::error::ClientError;
use crate::group::member::Member;

/// Timeout for leaving the group.
const LEAVE_MAX: Duration = Duration::from_secs(5);
/// Timeout for each of the two steps of leaving the group while a join is in flight: waiting for the join, and
/// sending the leave request.
const JOIN_LEFT_MAX: Duration = Duration::from_secs(1);

impl HeartbeatTask {
    pub(super) fn join(&self, sent: Sent) -> PendingRequest {
        let (member, config) = (Arc::clone(&self.member), &self.member.config);
        let assignor = match config.assignor {
            None => v1::GroupAssignor::Unspecified,
            Some(Assignor::Uniform) => v1::GroupAssignor::Uniform,
            Some(Assignor::Range) => v1::GroupAssignor::Range,
        };
        let request = v1::JoinGroupRequest {
            group: config.group.clone(),
            member_id: self.member_id.clone(),
            instance_id: config.instance_id.clone().unwrap_or_default(),
            client_id: config.client_id.clone(),
            client_host: String::new(),
            topics: config.topics.clone(),
            assignor: assignor.into(),
            session_timeout_ms: 0,
            rebalance_timeout_ms: u32::try_from(config.rebalance_timeout.as_millis()).unwrap_or(u32::MAX),
        };
        Box::pin(async move {
            let call = |server: Server| {
                let request = request.clone();
                async move { server.groups().join_group(request).await }
            };
            let answer = member.calls.call_once(ANSWER_MAX, call).await;
            (
                sent,
                answer.and_then(|answer| membership(&member, answer.membership, answer.coordinator.as_ref())),
            )
        })
    }

    pub(super) fn heartbeat(
        &self,
        sent: Sent,
        epoch: Epoch,
        seen: Revision,
        owned: Option<PartitionSet>,
    ) -> PendingRequest {
        let (member, config) = (Arc::clone(&self.member), &self.member.config);
        // The time limit for releasing revoked partitions can start while the coordinator is still holding this
        // heartbeat. The coordinator therefore holds it for at most half of the rebalance timeout, which leaves the
        // member enough time to release the partitions.
        let wait = self.heartbeat_interval.min(config.rebalance_timeout / 2);
        let request = v1::HeartbeatRequest {
            group: config.group.clone(),
            member_id: self.member_id.clone(),
            instance_id: config.instance_id.clone().unwrap_or_default(),
            member_epoch: epoch.0,
            revision: seen.0,
            owned: owned.map(|owned| self.assignment(&owned)),
            topics: Vec::new(),
            max_wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
        };
        let timeout = wait + ANSWER_MAX.min(self.session_timeout / 4);
        Box::pin(async move {
            let call = |server: Server| {
                let request = request.clone();
                async move { server.groups().heartbeat(request).await }
            };
            let answer = member.calls.call_once(timeout, call).await;
            (
                sent,
                answer.and_then(|answer| membership(&member, answer.membership, answer.coordinator.as_ref())),
            )
        })
    }

    fn assignment(&self, owned: &PartitionSet) -> v1::GroupAssignment {
        v1::GroupAssignment { topics: self.member.state().topic_partitions(owned.as_slice()) }
    }

    /// Attempts to leave the group. If this fails, the coordinator removes the member after the session
    /// timeout.
    pub(super) async fn leave(&mut self, for_a_while: bool) {
        let mut patience = LEAVE_MAX;
        if !self.membership.is_member() {
            if self.in_flight.is_empty() {
                return;
            }
            patience = JOIN_LEFT_MAX;
            // Wait for the join to finish. If the coordinator processed the leave request first, the join would then
            // add a dead member to the group.
            let _ = timeout(patience, self.in_flight.next()).await;
        }
        self.in_flight.clear();
        let group = self.member.config.group.clone();
        let request = v1::LeaveGroupRequest { group, member_id: self.member_id.clone(), for_a_while };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().leave_group(request).await }
        };
        let left = self.member.calls.call_until(Instant::now() + patience, call).await;
        if let Err(error) = left.map(drop)
            && error.code() != Some(ErrorCode::UnknownMember)
        {
            tracing::warn!(group = self.member.config.group, %error, "cannot leave the group; the coordinator removes the member when its session times out");
        }
    }
}

fn membership(
    member: &Member,
    told: Option<v1::GroupMembership>,
    coordinator: Option<&v1::LeaderHint>,
) -> Result<v1::GroupMembership, ClientError> {
    member.calls.set_coordinator(coordinator);
    told.ok_or_else(|| member.cluster.protocol("a response without the state of the member"))
}
