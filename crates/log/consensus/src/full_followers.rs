//! Keeps a group going while the disks of its followers are full (R29).
//!
//! - A leader accepts no batch that no majority has room for, because each later entry would wait behind it.
//! - A follower takes the batches that are already on their way from its reserve; see `follower_reservations.rs`.
//! - A follower that still refuses entries asks its leader what is deleted, and deletes that ahead of its log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_storage::{FreeSpace, LogStarts};
use highwater_types::{NodeId, Offset, mutant};

use crate::error::ConsensusError;
use crate::message::{PeerReply, PeerRequest};
use crate::raft_group::RaftGroup;
use crate::raft_host::RaftHost;

/// The leader may have to wait for entries that are being applied. The caller repeats the question.
const ANSWER_DEADLINE: Duration = Duration::from_secs(1);

impl RaftHost {
    /// Replaces the list of the nodes whose disks are full.
    pub fn set_full_disks(&self, nodes: BTreeSet<NodeId>) {
        *self.liveness().full_disks.write() = nodes;
    }
}

impl RaftGroup {
    /// Lets this replica take batches although its disk is full. For a log to which records move, so that more can be deleted.
    pub fn let_batches_use_reserve(&self) {
        self.shared.reservations.may_use_reserve.store(true, Ordering::Relaxed);
    }

    /// Returns the space that a new batch may take.
    pub fn usable_space(&self) -> FreeSpace {
        self.shared.reservations.usable_space()
    }

    /// Returns the other voters with a full disk, if the rest of those that answer are no majority.
    pub fn blocking_full_disks(&self) -> Option<Vec<NodeId>> {
        let (own, liveness) = (self.node(), &self.shared.liveness);
        let is_refused = self.usable_space() == FreeSpace::AboveReserve;
        let mut full = Some(liveness.full_disks.read()).filter(|full| is_refused && !full.is_empty())?.clone();
        let status = self.shared.status.borrow().clone();
        full.retain(|node| *node != own && status.is_voter(*node));
        let can_store = |voter: NodeId| {
            voter == own || (!full.contains(&voter) && liveness.support_from(voter, Duration::ZERO).is_some())
        };
        (!full.is_empty() && !status.has_majority(can_store)).then(|| full.into_iter().collect())
    }

    /// Returns whether [`RaftGroup::follow_log_starts`] has anything to do.
    pub fn needs_log_starts(&self) -> bool {
        let is_follower = !self.is_quarantined() && !self.shared.status.borrow().is_leader;
        is_follower
            && (self.lacks_room() || self.log().unconfirmed_start().is_some())
            && !mutant!(DeletionWaitsForRoom)
    }

    /// Asks the leader where the log starts. If this replica lacks room for its next entries, raises its own start to
    /// there, and returns it. Call this only if all nodes know the question. Cancel-safe.
    pub async fn follow_log_starts(&self) -> Option<Offset> {
        let leader = self.log().vote().filter(|vote| vote.committed && vote.node != self.node())?;
        let request = PeerRequest::GetLogStarts(self.log().unconfirmed_start().unwrap_or(Offset::ZERO));
        let Ok(PeerReply::LogStarts(starts)) =
            self.ask_any_incarnation(leader.node, request, ANSWER_DEADLINE).await
        else {
            return None;
        };
        let _no_snapshot = self.shared.inbound.lock().await;
        self.log().follow_starts(leader, starts, self.lacks_room())
    }

    pub(crate) async fn tell_log_starts(&self, unconfirmed: Offset) -> Result<LogStarts, ConsensusError> {
        let status = self.status();
        if !status.is_leader {
            return Err(ConsensusError::NotLeader { leader: status.leader });
        }
        self.log().announce_start(unconfirmed);
        let log = Arc::clone(self.log());
        let starts = self.log().reading(move || log.log_starts()).await;
        let end = self.log().watermarks().high_watermark();
        assert!(
            starts.committed.max(starts.announced) <= end,
            "group {} tells {starts:?}, beyond {end}",
            self.id()
        );
        Ok(starts)
    }

    /// A copy of compacted records needs room beside the old ones, and no entry arrives until it is complete.
    fn lacks_room(&self) -> bool {
        let is_copying = || self.shared.history_copy.try_lock().map_or(true, |copy| copy.is_some());
        let is_full = || self.shared.liveness.full_disks.read().contains(&self.node());
        self.shared.reservations.has_refused() || (is_full() && is_copying())
    }
}
