//! Members that use Kafka's classic group protocol: join, sync, heartbeat, leave.
//!
//! A join waits for the other members, and a sync waits for the group leader's assignments. The coordinator
//! never blocks: it replies that the request is pending, and sends a wakeup once the result is ready. This
//! module holds the client's request and sends it to the coordinator again after the wakeup. It also resends
//! the request at regular intervals, to keep the member's session alive. When the client disconnects, the
//! resending stops and the session expires.

use std::time::Duration;

use highwater_consumer_groups::classic::{
    CONSUMER_PROTOCOL_TYPE, ClassicHeartbeat, ClassicJoin, ClassicJoinAnswer, ClassicLeave, ClassicSync,
    JoinedGeneration, SyncAnswer, SyncedGeneration, subscribed_topics,
};
use highwater_consumer_groups::{GroupsError, Subscription};
use highwater_group_coordinator::HeartbeatWakeup;
use highwater_node_runtime::error::BrokerError;
use tokio::time::sleep;

use super::ConsumerGroups;
use super::coordinator::{no_coordinator, refused};

/// A pending request is repeated this many times per session timeout, to keep the member's session alive. After
/// a wakeup, it is also repeated immediately.
const REPEATS_PER_SESSION: u32 = 3;

impl ConsumerGroups {
    /// Adds a member to a classic group, and waits until all other members have rejoined. On return, the
    /// generation is durable on a majority. [`ConsumerGroups::ensure_shards`] must be called first.
    ///
    /// Returns `None` if the coordinator has only reserved the member id in `request`. The client must then
    /// join again with this id.
    ///
    /// If the future is dropped, the member may or may not have joined, and can safely join again.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if another node coordinates the group. Any other error says
    /// why the group rejects the member.
    pub async fn join_classic(
        &self,
        mut request: ClassicJoin,
    ) -> Result<Option<JoinedGeneration>, BrokerError> {
        let shard = self.shard(&request.group).await?.ok_or_else(|| no_coordinator(&request.group))?;
        self.refresh_until_classic_topics_known(&request).await;
        let woken = shard.wait_for(request.group.clone(), request.member.clone());
        loop {
            match shard.join_classic(request.clone()).await.map_err(|error| self.explain(error))? {
                ClassicJoinAnswer::IdIssued => return Ok(None),
                ClassicJoinAnswer::Joined(joined) => return Ok(Some(joined)),
                ClassicJoinAnswer::Pending(since) => request.pending_since = Some(since),
            }
            self.wait_to_repeat(&woken, request.session_timeout).await?;
        }
    }

    /// Waits for the member's assignment in a classic group and returns it. If the member is the group leader,
    /// first stores the assignments that its request contains. A cancelled call can safely be repeated.
    ///
    /// # Errors
    /// Returns `REBALANCE_IN_PROGRESS` or `ILLEGAL_GENERATION` if the member has to rejoin. Other errors are
    /// the same as for [`ConsumerGroups::join_classic`].
    pub async fn sync_classic(&self, request: ClassicSync) -> Result<SyncedGeneration, BrokerError> {
        let Some(shard) = self.shard(&request.group).await? else {
            let (group, member) = (request.group, request.member);
            return Err(refused(&GroupsError::UnknownMember { group, member }));
        };
        let woken = shard.wait_for(request.group.clone(), request.member.clone());
        loop {
            match shard.sync_classic(request.clone()).await.map_err(|error| self.explain(error))? {
                SyncAnswer::Synced(synced) => return Ok(synced),
                SyncAnswer::Pending => {
                    self.wait_to_repeat(&woken, self.config.classic_session_timeout_min).await?;
                }
            }
        }
    }

    /// Keeps a member of a classic group alive.
    ///
    /// # Errors
    /// Returns the same errors as [`ConsumerGroups::sync_classic`].
    pub async fn heartbeat_classic(&self, request: ClassicHeartbeat) -> Result<(), BrokerError> {
        let Some(shard) = self.shard(&request.group).await? else {
            let (group, member) = (request.group, request.member);
            return Err(refused(&GroupsError::UnknownMember { group, member }));
        };
        shard.heartbeat_classic(request).await.map_err(|error| self.explain(error))
    }

    /// Removes members from a classic group. Returns one result per member, in order. On return, the removals
    /// are durable on a majority.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if another node coordinates the group, and `UNKNOWN_GROUP` if
    /// the cluster has no groups.
    pub async fn leave_classic(
        &self,
        request: ClassicLeave,
    ) -> Result<Vec<Result<(), BrokerError>>, BrokerError> {
        let Some(shard) = self.shard(&request.group).await? else {
            return Err(refused(&GroupsError::UnknownGroup { group: request.group }));
        };
        let results = shard.leave_classic(request).await.map_err(|error| self.explain(error))?;
        Ok(results.into_iter().map(|result| result.map_err(|refusal| refused(&refusal))).collect())
    }

    /// Waits until the member is woken, or until its request must be retried to keep the session alive.
    async fn wait_to_repeat(&self, woken: &HeartbeatWakeup, session: Duration) -> Result<(), BrokerError> {
        tokio::select! {
            () = woken.woken() => Ok(()),
            () = sleep(session / REPEATS_PER_SESSION) => Ok(()),
            () = self.stopping.cancelled() => Err(BrokerError::stopping()),
        }
    }

    /// Refreshes the local metadata if it does not contain a topic that the member subscribes to.
    async fn refresh_until_classic_topics_known(&self, request: &ClassicJoin) {
        let first = request.protocols.first().filter(|_| request.protocol_type == CONSUMER_PROTOCOL_TYPE);
        let topics = first.and_then(|protocol| subscribed_topics(&protocol.metadata)).unwrap_or_default();
        if let Ok(subscription) = Subscription::new(topics) {
            self.refresh_until_topics_known(&subscription).await;
        }
    }
}
