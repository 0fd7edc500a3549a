//! Lets a replica rejoin its group as a new member when it may no longer act as the old one.
//!
//! A leader learns of such a replica in one of three ways:
//! - The replica requests to rejoin.
//! - The leader queries the identity of a joining replica.
//! - The leader sends a request to a different incarnation, and the replica responds with its identity. This
//!   also works if the replica does not know any peers.
//!
//! The leader's [`reconcile`](crate::RaftGroup::reconcile) then removes the old member and adds the new one as
//! a learner, which catches up and becomes a voter. Rejoining does not change the entries in any log. Only
//! `reset_group` discards entries.
//!
//! Every replica added to an existing group is a new member, even if its node hosted an earlier replica of the
//! group. The earlier replica's promises were lost with its data. The log that a leader copies to the new
//! replica may still contain memberships that list the earlier one. The new replica must not act on these
//! memberships.
//!
//! The driver repeats a replica's request every [`REJOIN_INTERVAL`] until a leader's membership lists its incarnation.
//! A request that is not repeated expires after [`REQUEST_LASTS`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::RaftLogOptions;
use highwater_types::{Gather as _, Incarnation, NodeId, RaftGroupId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::driver::Driver;
use crate::error::ConsensusError;
use crate::group_changes::GroupChanges;
use crate::liveness::SUPPORT;
use crate::membership::MemberInfo;
use crate::message::{Member, PeerReply, PeerRequest, Rejoin};
use crate::raft_group::RaftGroup;
use crate::raft_host::RaftHost;

/// Interval between a replica's rejoin requests.
pub(crate) const REJOIN_INTERVAL: Duration = Duration::from_millis(500);
/// How long a rejoin request remains valid.
const REQUEST_LASTS: Duration = Duration::from_secs(2);
const _: () = assert!(REJOIN_INTERVAL.as_millis() < REQUEST_LASTS.as_millis(), "a request is repeated in time");
/// Placeholder that matches any incarnation of the receiver.
pub(crate) const ANY_INCARNATION: Incarnation = Incarnation(0);

/// Rejoin requests received from other replicas of the group.
pub(crate) struct RejoinRequests {
    group: RaftGroupId,
    heard: Mutex<BTreeMap<NodeId, (Rejoin, Instant)>>,
    driver: Arc<Driver>,
    /// Notified when the leader should check the group's members again.
    changes: watch::Sender<GroupChanges>,
}

impl RejoinRequests {
    /// Creates an empty set of requests. Each new request wakes the group through `driver` and notifies
    /// `changes`.
    pub(crate) fn new(group: RaftGroupId, driver: Arc<Driver>, changes: watch::Sender<GroupChanges>) -> Self {
        Self { group, heard: Mutex::default(), driver, changes }
    }

    /// Stores a request. Wakes the group only if the request is new or its predecessor has expired.
    pub(crate) fn add(&self, from: NodeId, rejoin: Rejoin) {
        let known = self.heard.lock().insert(from, (rejoin, Instant::now()));
        if known.is_none_or(|(known, at)| known != rejoin || at.elapsed() > REQUEST_LASTS) {
            self.driver.wake(self.group);
            self.changes.send_modify(|changes| changes.note(self.group));
        }
    }

    /// Stores the identity of a replica that has rejected a request for a different incarnation. This counts as
    /// a rejoin request.
    pub(crate) fn add_identity(&self, from: NodeId, identity: MemberInfo) {
        if let MemberInfo { node_incarnation, replica_incarnation: Some(replica_incarnation) } = identity {
            self.add(from, Rejoin { node_incarnation, replica_incarnation });
        }
    }

    /// Removes a node's rejoin request. Call this when the node's replica no longer needs to be added.
    pub(crate) fn forget(&self, node: NodeId) {
        self.heard.lock().remove(&node);
    }

    /// Returns the rejoin requests that have not expired.
    pub(crate) fn current(&self) -> Vec<(NodeId, Rejoin)> {
        let heard = self.heard.lock();
        let lately = heard.iter().filter(|(_, (_, at))| at.elapsed() <= REQUEST_LASTS);
        lately.map(|(node, (rejoin, _))| (*node, *rejoin)).collect()
    }

    /// Returns the [`MemberInfo`] that `member` should have. `actual` is the member's current [`MemberInfo`].
    pub(crate) fn wanted(&self, member: Member, actual: &MemberInfo) -> MemberInfo {
        let asked = self.heard.lock().get(&member.node).copied();
        let asked = asked.filter(|(rejoin, at)| {
            rejoin.node_incarnation == member.incarnation && at.elapsed() <= REQUEST_LASTS
        });
        let known = actual.replica_incarnation.filter(|_| actual.node_incarnation == member.incarnation);
        MemberInfo {
            node_incarnation: member.incarnation,
            replica_incarnation: asked.map(|(rejoin, _)| rejoin.replica_incarnation).max(known),
        }
    }
}

impl RaftGroup {
    /// Returns whether another replica has requested to rejoin. If so, the leader should check the group's
    /// members again.
    pub fn has_rejoin_requests(&self) -> bool {
        !self.rejoining().is_empty()
    }

    /// Returns the nodes whose replicas have requested to rejoin under an incarnation not yet in the
    /// membership.
    pub(crate) fn rejoining(&self) -> BTreeSet<NodeId> {
        let asked = self.shared.rejoin_requests.current().into_iter();
        let is_new = |(node, rejoin): &(NodeId, Rejoin)| {
            self.member_info(*node).is_none_or(|info| {
                info.node_incarnation == rejoin.node_incarnation
                    && info.replica_incarnation < Some(rejoin.replica_incarnation)
            })
        };
        asked.filter(is_new).map(|(node, _)| node).gather()
    }

    /// Returns whether this replica might have lost acknowledged entries and has no vote floor yet. Until the
    /// vote floor is set, the replica neither votes nor counts as a member (R20).
    pub fn is_in_doubt(&self) -> bool {
        self.shared.identity.is_barred()
    }

    /// Queries the identities of joining replicas. Skips replicas that do not respond, are not running yet,
    /// or are on a node with an unexpected incarnation.
    pub(crate) async fn identify(&self, joining: Vec<Member>) -> BTreeMap<NodeId, MemberInfo> {
        let asked = joining.into_iter().map(|member| async move {
            let to = Member { incarnation: ANY_INCARNATION, ..member };
            let call = self.query(to, PeerRequest::Identify);
            match call.await {
                Ok(PeerReply::Identity(info)) if info.node_incarnation == member.incarnation => {
                    Some((member.node, info))
                }
                answer => {
                    tracing::debug!(group = %self.id(), node = %member.node, ?answer, "a replica that is to join did not tell its incarnation");
                    None
                }
            }
        });
        futures_util::future::join_all(asked).await.into_iter().flatten().gather()
    }

    /// Returns whether a node that used to respond has gone silent. A request to such a node would only time
    /// out.
    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.shared.liveness.last_heard(node).is_some_and(|ago| ago > SUPPORT)
    }

    /// Returns whether this replica must rejoin as a new member.
    pub(crate) fn must_rejoin(&self) -> bool {
        self.shared.identity.must_rejoin() || self.is_unlisted()
    }

    /// Returns whether this replica has an incarnation that the newest membership in its log does not list.
    fn is_unlisted(&self) -> bool {
        self.log().incarnation().is_some() && !self.is_listed()
    }

    /// Returns whether the newest membership in this replica's log lists the replica's current incarnation.
    /// While the replica is catching up, that membership may be stale and list an earlier replica on this node
    /// instead.
    pub(crate) fn is_listed(&self) -> bool {
        let here = self.shared.identity.incarnation();
        self.member(self.shared.node).is_some_and(|own| own.incarnation == here)
    }

    /// Returns whether this replica may start an election (R16). Its log must not be missing any surviving
    /// entry that the replica acknowledged, and the newest membership in the log must list the replica's
    /// current incarnation.
    pub(crate) fn may_stand(&self) -> bool {
        self.is_listed() && self.shared.identity.may_vote_for(self.log().bounds().1)
    }

    /// Returns whether a leader has added this replica. Can be `true` before the replica's own log contains the
    /// membership that lists it.
    pub(crate) fn is_added(&self) -> bool {
        self.shared.identity.has_leader_contact()
    }

    /// Sends a rejoin request to all voters, or to all `peers` if `ask_all` is set or no voter is known. Does
    /// not wait for the responses.
    pub(crate) fn ask_to_rejoin(&self, peers: BTreeSet<NodeId>, ask_all: bool) {
        let identity = &self.shared.identity;
        let rejoin = Rejoin {
            node_incarnation: identity.node_incarnation(),
            replica_incarnation: identity.offered_incarnation(),
        };
        let voters = self.shared.status.borrow().all_voters();
        let asked = if voters.is_empty() || ask_all { peers } else { voters };
        for node in asked.into_iter().filter(|node| *node != self.shared.node) {
            let group = self.clone();
            tokio::spawn(async move {
                let to = Member { node, incarnation: ANY_INCARNATION };
                let request = PeerRequest::Rejoin(rejoin);
                let answer = group.query(to, request).await;
                if let Err(error) = answer {
                    tracing::debug!(group = %group.id(), %node, %error, "the request to rejoin the group failed");
                }
            });
        }
    }
}

impl RaftHost {
    /// Discards the data of this node's replica and gives the replica a new incarnation. Use this for a
    /// replica with corrupt data.
    ///
    /// The group is stopped, and its empty log is durable on return. When the group is started with
    /// [`InitialState::Existing`](crate::InitialState::Existing), the replica requests to be added as a new
    /// member. Its old files are deleted, so back them up first if you still need them.
    ///
    /// # Errors
    /// Returns an error if the group has no log on this node or the store fails. Safe to retry.
    pub async fn reset_group(&self, id: RaftGroupId, options: RaftLogOptions) -> Result<(), ConsensusError> {
        self.stop_group(id).await;
        let own = self.store().group(id).and_then(|log| log.incarnation());
        let incarnation = self.incarnations().next(own);
        assert!(Some(incarnation) > own, "group {id} would go back from incarnation {own:?} to {incarnation}");
        self.store().reset_group(id, options, incarnation).await?;
        Ok(())
    }
}
