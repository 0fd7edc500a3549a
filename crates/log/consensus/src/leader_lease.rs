//! Decides whether a group's leader may still serve. A leader must stop serving before another replica can be
//! elected.
//!
//! A partition's leader may serve while a majority of the voters supports it (R14). A voter supports the leader
//! if it has acknowledged the leader and its node supports the leader's node (see `liveness.rs`). The leader of
//! the metadata group may serve for two seconds after a majority has acknowledged it.
//!
//! Invariant: the log's vote is at least of the term of the status, and of the last leader that was heard.

use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_types::{NodeId, RaftGroupId, mutant};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use crate::raft_group::{RaftGroup, RaftGroupStatus};

/// Duration of a partition leader's lease. The leader accepts proposals for this long after a majority has
/// acknowledged it, and a follower grants no vote for this long after hearing from the leader.
///
/// The lease must be shorter than a promise of support between nodes. If the promise made by a follower's node
/// outlasts the lease, less the time on the link, the leader treats a heartbeat as acknowledged without sending it (R14).
pub(crate) const LEASE: Duration = Duration::from_millis(450);
/// Duration of the metadata leader's lease. openraft's own timer drives that group.
const METADATA_LEASE: Duration = Duration::from_secs(2);

/// Returns the duration of the lease that a group's leader has.
pub(crate) fn lease(group: RaftGroupId) -> Duration {
    match group {
        RaftGroupId::Metadata => METADATA_LEASE,
        RaftGroupId::Partition(_) => LEASE,
    }
}

impl RaftGroup {
    /// Returns whether a majority supports this replica as leader. If so, no other leader can have been
    /// elected. `status` must be that of a leader.
    pub(crate) fn has_support(&self, status: &RaftGroupStatus) -> bool {
        let shared = &*self.shared;
        // Without voters, every condition would have a majority.
        assert!(
            status.is_leader && !status.voters.is_empty(),
            "group {} seeks support as {status:?}",
            self.id()
        );
        if status.has_majority(|voter| voter == shared.node) || mutant!(StaleLeader) {
            return true;
        }
        let Some(vote) = shared.log.vote() else { return false };
        assert!(status.term <= vote.term, "group {} leads term {} with {vote:?}", self.id(), status.term);
        if self.id() == RaftGroupId::Metadata {
            return !shared.acks.is_transferring(vote) && self.has_lease(lease(self.id()));
        }
        status.has_majority(|voter| {
            let run = || shared.liveness.support_from(voter, Duration::ZERO);
            voter == shared.node || run().is_some_and(|run| shared.acks.supports(voter, vote, run))
        })
    }

    /// Updates whether this replica leads with majority support. Returns whether the value has changed.
    pub(crate) fn note_support(&self, status: &RaftGroupStatus) -> bool {
        let is_supported = status.is_leader && self.has_support(status);
        self.shared.was_supported.swap(is_supported, Ordering::Relaxed) != is_supported
    }

    /// Returns whether a majority acknowledged this leader within the last `age`.
    pub(crate) fn has_lease(&self, age: Duration) -> bool {
        let Some(raft) = &self.shared.raft else { return false };
        let metrics = raft.data_metrics();
        let acked = metrics.borrow_watched().last_quorum_acked;
        acked.is_some_and(|acked| acked.elapsed() < age)
    }

    /// Returns the metadata group's leader if, as far as this node can tell, it can currently accept changes.
    ///
    /// [`RaftGroup::status`] reports a dead leader until a new one is elected. This function instead returns
    /// `None` once the leader has been silent for longer than its lease, or if this node leads without majority
    /// support.
    pub fn live_leader(&self) -> Option<NodeId> {
        assert_eq!(self.id(), RaftGroupId::Metadata, "the leader of a parked partition is silent, but alive");
        let status = self.status();
        let leader = status.leader?;
        let is_heard = || {
            let heard = self.shared.heard_leader.lock().filter(|heard| heard.term == status.term);
            heard.is_some_and(|heard| heard.at.elapsed() < lease(RaftGroupId::Metadata))
        };
        let is_live = if status.is_leader { self.has_support(&status) } else { is_heard() };
        is_live.then_some(leader)
    }

    /// Returns whether this follower has acknowledged its leader within the lease. The core's own check may be off for
    /// this term (`follower_fast_path.rs`). The result stays false for as long as the caller holds `inbound`.
    pub(crate) fn has_granted_lease(&self) -> bool {
        assert_ne!(self.id(), RaftGroupId::Metadata, "its lease is longer than {LEASE:?}");
        let heard = self.shared.heard_leader.lock().filter(|heard| heard.at.elapsed() < LEASE);
        let Some((heard, vote)) = heard.zip(self.log().vote()) else { return false };
        assert!(heard.term <= vote.term, "group {} follows term {} with {vote:?}", self.id(), heard.term);
        heard.term == vote.term
    }

    /// Returns whether the leader is alive and has neither restarted nor resigned since it last contacted this replica.
    pub(crate) fn has_live_leader(&self, status: &RaftGroupStatus) -> bool {
        if mutant!(PromiseIgnored) {
            return false;
        }
        let Some(leader) = status.leader.filter(|leader| *leader != self.shared.node) else { return false };
        let heard = self.shared.heard_leader.lock().filter(|heard| heard.term == status.term);
        let liveness = &self.shared.liveness;
        heard.is_some_and(|heard| {
            liveness.support_for(leader) == Some(heard.epoch) && !liveness.has_resigned(leader, heard.at)
        })
    }

    /// Returns whether this node has been without the support of a majority for at least `time`.
    pub fn lacks_majority_for(&self, time: Duration) -> bool {
        let (shared, status) = (&self.shared, self.shared.status.borrow().clone());
        !status.has_majority(|voter| voter == shared.node || shared.liveness.unsupported_for(voter) < time)
    }
}
