//! Transfers the leadership of a group to another voter.
//!
//! openraft's own transfer cannot be undone: if the successor is not elected, the old leader accepts no
//! proposals for the rest of its term. The transfer in this file keeps the old leader fully functional until
//! the last step.
//!
//! ```text
//! 1. The successor catches up while proposals continue.
//! 2. Proposals pause until the successor has the last entries.
//!      step 1 or 2 fails         ─▶ the old leader continues
//! 3. The old leader instructs the successor to start an election.
//!      rejected or not sent      ─▶ the old leader continues
//!      elected                   ─▶ the old leader becomes a follower
//!      not elected, or unknown   ─▶ the old leader steps down and campaigns in a later term
//! ```
//!
//! Invariant: proposals are paused during steps 2 and 3, and the membership does not change during step 3. A leader
//! that has stepped down is in a later term.
//!
//! From step 3 on, acknowledgements do not count as support for the old leader, because the other voters can vote for
//! the successor despite their nodes' promises (R14). If the request might still reach the successor later, the old
//! leader gives up its term. A late request therefore cannot create a second leader.

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{LogId, Vote};
use highwater_types::{NodeId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::ConsensusError;
use crate::membership::MemberInfo;
use crate::message::{Member, PeerReply, PeerRequest, TransferLeader, VoteReply, VoteRequest};
use crate::openraft_adapter::convert;
use crate::raft_group::RaftGroup;
use crate::run_to_end::run_to_end;
use crate::transport::TransportError;

/// Timeout for the successor to catch up while proposals continue.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(5);
/// A successor that reaches the current end of the log within this time is close enough to take over. Proposals
/// then pause for at most three times as long before the election starts.
const CLOSE: Duration = Duration::from_millis(25);
/// The limit for a slow successor increases to 1/`CLOSE_FRACTION` of the time already spent waiting for it.
const CLOSE_FRACTION: u32 = 20;
/// Maximum time that proposals pause while the successor is being elected.
const ELECTION_DEADLINE: Duration = Duration::from_millis(1000);
/// Poll interval while waiting for the successor to catch up.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl RaftGroup {
    /// Transfers leadership to `successor`, a voter of the group. On success, this node has stepped down, and
    /// the successor is the leader or about to be elected. Proposals pause briefly and then fail with
    /// [`ConsensusError::NotLeader`].
    ///
    /// Cancel-safe: if the call is dropped, one of the two nodes still ends up as the leader.
    ///
    /// # Errors
    /// Returns an error if this node does not lead, or if the successor cannot take over in time. In the latter
    /// case, this node normally remains the leader. It steps down only if the successor might still start an
    /// election, which briefly leaves the group without a leader.
    pub async fn transfer_leader(&self, successor: NodeId) -> Result<(), ConsensusError> {
        let status = self.shared.status.borrow().clone();
        let own = self.log().vote().filter(|vote| vote.committed && vote.node == self.shared.node);
        let (Some(vote), true) = (own, status.is_leader) else {
            return Err(ConsensusError::NotLeader { leader: status.leader });
        };
        let to = self.member(successor).filter(|_| status.all_voters().contains(&successor));
        let to = to.ok_or_else(|| ConsensusError::Failed {
            reason: format!("node {successor} is no voter of group {}", self.id()),
        })?;
        self.shared.driver.wake(self.id());
        let lag = self.until_close(successor, vote).await;
        let lag = lag.ok_or_else(|| cannot(successor, "it does not catch up"))?;
        let members = Arc::clone(&self.shared.membership_lock).try_lock_owned();
        let members = members
            .ok()
            .filter(|_| self.is_membership_committed())
            .ok_or_else(|| cannot(successor, "the members of the group are being changed"))?;
        let pause = Pause::begin(self)
            .ok_or_else(|| cannot(successor, "another transfer of the leadership is under way"))?;
        let last = self.until_caught_up(successor, vote, Instant::now() + 2 * lag).await;
        let last = last.ok_or_else(|| cannot(successor, "it does not catch up"))?;
        self.until_commit_known(successor, vote, last, Instant::now() + lag).await;
        if self.shared.liveness.support_from(successor, Duration::ZERO).is_none() {
            return Err(cannot(successor, "it cannot be reached"));
        }
        // From here on, the transfer must run to completion, even if the caller drops the future.
        let group = self.clone();
        run_to_end(async move {
            let _held = (pause, members);
            group.ask_to_take_over(to, vote, last).await
        })
        .await
    }

    /// If this node has just asked a successor to take over, waits until it knows the new leader, for at most a second.
    /// Returns at once if the group has no leader for another reason. Cancel-safe.
    pub async fn until_successor_known(&self) {
        let pending = self.shared.successor_due.lock().filter(|(_, due)| Instant::now() < *due);
        let Some((term, due)) = pending else { return };
        // In any case, the caller goes on with what is known by then.
        let _ = timeout_at(due, self.watch().wait_for(|status| status.term > term && status.leader.is_some()))
            .await;
    }

    /// Step 3: instructs the successor to start an election and waits until the successor is elected.
    async fn ask_to_take_over(
        &self,
        to: Member,
        vote: Vote,
        last: Option<LogId>,
    ) -> Result<(), ConsensusError> {
        let is_paused = *self.shared.is_transferring.borrow();
        assert!(
            is_paused && self.shared.membership_lock.try_lock().is_err(),
            "group {} hands over {vote:?} while its log or its members can change",
            self.id()
        );
        let own = self.shared.node;
        assert!(vote.node == own && to.node != own, "node {own} hands over {vote:?} to node {}", to.node);
        let deadline = Instant::now() + ELECTION_DEADLINE + self.extra_time();
        *self.shared.successor_due.lock() = Some((vote.term, Instant::now() + ELECTION_DEADLINE));
        self.shared.acks.begin_transfer(vote);
        let request = PeerRequest::TransferLeader(TransferLeader { vote, to: to.node, last });
        let answer = self.shared.transport.call(to, self.id(), request, deadline - Instant::now()).await;
        let why = match answer {
            Ok(PeerReply::TransferLeader(true)) => {
                let mut watched = self.watch();
                let over = watched.wait_for(|status| !status.is_leader || status.term != vote.term);
                if timeout_at(deadline, over).await.is_ok() {
                    return Ok(());
                }
                "it was not elected".to_owned()
            }
            Ok(PeerReply::TransferLeader(false)) => {
                self.shared.acks.cancel_transfer(vote);
                return Err(cannot(to.node, "it does not stand for election"));
            }
            Err(error @ (TransportError::Unreachable { .. } | TransportError::Refused { .. })) => {
                self.shared.acks.cancel_transfer(vote);
                return Err(cannot(to.node, &error.to_string()));
            }
            Ok(_) => "its answer does not match the request".to_owned(),
            Err(error) => error.to_string(),
        };
        self.step_down(to.node, vote).await;
        Err(cannot(to.node, &format!("{why}; this node steps down until a leader is elected again")))
    }

    /// Steps down by voting for `successor` in the term after `vote.term`. If the transfer request still
    /// reaches the successor, the successor campaigns in that same term, so there is at most one leader.
    async fn step_down(&self, successor: NodeId, vote: Vote) {
        while let Some(last) = self.last_entry().await {
            match self.vote_in_next_term(vote, successor, last).await {
                // The vote was denied, because an entry was appended after `last`.
                Some(reply) if reply.vote == vote => {}
                Some(VoteReply { vote: left_for, .. }) => {
                    assert!(left_for.term > vote.term, "group {} leaves {vote:?} for {left_for:?}", self.id());
                    return;
                }
                // The core has shut down.
                None => return,
            }
        }
    }

    /// Votes for `candidate` in the term after `vote.term`, which makes this node step down as leader. openraft
    /// offers no other way to leave a term. `last` must be the last entry in this node's log. Returns `None` if
    /// the core has shut down.
    pub(crate) async fn vote_in_next_term(
        &self,
        vote: Vote,
        candidate: NodeId,
        last: Option<LogId>,
    ) -> Option<VoteReply> {
        assert_ne!(
            candidate,
            self.shared.node,
            "group {} would campaign instead of leaving {vote:?}",
            self.id()
        );
        let next = Vote { term: Term(vote.term.0 + 1), node: candidate, committed: false };
        let request = VoteRequest { vote: next, last, is_leadership_transfer: true };
        match self.informed_core().await.ok()?.vote(convert::raft_vote_request(request, Some(vote))).await {
            Ok(reply) => {
                let (reply, saved) = (convert::vote_reply(&reply), self.log().vote());
                assert!(
                    !reply.is_granted || saved.is_some_and(|saved| saved.supersedes(&next)),
                    "group {} has stepped down with {next:?}, but saved {saved:?}",
                    self.id()
                );
                Some(reply)
            }
            Err(error) => {
                tracing::debug!(group = %self.id(), %error, "the leadership could not be ended");
                None
            }
        }
    }

    /// Returns the member on `node` in the newest membership, with the incarnation to specify in requests to
    /// it.
    pub(crate) fn member(&self, node: NodeId) -> Option<Member> {
        self.member_info(node).map(|info| Member { node, incarnation: info.incarnation() })
    }

    /// Returns the [`MemberInfo`] of `node` in the newest membership.
    pub(crate) fn member_info(&self, node: NodeId) -> Option<MemberInfo> {
        let metrics = self.raft()?.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_node(&node.0).copied()
    }

    /// Returns whether the newest membership is committed.
    fn is_membership_committed(&self) -> bool {
        let Some(raft) = self.raft() else { return false };
        let changed_at = *raft.server_metrics().borrow_watched().membership_config.log_id();
        changed_at <= raft.data_metrics().borrow_watched().cluster_committed
    }

    /// Waits until the log contains everything proposed before the call, then returns its last entry. Returns
    /// `None` if the core has shut down.
    async fn last_entry(&self) -> Option<Option<LogId>> {
        let last = self.raft()?.with_raft_state(|state| state.log_ids.last().cloned()).await.ok()?;
        Some(last.as_ref().map(convert::log_id))
    }

    /// Step 1: waits until `member` has everything except in-flight entries.
    ///
    /// Under load, the member is always a few entries behind, so its lag never reaches zero. This function
    /// instead measures how long the member takes to reach the current end of the log, and repeats the
    /// measurement until that time is short enough. Returns the time limit for the remaining entries, or `None`
    /// if the member does not catch up.
    async fn until_close(&self, member: NodeId, vote: Vote) -> Option<Duration> {
        let started = Instant::now();
        loop {
            let begun = Instant::now();
            let last = self.last_entry().await?;
            while !self.shared.acks.has_stored(member, vote, last) {
                if !self.poll_again(started + CATCH_UP_DEADLINE + self.extra_time()).await {
                    return None;
                }
            }
            let enough =
                CLOSE.max(started.elapsed() / CLOSE_FRACTION).max(self.shared.liveness.travel_time(member))
                    + self.extra_time();
            if begun.elapsed() <= enough {
                return Some(enough);
            }
        }
    }

    /// Step 2: waits until `member` has the whole log, and returns the last entry. Proposals must be paused.
    /// Returns `None` if the member does not catch up in time.
    async fn until_caught_up(&self, member: NodeId, vote: Vote, deadline: Instant) -> Option<Option<LogId>> {
        let is_paused = *self.shared.is_transferring.borrow();
        assert!(is_paused, "group {} takes proposals while node {member} gets its last entries", self.id());
        loop {
            let last = self.last_entry().await?;
            if self.shared.acks.has_stored(member, vote, last) {
                return Some(last);
            }
            if !self.poll_again(deadline).await {
                return None;
            }
        }
    }

    /// Waits until `member` has received the commit index `last`, so that consumers can immediately read to the
    /// end of the log on the new leader. The transfer does not depend on this, so the function gives up at the
    /// deadline.
    async fn until_commit_known(&self, member: NodeId, vote: Vote, last: Option<LogId>, deadline: Instant) {
        while let Some(raft) = self.raft()
            && !self.shared.acks.knows_commit(member, vote, last)
        {
            // Ignore the error, because it only means that the core has shut down, which `StatusPublisher`
            // reports.
            let _ = raft.trigger().heartbeat().await;
            if !self.poll_again(deadline).await {
                return;
            }
        }
    }

    /// Sleeps for one poll interval and returns `true`. Returns `false` immediately if the deadline has
    /// passed or this node no longer leads.
    async fn poll_again(&self, deadline: Instant) -> bool {
        let has_time = Instant::now() < deadline && self.shared.status.borrow().is_leader;
        if has_time {
            sleep(POLL_INTERVAL).await;
        }
        has_time
    }

    /// Waits until no leadership transfer is in progress. The wait is bounded, because every transfer has a
    /// deadline. Cancel-safe.
    pub(crate) async fn until_transfer_ends(&self) {
        let mut is_transferring = self.shared.is_transferring.subscribe();
        // Cannot fail: the sender lives as long as the group.
        let _ = is_transferring.wait_for(|is_transferring| !is_transferring).await;
    }
}

/// Guard that pauses proposals until it is dropped.
struct Pause(RaftGroup);

impl Pause {
    /// Pauses proposals. Returns `None` if they are already paused.
    fn begin(group: &RaftGroup) -> Option<Self> {
        let begins = group.shared.is_transferring.send_if_modified(|pauses| !std::mem::replace(pauses, true));
        begins.then(|| Self(group.clone()))
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        let was_paused = self.0.shared.is_transferring.send_replace(false);
        assert!(was_paused, "group {} took proposals before its transfer ended", self.0.id());
    }
}

fn cannot(successor: NodeId, why: &str) -> ConsensusError {
    ConsensusError::Failed { reason: format!("node {successor} cannot take over: {why}") }
}
