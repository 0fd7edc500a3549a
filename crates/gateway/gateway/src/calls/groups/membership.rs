//! `JoinGroup`, `Heartbeat` and `LeaveGroup`.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, Heartbeat};
use highwater_consumer_groups::{Epoch, HeartbeatRequest, JoinRequest, Leave, LeaveRequest, Revision};
use highwater_proto::v1;
use highwater_types::ErrorCode;
use highwater_types::dynamic_settings::CONSUMER_SESSION_TIMEOUT;

use super::{GroupCall, convert};
use crate::Session;
use crate::calls::authorize::Authorize as _;
use crate::convert::broker_error::hint;
use crate::leader_calls::Effect;

/// A member that crashes blocks its partitions for this long.
const SESSION_TIMEOUT_MS_MAX: u32 = 24 * 60 * 60 * 1000;

impl Session {
    /// Adds a member to a group. `host` is the caller's address.
    pub fn join_group(
        &self,
        host: Option<SocketAddr>,
        mut request: v1::JoinGroupRequest,
    ) -> BoxFuture<'_, Result<v1::JoinGroupResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            if request.client_host.is_empty() {
                request.client_host = host.map(|host| host.ip().to_string()).unwrap_or_default();
            }
            let join = &join_request(request.clone())?;
            self.ensure_shards().await?;
            let here = || async move {
                let joined = self.broker.groups().join(join.clone()).await.map_err(retriable_if_full)?;
                Ok(v1::JoinGroupResponse {
                    membership: Some(convert::membership(&self.broker, &joined)),
                    coordinator: None,
                })
            };
            let (joined, coordinator) =
                self.coordinate(GroupCall::new(&join.group, Effect::Idempotent, &request), here).await?;
            let membership = joined.membership.map(|membership| self.without_hidden_names(membership));
            Ok(v1::JoinGroupResponse { membership, coordinator: coordinator.map(hint) })
        })
    }

    /// Handles a member's heartbeat and returns the member's assignment.
    pub fn heartbeat(
        &self,
        request: v1::HeartbeatRequest,
    ) -> BoxFuture<'_, Result<v1::HeartbeatResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let wait_max = Duration::from_millis(u64::from(request.max_wait_ms));
            let heartbeat = &heartbeat_request(request.clone())?;
            let here = || async move {
                let heard = self
                    .broker
                    .groups()
                    .heartbeat(Heartbeat { heartbeat: heartbeat.clone(), wait_max })
                    .await?;
                Ok(v1::HeartbeatResponse {
                    membership: Some(convert::membership(&self.broker, &heard)),
                    coordinator: None,
                })
            };
            let wait = wait_max.min(self.broker.groups().duration(&heartbeat.group, CONSUMER_SESSION_TIMEOUT));
            let call = GroupCall { wait, ..GroupCall::new(&heartbeat.group, Effect::Idempotent, &request) };
            let (heard, coordinator) = self.coordinate(call, here).await?;
            let membership = heard.membership.map(|membership| self.without_hidden_names(membership));
            Ok(v1::HeartbeatResponse { membership, coordinator: coordinator.map(hint) })
        })
    }

    /// A client can use the id of another member, and then gets that member's assignment. Hidden topics keep only their
    /// ids, like deleted ones, because a member that has lost a right still owns the partitions.
    fn without_hidden_names(&self, mut membership: v1::GroupMembership) -> v1::GroupMembership {
        for assigned in membership.assignment.iter_mut().flat_map(|assignment| &mut assignment.topics) {
            if !self.rights.lists_topic(&assigned.topic) {
                assigned.topic.clear();
            }
        }
        membership
    }

    /// Removes a member from its group.
    pub fn leave_group(
        &self,
        request: v1::LeaveGroupRequest,
    ) -> BoxFuture<'_, Result<v1::LeaveGroupResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let leave = if request.for_a_while { Leave::ForAWhile } else { Leave::ForGood };
            let group = convert::group(&request.group)?;
            let leave = &LeaveRequest { group, member: convert::member(&request.member_id)?, leave };
            let here = || async move {
                self.broker.groups().leave(leave.clone()).await.map(|()| v1::LeaveGroupResponse {})
            };
            Ok(self.coordinate(GroupCall::new(&leave.group, Effect::Idempotent, &request), here).await?.0)
        })
    }
}

fn join_request(request: v1::JoinGroupRequest) -> Result<JoinRequest, BrokerError> {
    if request.session_timeout_ms > SESSION_TIMEOUT_MS_MAX {
        let message = format!("session_timeout_ms must be at most {SESSION_TIMEOUT_MS_MAX}");
        return Err(BrokerError::invalid_request(message));
    }
    Ok(JoinRequest {
        group: convert::group(&request.group)?,
        member: convert::member(&request.member_id)?,
        instance: convert::instance(&request.instance_id)?,
        client_id: request.client_id,
        client_host: request.client_host,
        subscription: convert::subscription(request.topics)?,
        assignor: convert::assignor(request.assignor)?,
        rebalance_timeout: convert::rebalance_timeout(request.rebalance_timeout_ms),
        session_timeout: (request.session_timeout_ms > 0)
            .then(|| Duration::from_millis(request.session_timeout_ms.into())),
    })
}

fn heartbeat_request(request: v1::HeartbeatRequest) -> Result<HeartbeatRequest, BrokerError> {
    let is_as_before = request.topics.is_empty();
    Ok(HeartbeatRequest {
        group: convert::group(&request.group)?,
        member: convert::member(&request.member_id)?,
        instance: convert::instance(&request.instance_id)?,
        epoch: Epoch(request.member_epoch),
        seen: Revision(request.revision),
        owned: request.owned.map(convert::owned).transpose()?,
        reports_late: false,
        subscription: (!is_as_before).then(|| convert::subscription(request.topics)).transpose()?,
    })
}

/// Kafka's clients give up on a full group. Those of this API retry until a member leaves.
fn retriable_if_full(error: BrokerError) -> BrokerError {
    match error.code {
        ErrorCode::GroupFull => BrokerError { code: ErrorCode::Throttled, ..error },
        _ => error,
    }
}
