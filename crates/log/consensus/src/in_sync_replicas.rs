//! Decides which members of a group are in sync, as seen by its leader. The result is shown to operators and
//! determines which nodes can safely be stopped or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use highwater_storage::LogId;
use highwater_types::{Gather as _, NodeId};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;

use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::Types;
use crate::raft_group::RaftGroup;
use crate::raft_host::RaftHost;
use crate::replica_lag::LAG_TIME_MAX;

/// Status of a group member, as seen by the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberStatus {
    /// Whether the member votes. False for learners, and for replicas that lost their data and are waiting to
    /// be added again.
    pub is_voter: bool,
    /// Whether the member is one of the [`RaftGroup::pending_voters`].
    pub is_pending: bool,
    /// Whether the member's node is alive and can exchange messages with the leader's node.
    pub is_reachable: bool,
    /// Whether the member has acknowledged this leader's requests since the member's node last became
    /// reachable. Can be false even if the node is reachable, for example because the replica is not running or
    /// the disk is full.
    pub is_following: bool,
    /// Number of entries in the leader's log that the member is not known to have.
    pub lag_entries: u64,
    /// Whether the member stores new entries within seconds.
    pub keeps_up: bool,
}

impl MemberStatus {
    /// Returns whether the member is in sync: its vote counts, and it is reachable, follows this leader, and keeps up with it.
    pub fn is_in_sync(&self) -> bool {
        self.is_voter && !self.is_pending && self.is_reachable && self.is_following && self.keeps_up
    }
}

impl RaftGroup {
    /// Returns the status of each member, or `None` if this node is not serving the group. Call this every few
    /// seconds, because a member's lag counts only from the first call that sees it.
    pub fn member_statuses(&self) -> Option<BTreeMap<NodeId, MemberStatus>> {
        let status = self.status();
        let raft = self.raft().filter(|_| status.is_serving)?;
        let (lag, never_heard) = (self.lag(raft), self.never_heard(raft));
        let (purged, last) = self.log().bounds();
        let end = |id: Option<LogId>| id.map_or(0, |id| id.index.0 + 1);
        let held = end(last).saturating_sub(end(purged));
        let membership = {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().nodes().map(|(node, _)| *node).collect::<Vec<_>>()
        };
        let (rejoining, keeping_up) = (self.rejoining(), self.keeping_up(raft));
        let voters: BTreeSet<NodeId> = status.all_voters().difference(&rejoining).copied().gather();
        let pending = self.pending_voters();
        let statuses = membership.into_iter().map(|id| {
            let node = NodeId(id);
            let is_own = node == self.shared.node;
            let is_reachable = is_own || self.shared.liveness.support_from(node, Duration::ZERO).is_some();
            let is_following = is_own || !never_heard.contains(&id) && self.is_followed_by(node);
            let lag_entries = lag.get(&id).copied().unwrap_or(u64::MAX).min(held);
            let (is_voter, keeps_up) = (voters.contains(&node), is_own || keeping_up.contains(&id));
            let is_pending = pending.contains(&node);
            (node, MemberStatus { is_voter, is_pending, is_reachable, is_following, lag_entries, keeps_up })
        });
        Some(statuses.gather())
    }

    /// Returns the new voters of a membership change whose last step is not known to be committed. Until then, an election
    /// can need a majority of the old voters, so a new one cannot stand in for any of them.
    pub fn pending_voters(&self) -> BTreeSet<NodeId> {
        let Some(raft) = self.raft() else { return BTreeSet::new() };
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let old = metrics.committed_membership_config.membership().get_joint_config().first();
        let voters = metrics.membership_config.membership().voter_ids();
        voters.filter(|voter| old.is_some_and(|old| !old.contains(voter))).map(NodeId).gather()
    }

    /// Returns whether this replica has had all that a leader had committed, at some time since it started. What the leader
    /// says of the replica can be seconds old, and so be about an earlier process or disk.
    pub fn has_caught_up(&self) -> bool {
        self.shared.has_caught_up.load(Relaxed)
    }

    /// Takes the commit index of a request that this replica has just handled.
    pub(crate) fn note_leaders_commit(&self, committed: Option<LogId>) {
        let has_entry =
            |id: LogId| self.log().bounds().1.is_some_and(|last| last >= id && last.index >= id.index);
        if !self.has_caught_up() && committed.is_some_and(has_entry) {
            self.shared.has_caught_up.store(true, Relaxed);
        }
    }

    /// Samples the lag of the other members, and returns those that keep up.
    pub(crate) fn keeping_up(&self, raft: &Raft<Types, StateMachine>) -> BTreeSet<u64> {
        let (shared, term) = (&self.shared, self.shared.status.borrow().term);
        let extra_time = self.extra_time();
        let metrics = raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let end = metrics.last_log.as_ref().map_or(0, |last| last.index + 1);
        let others = metrics.replication.iter().flatten().filter(|(id, _)| **id != shared.node.0);
        let keeping_up = others.filter(|(id, matching)| {
            let (member, stored) = (NodeId(**id), matching.as_ref().map_or(0, |last| last.index + 1));
            let contact = (term, shared.liveness.support_from(member, Duration::ZERO));
            shared.lag.sample(member, contact, stored, end, extra_time)
        });
        keeping_up.map(|(id, _)| *id).gather()
    }

    /// Returns whether a member acknowledges this leader's requests.
    pub(crate) fn is_followed_by(&self, member: NodeId) -> bool {
        let acks = &self.shared.acks;
        let (Some(vote), Some(run)) =
            (self.log().vote(), self.shared.liveness.support_from(member, Duration::ZERO))
        else {
            return false;
        };
        acks.supports(member, vote, run) && acks.failing_for(member) < LAG_TIME_MAX
    }
}

impl RaftHost {
    /// Returns how long ago `node` last responded to a ping. Returns `None` if it has not responded since this
    /// node started.
    pub fn last_heard(&self, node: NodeId) -> Option<Duration> {
        self.liveness().last_heard(node)
    }
}
