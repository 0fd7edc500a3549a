//! Recovers a group after a power loss if the voters with intact logs are no longer a majority (R20).
//!
//! This happens with `durability=memory`, and when all disks come back from snapshots.
//! A voter that might have lost acknowledged entries is **in
//! doubt** and must not vote, so no leader can be elected.
//!
//! The recovery starts only once every voter responds, because a missing voter might have the most up-to-date
//! log. The most up-to-date log is the one with the highest last term or, among logs with the same last term,
//! the longest one. It contains every acknowledged entry that still exists. The voter with this log sends its
//! last log id to the voters in doubt as their **vote floor**. They can then vote for any candidate whose log
//! is at least as up to date, so the group can elect a leader.
//!
//! The recovery itself neither elects a leader nor truncates a log.
//!
//! Proof that the most up-to-date log is sufficient: suppose that some voter still has an acknowledged entry.
//! If the most up-to-date log ends in that entry's term, it ends at or after the entry. If it ends in a later
//! term, the leader of that term had every committed entry. Either way, the log contains the entry.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_storage::LogId;
use highwater_types::NodeId;

use crate::message::{LogStatus, PeerReply, PeerRequest};
use crate::raft_group::{RaftGroup, RaftGroupStatus};

/// Interval between recovery attempts.
pub(crate) const RECOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a leader before the first recovery attempt.
pub(crate) const RECOVERY_DELAY: Duration = Duration::from_secs(1);

impl RaftGroup {
    /// Returns whether any voter may have lost acknowledged entries, as far as this replica can tell.
    pub(crate) fn may_need_recovery(&self, status: &RaftGroupStatus) -> bool {
        let voters = status.all_voters();
        let asks = || self.shared.rejoin_requests.current().into_iter().any(|(node, _)| voters.contains(&node));
        // While a replica is catching up, its membership may be stale and list the wrong voters.
        let is_voter = voters.contains(&self.shared.node) && self.is_listed();
        is_voter && voters.len() > 1 && (self.is_in_doubt() || asks())
    }

    /// Returns the status of this replica's log.
    pub(crate) fn log_status(&self) -> LogStatus {
        let status = self.status();
        let has_leader = match status.is_leader {
            true => status.is_serving,
            false => self.has_live_leader(&status),
        };
        LogStatus {
            last: self.log().bounds().1,
            may_lack_acked_entries: self.log().may_lack_acked_entries(),
            has_leader,
        }
    }

    /// Queries the log status of every voter, and sets the vote floor of those that may have lost entries. Does
    /// nothing if:
    /// - the group has a leader
    /// - a voter does not respond
    /// - the voters with intact logs are a majority
    /// - another voter's log is more up to date than this replica's
    pub(crate) async fn recover_from_power_loss(&self) {
        let status = self.shared.status.borrow().clone();
        let asked = status.all_voters().into_iter().map(|voter| async move { (voter, self.ask(voter).await) });
        let answers: BTreeMap<NodeId, Option<LogStatus>> =
            futures_util::future::join_all(asked).await.into_iter().collect();
        let has_leader = answers.values().flatten().any(|answer| answer.has_leader);
        let is_whole = |voter: NodeId| {
            answers.get(&voter).is_some_and(|it| it.is_some_and(|it| !it.may_lack_acked_entries))
        };
        if has_leader || status.has_majority(is_whole) {
            return;
        }
        let away: Vec<NodeId> =
            answers.iter().filter(|(_, answer)| answer.is_none()).map(|(voter, _)| *voter).collect();
        if !away.is_empty() && self.shared.identity.is_warning_due() {
            tracing::warn!(
                group = %self.id(), ?away,
                "so many replicas came back from snapshots, or lost power with durability=memory, that the others are no majority; the partition waits for the nodes that are away, because one of them may have the longest log"
            );
        }
        if !away.is_empty() {
            return;
        }
        let own = self.log().bounds().1;
        let answers: BTreeMap<NodeId, LogStatus> =
            answers.into_iter().filter_map(|(voter, answer)| Some((voter, answer?))).collect();
        if answers.values().any(|answer| answer.last > own) {
            return;
        }
        let in_doubt: Vec<NodeId> = answers
            .iter()
            .filter(|(_, answer)| answer.may_lack_acked_entries)
            .map(|(voter, _)| *voter)
            .collect();
        assert!(!in_doubt.is_empty(), "all voters of group {} are whole, and yet no majority", self.id());
        tracing::warn!(
            group = %self.id(), ?in_doubt, end = %self.log().watermarks().log_end(),
            "a majority of the replicas came back from snapshots, or lost power with durability=memory; the partition continues with the longest log that is left, and records acknowledged shortly before may be lost"
        );
        let other = in_doubt.iter().copied().find(|voter| *voter != self.shared.node);
        if let Some(other) = other.filter(|_| status.is_leader)
            && !self.give_up_leadership(other).await
        {
            return;
        }
        for voter in in_doubt {
            self.send_vote_floor(voter, own).await;
        }
        self.shared.driver.wake(self.id());
    }

    /// Makes this replica step down after it has lost majority support as leader. Returns whether it has
    /// stepped down.
    ///
    /// The replica must then win a new election before it can lead again. Within a term, openraft remembers
    /// where each follower's log ends, and fails if the log has become shorter. In a new term, it determines
    /// these positions from scratch.
    async fn give_up_leadership(&self, other: NodeId) -> bool {
        assert_ne!(
            other,
            self.shared.node,
            "a vote for itself would not depose the leader of group {}",
            self.id()
        );
        let Some(vote) = self.log().vote() else { return false };
        // This node votes for `other` in the next term. That term has no leader, because `other` did not
        // request the vote.
        let reply = self.vote_in_next_term(vote, other, self.log().bounds().1).await;
        reply.is_some_and(|reply| reply.is_granted)
    }

    async fn ask(&self, voter: NodeId) -> Option<LogStatus> {
        if voter == self.shared.node {
            return Some(self.log_status());
        }
        let to = self.member(voter)?;
        match self.query(to, PeerRequest::GetLogStatus).await {
            Ok(PeerReply::LogStatus(answer)) => Some(answer),
            _ => None,
        }
    }

    async fn send_vote_floor(&self, voter: NodeId, floor: Option<LogId>) {
        self.shared.rejoin_requests.forget(voter);
        if voter == self.shared.node {
            self.shared.identity.set_vote_floor(floor);
            return;
        }
        let Some(to) = self.member(voter) else { return };
        let request = PeerRequest::SetVoteFloor(floor);
        let answer = self.query(to, request).await;
        if !matches!(answer, Ok(PeerReply::SetVoteFloor(true))) {
            tracing::debug!(group = %self.id(), %voter, "a voter in doubt did not accept its vote floor; the next attempt sends it again");
        }
    }
}
