//! Consumer group membership: join, heartbeat, leave.

use std::time::Duration;

use highwater_consumer_groups::{
    Epoch, GroupName, GroupsError, GroupsState, HeartbeatRequest, JoinRequest, LeaveRequest, MemberAnswer,
    MemberId, Subscription,
};
use highwater_node_runtime::error::BrokerError;
use highwater_types::ErrorCode;
use tokio::time::{sleep, timeout};

use super::ConsumerGroups;
use super::coordinator::{no_coordinator, refused};

/// Maximum time that a join waits for a metadata refresh.
const METADATA_WAIT: Duration = Duration::from_secs(1);

/// A heartbeat with long polling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// Heartbeat from the member.
    pub heartbeat: HeartbeatRequest,
    /// Maximum time to wait for a change before responding. Capped at the heartbeat interval.
    pub wait_max: Duration,
}

impl ConsumerGroups {
    /// Adds a member to a group. On return, the membership is durable on a majority. Joining again returns the
    /// current state. [`ConsumerGroups::ensure_shards`] must be called first.
    ///
    /// If the future is dropped, the member may or may not have joined, and can safely join again.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if another node coordinates the group. Any other error says
    /// why the group rejects the member.
    pub async fn join(&self, request: JoinRequest) -> Result<MemberAnswer, BrokerError> {
        let shard = self.shard(&request.group).await?.ok_or_else(|| no_coordinator(&request.group))?;
        self.refresh_until_topics_known(&request.subscription).await;
        shard.join(request).await.map_err(|error| self.explain(error))
    }

    /// Keeps a member alive and notifies it of changes. Returns immediately if something has changed, or if the
    /// heartbeat reports owned partitions or a subscription. Otherwise, waits for a change or until `wait_max`
    /// has elapsed.
    ///
    /// After a wait, the response still contains the state from before the wait. The member learns of a change
    /// from its next heartbeat. A cancelled call can safely be repeated.
    ///
    /// # Errors
    /// Returns the same errors as [`ConsumerGroups::join`].
    pub async fn heartbeat(&self, request: Heartbeat) -> Result<MemberAnswer, BrokerError> {
        let Heartbeat { heartbeat, wait_max } = request;
        let (group, member) = (heartbeat.group.clone(), heartbeat.member.clone());
        let Some(shard) = self.shard(&group).await? else {
            return Err(refused(&GroupsError::UnknownMember { group, member }));
        };
        if let Some(subscription) = &heartbeat.subscription {
            self.refresh_until_topics_known(subscription).await;
        }
        let woken = shard.wait_for(group, member);
        let (epoch, seen, reports_state) =
            (heartbeat.epoch, heartbeat.seen, heartbeat.owned.is_some() || heartbeat.subscription.is_some());
        let answer = shard.heartbeat(heartbeat).await.map_err(|error| self.explain(error))?;
        let has_news = answer.epoch != epoch || answer.revision != seen || answer.assignment.is_some();
        let wait = wait_max.min(answer.heartbeat_interval);
        if !has_news && !reports_state && !wait.is_zero() {
            tokio::select! {
                () = woken.woken() => {}
                () = sleep(wait) => {}
                () = self.stopping.cancelled() => {}
            }
        }
        Ok(answer)
    }

    /// Checks that a member belongs to the group and that `epoch` is still valid for it. Does not check classic
    /// group members.
    ///
    /// # Errors
    /// Returns `UNKNOWN_MEMBER` or `STALE_MEMBER` if the check fails. Other errors are the same as for
    /// [`ConsumerGroups::join`].
    pub async fn check_member(
        &self,
        group: GroupName,
        member: MemberId,
        epoch: Epoch,
    ) -> Result<(), BrokerError> {
        let Some(shard) = self.shard(&group).await? else {
            return Err(refused(&GroupsError::UnknownMember { group, member }));
        };
        let check = move |state: &GroupsState| match state.group(&group) {
            Some(found) if found.is_classic() => Ok(None),
            found => match found.and_then(|found| found.member(&member)) {
                Some(found) => Ok(Some((found.current.stated_epoch, found.current.epoch))),
                None => Err(GroupsError::UnknownMember { group, member }),
            },
        };
        match shard.read(check).await.map_err(|error| self.explain(error))? {
            Some((oldest, newest)) if !(oldest..=newest).contains(&epoch) => {
                let message = format!("the member is in epoch {newest}, not {epoch}");
                Err(BrokerError::new(ErrorCode::StaleMember, message))
            }
            _ => Ok(()),
        }
    }

    /// Removes a member from its group. An unknown member is not an error, because it has already left.
    ///
    /// # Errors
    /// Returns the same errors as [`ConsumerGroups::join`].
    pub async fn leave(&self, request: LeaveRequest) -> Result<(), BrokerError> {
        let Some(shard) = self.shard(&request.group).await? else { return Ok(()) };
        match shard.leave(request).await.map_err(|error| self.explain(error)) {
            Err(error) if matches!(error.code, ErrorCode::UnknownMember | ErrorCode::UnknownGroup) => Ok(()),
            outcome => outcome,
        }
    }

    /// Refreshes the local metadata if a subscribed topic is missing from it. Without the refresh, the group
    /// would mistake an existing topic for a new one and read it from the beginning. If the refresh takes
    /// longer than [`METADATA_WAIT`], continues with the stale metadata.
    pub(super) async fn refresh_until_topics_known(&self, subscription: &Subscription) {
        let image = self.cluster.image();
        if subscription.names().any(|name| image.topic_by_name(name.as_str()).is_none()) {
            let _ = timeout(METADATA_WAIT, self.cluster.refresh()).await;
        }
    }
}
