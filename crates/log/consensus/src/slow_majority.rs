//! Gives a group with slow disks or long links the time that it needs to elect and to keep a leader.
//!
//! An election takes several syncs in a row: the candidate's vote, the voters' votes, and the leader's note of its victory.
//! A replica that campaigns before they are done begins another term, in which the same happens. A timeout that suffices
//! for the slowest disk would delay every healthy failover. The pause therefore follows the delays that the pings report,
//! and is zero while a majority is fast.
//!
//! The metadata group needs the pause under a leader too, because its heartbeats wait behind the follower's syncs.

use std::time::Duration;

use highwater_storage::{LogId, Vote};
use highwater_types::{RaftGroupId, mutant};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::liveness::Liveness;
use crate::openraft_adapter::network::GroupNetwork;
use crate::raft_group::{RaftGroup, RaftGroupStatus};
use crate::raft_host::{RaftHost, founding_term};

/// A replica sees the next step of an election after two syncs. A commit that queues behind another one also needs
/// two. Each sync may have to wait for one that is in progress, which makes four delays. The fifth is a margin.
const DELAYS_PER_STEP: u32 = 5;
/// The fixed deadlines of a group allow for commits that take this long.
const USUAL_COMMIT_TIME_MAX: Duration = Duration::from_secs(1);
/// Reached with a second for each sync. An election then stops the writes for ten seconds.
const COSTLY_COMMIT_TIME: Duration = Duration::from_secs(5);
/// After this many terms without a leader, the fast voters are evidently not enough. One of them may be quarantined.
const FAILED_TERMS_MAX: u64 = 3;

/// A replica's vote and its last entry. Each step of an election, and each append, changes one of them.
type Progress = (Vote, Option<LogId>);

/// The progress with which a replica has last wanted to campaign, and since when it has.
#[derive(Default)]
pub(crate) struct CampaignPause(Mutex<Option<(Progress, Instant)>>);

impl GroupNetwork {
    /// Returns whether this replica must not ask for pre-votes yet. `election_timeout` is what a step may take anyway.
    pub(crate) fn pauses_campaign(&self, election_timeout: Duration) -> bool {
        let (Some(vote), Some(status)) = (self.log.vote(), self.status.get()) else { return false };
        let is_awaited =
            (!vote.committed || self.group == RaftGroupId::Metadata) && vote.term > founding_term(&self.log);
        if !is_awaited || self.liveness.delay_of(vote.node).is_none() || mutant!(SlowVotesMissed) {
            return false;
        }
        let (status, last) = (status.borrow().clone(), self.log.bounds().1);
        let failed_terms = vote.term.0.saturating_sub(last.map_or(0, |last| last.term.0));
        let delay = match failed_terms > FAILED_TERMS_MAX {
            true => status.all_voters().into_iter().filter_map(|voter| self.liveness.delay_of(voter)).max(),
            false => majority_delay(&self.liveness, &status).max(self.liveness.delay_of(self.node)),
        };
        let mut pause = self.campaign_pause.0.lock();
        pause.take_if(|(progress, _)| *progress != (vote, last));
        let (_, since) = pause.get_or_insert(((vote, last), Instant::now()));
        since.elapsed() + election_timeout < delay.unwrap_or_default() * DELAYS_PER_STEP
    }
}

impl RaftGroup {
    /// Returns how long a commit may take, judging by the disks and links of the voters. Zero without a live majority.
    pub fn commit_time_max(&self) -> Duration {
        let status = self.shared.status.borrow().clone();
        majority_delay(&self.shared.liveness, &status).unwrap_or_default() * DELAYS_PER_STEP
    }

    /// Returns whether every majority is so slow that a leader should hand over only if it has to.
    pub fn is_election_costly(&self) -> bool {
        self.commit_time_max() >= COSTLY_COMMIT_TIME
    }

    /// Returns what to add to a fixed deadline that includes a commit. Zero while a majority is fast.
    pub fn extra_time(&self) -> Duration {
        self.commit_time_max().saturating_sub(USUAL_COMMIT_TIME_MAX)
    }
}

impl RaftHost {
    /// Like [`RaftGroup::extra_time`], for a group on other nodes, which may need the slowest of them.
    pub fn extra_time(&self) -> Duration {
        let delays =
            self.peers().into_iter().chain([self.node()]).filter_map(|node| self.liveness().delay_of(node));
        (delays.max().unwrap_or_default() * DELAYS_PER_STEP).saturating_sub(USUAL_COMMIT_TIME_MAX)
    }
}

/// Returns the delay of the slowest voter in the fastest live majority.
fn majority_delay(liveness: &Liveness, status: &RaftGroupStatus) -> Option<Duration> {
    status.voters.iter().try_fold(Duration::ZERO, |longest, voters| {
        let mut delays: Vec<Duration> = voters.iter().filter_map(|voter| liveness.delay_of(*voter)).collect();
        delays.sort_unstable();
        Some(longest.max(*delays.get(voters.len() / 2)?))
    })
}
