//! Decides when a replica of a partition group starts an election.
//!
//! When a leader's process dies, all voters of its groups notice simultaneously. To avoid split votes, they
//! campaign one at a time, in an order that differs between groups. In a new group, the preferred leader comes first.
//!
//! That leader has a head start, so that new partitions begin with the same leader epoch, as in Kafka. If a topic is created
//! again with a lower epoch than before, librdkafka ignores its leader.
//!
//! [`stand`] applies these rules, and the driver calls it only for a group without a live leader:
//! - A replica campaigns only while its node does not support the group's leader (see `liveness.rs`). After a
//!   restart of its node, it also waits until all promises made before the restart have expired (R14).
//! - Eligible replicas campaign 150 ms apart, so the next one can win if the first is dead or its log is out of
//!   date. A replica that was not elected waits at least 100 ms before it campaigns again.
//! - After voting for a candidate, a replica waits 200 ms for it to become leader before campaigning itself.
//! - A node campaigns in a limited number of groups at a time (see `campaign_limit.rs`).
//! - The delays of 100 ms and 200 ms double after each election that produces no leader although a majority is
//!   alive. Otherwise, a group on an overloaded machine might never elect a leader: if votes take longer than
//!   the delay, the next candidate starts a new term before the previous one has received its votes.
//! - Slow disks and long links add a pause of their own (see `slow_majority.rs`).
//!
//! Invariant: only a voter campaigns, and not while it is barred (R20).

use std::hash::{Hash, Hasher};
use std::time::Duration;

use highwater_storage::Vote;
use highwater_types::NodeId;
use tokio::time::Instant;

use super::ActiveGroup;
use super::campaign_limit::{CAMPAIGN_TIME_MAX, CampaignLimit, Priority};
use crate::leader_lease::lease;
use crate::raft_group::{RaftGroup, RaftGroupStatus};
use crate::raft_host::{RaftHost, founding_term};

/// A replica delays its election by this much for each live replica ahead of it in the group's election order.
const RANK_DELAY: Duration = Duration::from_millis(150);
/// In a new group, the other replicas wait this much longer while the first candidate's node is alive. A busy node starts its
/// groups late. A node with a full disk never does, so a longer wait would slow down the creation of large topics.
const HEAD_START: Duration = Duration::from_secs(1);
/// Minimum interval between elections started by the same replica. Replicas later in the election order wait
/// longer, to avoid repeated split votes.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Delay before a replica campaigns after granting its vote to another candidate (Raft §5.2).
const GRANTED_VOTE_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of times that the election delays are doubled.
const DOUBLINGS_MAX: u32 = 4;

/// Starts an election if it is this replica's turn, and if the node's limit allows it.
pub(super) async fn stand(
    host: &RaftHost,
    group: &RaftGroup,
    status: &RaftGroupStatus,
    state: ActiveGroup,
    limit: &mut CampaignLimit,
) -> ActiveGroup {
    let now = Instant::now();
    // Start the delays only once this replica may vote. If they started with the process, they would already be
    // over by then, and nodes that started together would campaign simultaneously.
    let since = state.leaderless_since.filter(|_| group.shared.liveness.may_vote()).unwrap_or(now);
    let (own, first) = (group.shared.node, first_candidate(group));
    assert!(!status.is_leader && status.is_voter(own), "group {} campaigns as {status:?}", group.id());
    // The first candidate has no rival, so it waits for its own election as it would for another's.
    let is_awaited =
        |vote: &Vote| vote.node != own || (first == Some(own) && vote.term > founding_term(group.log()));
    let given = group.log().vote().filter(|vote| !vote.committed && is_awaited(vote));
    let known = state.granted.filter(|(vote, _)| Some(*vote) == given);
    let granted = known.or(given.map(|vote| (vote, now)));
    let elections = state.elections + u32::from(granted.is_some() && known.is_none());
    let state = ActiveGroup { leaderless_since: Some(since), elections, granted, ..state };
    let backoff = 1 << elections.saturating_sub(1).min(DOUBLINGS_MAX);
    if granted.is_some_and(|(_, at)| at + GRANTED_VOTE_DELAY * backoff > now) {
        return state;
    }
    let rank = rank(host, group, status);
    debug_assert!((rank as usize) < status.all_voters().len(), "node {own} has rank {rank} in {status:?}");
    let retry_delay = (RETRY_DELAY + RANK_DELAY / 2 * rank) * backoff;
    let stood_lately = state.stood_at.is_some_and(|stood_at| stood_at + retry_delay > now);
    let gives_way = first.is_some_and(|first| first != own && is_alive(host, group, first));
    let is_turn = now >= since + HEAD_START * u32::from(gives_way) + RANK_DELAY * rank;
    if stood_lately || !is_turn || !group.shared.liveness.may_vote() || !group.may_stand() {
        return state;
    }
    let has_majority = status.has_majority(|voter| is_alive(host, group, voter));
    let campaign_until = state.campaign_until.filter(|until| *until > now);
    if campaign_until.is_none() && !limit.admit() {
        let waiting = Priority { lacks_majority: !has_majority, elections, rank, stood_at: state.stood_at };
        return ActiveGroup { waiting: Some(waiting), ..state };
    }
    // No append may be acknowledged between the check of the lease and the campaign. A later one ends the campaign.
    if let Ok(_turn) = group.shared.inbound.try_lock()
        && !group.has_granted_lease()
        && let Some(core) = group.informed_core_if_idle().await
    {
        assert!(!group.shared.identity.is_barred(), "group {} campaigns while it is barred", group.id());
        // Start with a pre-vote. A replica that cannot win then does not disrupt the others.
        let _ = core.trigger().elect(true).await;
    }
    // Count only elections that could have succeeded. During the old leader's lease or without a live majority,
    // every election fails, even on an idle machine. Such failures must not increase the delays.
    let is_possible = now >= since + lease(group.id()) && has_majority;
    // Attempts that fail at once cause hardly any load, and must not keep other groups waiting. A replica that has not
    // heard from a leader since it started has only its core's initial lease, which has usually ended by now.
    let asks_for_votes = is_possible || (has_majority && group.shared.heard_leader.lock().is_none());
    let campaign_until = campaign_until.or(asks_for_votes.then(|| now + CAMPAIGN_TIME_MAX));
    ActiveGroup { stood_at: Some(now), campaign_until, elections: elections + u32::from(is_possible), ..state }
}

/// Returns the preferred leader of a new or restored group that has not had a leader yet.
fn first_candidate(group: &RaftGroup) -> Option<NodeId> {
    let applied_term = *group.shared.applied_term.borrow();
    group.shared.first_candidate.get().copied().filter(|_| applied_term < founding_term(group.log()))
}

/// Returns the number of live replicas ahead of this one in the group's election order.
fn rank(host: &RaftHost, group: &RaftGroup, status: &RaftGroupStatus) -> u32 {
    let own = group.shared.node;
    let first = first_candidate(group);
    let place = |voter: NodeId| {
        // The order is the same on all nodes but differs between groups. When a node dies, the new leaders of
        // its groups are therefore spread over several nodes.
        let mut hasher = Fnv::default();
        (group.id().to_bytes(), voter.0).hash(&mut hasher);
        (first != Some(voter), hasher.finish(), voter)
    };
    let before = status
        .all_voters()
        .into_iter()
        .filter(|voter| is_alive(host, group, *voter) && place(*voter) < place(own));
    u32::try_from(before.count()).unwrap_or(u32::MAX)
}

/// Returns whether the voter is this replica or runs on a live node.
fn is_alive(host: &RaftHost, group: &RaftGroup, voter: NodeId) -> bool {
    voter == group.shared.node || host.liveness().support_for(voter).is_some()
}

/// An FNV-1a hasher. Its hashes are the same on all machines and in all versions.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
