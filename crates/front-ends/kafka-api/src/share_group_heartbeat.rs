//! `ShareGroupHeartbeat`: joins a share group, keeps the membership alive and leaves the group (KIP-932).
//!
//! Every member reads all partitions of its topics. Kafka divides the partitions among the members if there are
//! many. Then some members have nothing to do while others are busy.

use std::time::Duration;

use highwater_consumer_groups::{GroupName, MemberId, Subscription};
use highwater_gateway::{Grant, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use highwater_types::TopicName;
use highwater_types::dynamic_settings::{SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT};
use highwater_types::limits::GROUP_MEMBERS_MAX;

use crate::consumer_group_heartbeat::{INCOMPLETE, assignment};
use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::rejection::Rejection;
use crate::share_fetch::share_member;
use crate::share_members::ShareMember;

/// Epoch sent by a joining member.
const JOIN: i32 = 0;
/// Epoch sent by a member that leaves.
const LEAVE: i32 = -1;
/// Epoch of all members. It never changes, because a member can start to read a partition at any time.
pub(crate) const MEMBER_EPOCH: i32 = 1;

impl Handler {
    pub(crate) async fn share_group_heartbeat(
        &self,
        call: &Call,
        request: ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        self.serve_share_member(call, request).await.unwrap_or_else(|Rejection { code, message }| {
            let error_message = Some(message);
            ShareGroupHeartbeatResponse { error_code: code.code(), error_message, ..Default::default() }
        })
    }

    async fn serve_share_member(
        &self,
        call: &Call,
        request: ShareGroupHeartbeatRequest,
    ) -> Result<ShareGroupHeartbeatResponse, Rejection> {
        let grant = call.session.grant(to::JoinGroup, &request.group_id).map_err(Rejection::of_group)?;
        grant
            .check_subscription(request.subscribed_topic_names.as_deref().unwrap_or_default())
            .map_err(Rejection::of_group)?;
        let (group, member) = share_member(Some(&request.group_id), Some(&request.member_id))?;
        let member_id = Some(request.member_id);
        match request.member_epoch {
            LEAVE => {
                self.share_members.remove(&group, &member);
                return Ok(ShareGroupHeartbeatResponse {
                    member_id,
                    member_epoch: LEAVE,
                    ..Default::default()
                });
            }
            JOIN.. => {}
            epoch => {
                return Err(Rejection::new(Kafka::InvalidRequest, format!("{epoch} is not a member epoch")));
            }
        }
        self.check_share_coordinator(&grant).await?;
        let session_timeout = grant.duration(&group, SHARE_SESSION_TIMEOUT);
        let names = request.subscribed_topic_names;
        let subscription =
            self.subscribe(call, &group, &member, names, request.member_epoch == JOIN, session_timeout)?;
        let partitions = call.session.subscribed_partitions(&subscription);
        if partitions.as_slice().len() * self.share_members.count(&group) > GROUP_MEMBERS_MAX {
            self.share_members.remove(&group, &member);
            let message = format!(
                "the number of members multiplied by the number of partitions must be at most {GROUP_MEMBERS_MAX}"
            );
            return Err(Rejection::new(Kafka::GroupMaxSizeReached, message));
        }
        let interval = grant.duration(&group, SHARE_HEARTBEAT_INTERVAL);
        Ok(ShareGroupHeartbeatResponse {
            member_id,
            member_epoch: MEMBER_EPOCH,
            heartbeat_interval_ms: wire_index(interval.min(session_timeout / 2).as_millis()),
            assignment: Some(assignment(&partitions)),
            ..Default::default()
        })
    }

    /// Checks that this node coordinates a group.
    async fn check_share_coordinator(&self, grant: &Grant<'_, to::JoinGroup>) -> Result<(), Rejection> {
        match grant.coordinator_elsewhere().await {
            Ok(None) => Ok(()),
            Ok(Some(leader)) => {
                let message = format!("node {} coordinates group '{}'", leader.node, grant.name());
                Err(Rejection::new(Kafka::NotCoordinator, message))
            }
            Err(error) => Err(Rejection::of_group(error)),
        }
    }

    /// Renews a member's session. Returns its subscription. `names` is `None` if the subscription has not changed.
    fn subscribe(
        &self,
        call: &Call,
        group: &GroupName,
        member: &MemberId,
        names: Option<Vec<String>>,
        is_joining: bool,
        session_timeout: Duration,
    ) -> Result<Subscription, Rejection> {
        let Some(names) = names else {
            let known = self.share_members.renew(group, member, session_timeout);
            return known.filter(|_| !is_joining).ok_or_else(|| match is_joining {
                true => Rejection::new(Kafka::InvalidRequest, "a member that joins needs a subscription"),
                false => Rejection::new(INCOMPLETE, "the first heartbeat to a coordinator must be complete"),
            });
        };
        let invalid = |message: String| Rejection::new(Kafka::InvalidRequest, message);
        let names: Result<Vec<TopicName>, _> = names.iter().map(|name| TopicName::new(name)).collect();
        let names = names.map_err(|error| invalid(error.to_string()))?;
        let subscription = Subscription::matching(names).map_err(|error| invalid(error.to_string()))?;
        let added = ShareMember {
            client_id: call.caller.client_id.clone(),
            client_host: call.caller.host_text(),
            subscription: subscription.clone(),
        };
        match self.share_members.add(group, member, added, session_timeout) {
            true => Ok(subscription),
            false => {
                let message = "the node coordinates too many members of share groups";
                Err(Rejection::new(Kafka::GroupMaxSizeReached, message))
            }
        }
    }
}
