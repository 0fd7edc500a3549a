//! Limits the bandwidth used for replication to lagging followers.
//!
//! | follower | throttled |
//! | --- | --- |
//! | a voter without which no majority keeps up | never, because every write waits for it |
//! | another voter, or any member of the metadata group | while it is more than [`IN_STEP_BYTES`] behind |
//! | a learner, which is the new replica in a move | always, because a move may consist of thousands of small partitions |
//!
//! A throttled follower receives old entries at the node's catch-up rate, and new entries as fast as the leader appends
//! them. It therefore catches up regardless of the write load.
//!
//! A new leader does not know where a follower's log ends. It finds out by binary search, starting in the
//! middle of its own log. A successful request during this search proves only that the follower has the
//! preceding entry, not that its log ends there. The end is known once a request starts exactly where the
//! previous successful one ended.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_types::{NodeId, RaftGroupId, RaftIndex};
use openraft::alias::LogIdOf;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::openraft_adapter::append_request_size::{ENTRIES_PER_REQUEST_MAX, READ_BYTES_MAX};
use crate::openraft_adapter::convert;
use crate::openraft_adapter::network::GroupNetwork;
use crate::openraft_adapter::type_config::Types;
use crate::raft_group::RaftGroupStatus;

/// A voter is throttled only if it is more than this many bytes behind. A smaller lag is normal under load.
const IN_STEP_BYTES: u64 = 64 << 20;
/// A voter that is at most this many entries behind is never throttled, regardless of their size.
pub(crate) const IN_STEP_ENTRIES: u64 = 64;
/// Interval at which a waiting follower checks whether the majority needs it now. Shorter than an election.
const NEED_INTERVAL: Duration = Duration::from_millis(250);

/// The status of a group. It is set once the core runs, which needs its network first.
pub(crate) type LateStatus = Arc<OnceLock<watch::Receiver<RaftGroupStatus>>>;

/// Throttles replication to one follower.
#[derive(Default)]
pub(crate) struct CatchUpThrottle {
    position: Position,
    /// Index of the leader's last entry at the time of the previous request.
    end: Option<RaftIndex>,
    /// Last entry that has been charged. A request can turn out shorter than estimated.
    paid: Option<RaftIndex>,
}

impl CatchUpThrottle {
    /// Waits until the rate limit allows the next append request.
    ///
    /// The estimated size of the request is charged before its entries are read. A throttled request therefore
    /// uses no memory and does not delay reads for other followers.
    pub(crate) async fn wait(&mut self, group: &GroupNetwork, follower: NodeId) {
        let Some(status) = group.status.get() else { return };
        // The status may not list a new learner yet.
        let is_learner = group.group != RaftGroupId::Metadata && !status.borrow().is_voter(follower);
        let bytes = self.next_charge(group, follower, is_learner);
        let is_needed = || is_needed(group, &status.borrow().clone(), follower);
        if bytes == 0 || is_needed() {
            return;
        }
        let until_needed = async {
            while !is_needed() {
                sleep(NEED_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            turn = group.catch_up.turn() => turn.used(bytes),
            () = until_needed => {}
        }
    }

    /// Returns the number of bytes in the next request that count towards the limit.
    fn next_charge(&mut self, group: &GroupNetwork, follower: NodeId, is_learner: bool) -> u64 {
        let (purged, Some(last)) = group.log.bounds() else { return 0 };
        let before = self.end.replace(last.index);
        let grown = before.map_or(0, |before| last.index.0.saturating_sub(before.0));
        // A small partition fits into the request that finds the end of the learner's log, so pay for that in advance.
        let assumed = (is_learner && self.paid.is_none())
            .then(|| group.acks.stored(follower).or(purged).map_or(RaftIndex(0), |stored| stored.index));
        let Some(stored) = self.position.stored.or(assumed) else { return 0 };
        let entries = last.index.0.saturating_sub(stored.0);
        if !is_learner && entries <= IN_STEP_ENTRIES {
            return 0;
        }
        let bytes = group.log.bytes_after(stored);
        if !is_learner && bytes <= IN_STEP_BYTES {
            return 0;
        }
        let paid = self.paid.map_or(0, |paid| paid.0.saturating_sub(stored.0));
        let (sent, charged) = charge(entries, bytes, grown + paid);
        assert!(
            sent <= entries && charged <= bytes,
            "{sent} of {entries} entries cost {charged} of {bytes} bytes"
        );
        self.paid = Some(RaftIndex(stored.0 + sent.max(paid)));
        charged
    }

    /// Updates the follower's position from its response to an append request. `previous` is the entry
    /// immediately before the request's entries. `last` is the last entry of the request, or `previous` for a
    /// heartbeat. If the follower did not accept all entries, `last` is `None`.
    pub(crate) fn answered(&mut self, previous: Option<&LogIdOf<Types>>, last: Option<&LogIdOf<Types>>) {
        let index = |id: &LogIdOf<Types>| convert::log_id(id).index;
        self.position.answered(previous.map(index), last.map(index));
    }
}

/// Returns whether a follower is a voter without which no majority keeps up with the leader.
fn is_needed(group: &GroupNetwork, status: &RaftGroupStatus, follower: NodeId) -> bool {
    let helps = |voter: NodeId| {
        let run = group.liveness.support_from(voter, Duration::ZERO);
        run.is_some()
            && group.acks.failing_for(voter).is_zero()
            && group.lag.keeps_up(voter, (status.term, run))
    };
    status.is_voter(follower)
        && !status.has_majority(|voter| voter == group.node || (voter != follower && helps(voter)))
}

/// What the leader knows about the end of a follower's log.
#[derive(Default)]
struct Position {
    /// Last entry confirmed by the previous response. The follower's log might continue after it.
    confirmed: Option<RaftIndex>,
    /// The follower's last entry, if known.
    stored: Option<RaftIndex>,
}

impl Position {
    fn answered(&mut self, previous: Option<RaftIndex>, last: Option<RaftIndex>) {
        assert!(last.is_none() || previous <= last, "a request after {previous:?} ends at {last:?}");
        let continues = self.confirmed == previous;
        self.stored = last.filter(|_| continues);
        self.confirmed = last;
    }
}

/// Estimates the next request to a follower that is `entries` entries and `bytes` bytes behind. Returns the number of its
/// entries, and the bytes to charge if `free` of them cost nothing.
fn charge(entries: u64, bytes: u64, free: u64) -> (u64, u64) {
    let each = bytes / entries.max(1);
    let fitting = (READ_BYTES_MAX as u64 / each.max(1)).clamp(1, ENTRIES_PER_REQUEST_MAX);
    let sent = entries.min(fitting);
    (sent, each * sent.saturating_sub(free))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_entries_are_free_and_only_the_entries_of_one_request_are_charged() {
        let full = ENTRIES_PER_REQUEST_MAX;
        assert_eq!(charge(1_000_000, 100_000_000, 0), (full, full * 100));
        assert_eq!(charge(1_000_000, 100_000_000, full / 2), (full, full / 2 * 100));
        assert_eq!(charge(1_000_000, 100_000_000, full + 1), (full, 0));
        assert_eq!(charge(1000, 1000 << 20, 0), (4, READ_BYTES_MAX as u64));
    }

    #[test]
    fn a_match_during_the_search_is_not_taken_for_the_followers_last_entry() {
        let mut position = Position::default();
        // The follower has 990 of the leader's 1000 entries. The leader sends these requests to find the end of
        // the follower's log.
        let looks = [(499, Some(507)), (749, Some(757)), (993, None), (989, Some(989))];
        for (previous, last) in looks {
            position.answered(Some(RaftIndex(previous)), last.map(RaftIndex));
            assert_eq!(position.stored, None, "after {previous}");
        }
        position.answered(Some(RaftIndex(989)), Some(RaftIndex(995)));
        assert_eq!(position.stored, Some(RaftIndex(995)));
        position.answered(Some(RaftIndex(995)), None);
        assert_eq!(position.stored, None);
        // A follower with an empty log.
        let mut empty = Position::default();
        empty.answered(None, Some(RaftIndex(300)));
        assert_eq!(empty.stored, Some(RaftIndex(300)));
    }
}
