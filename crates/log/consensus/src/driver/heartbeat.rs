//! Decides when the leader of a partition group sends heartbeats and when the group can be parked.

use std::time::Duration;

use highwater_storage::LogId;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::repeat_limit::RepeatLimit;
use super::{ActiveGroup, recover_from_power_loss};
use crate::follower_acks::Ack;
use crate::openraft_adapter::convert;
use crate::raft_group::{RaftGroup, RaftGroupStatus};

/// Minimum interval between heartbeats from the same leader.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// Delay before a heartbeat that only carries the commit index. New entries sent in the meantime also carry it
/// and make the heartbeat unnecessary.
const COMMIT_HEARTBEAT_DELAY: Duration = Duration::from_millis(50);

/// Sends a heartbeat if one is due. Returns `None` if the group can be parked: the whole log is committed, and
/// every live follower has received the commit index.
pub(super) async fn lead(
    group: &RaftGroup,
    status: &RaftGroupStatus,
    mut state: ActiveGroup,
    repeats: &mut RepeatLimit,
) -> Option<ActiveGroup> {
    assert!(status.is_leader, "group {} sends heartbeats as {status:?}", group.id());
    if state.unanswered.take_if(|sent| is_known(group, status, Some(*sent))).is_some() {
        repeats.note_answer();
    }
    let is_serving = group.status().is_serving;
    let state = match is_serving {
        true => ActiveGroup { leaderless_since: None, elections: 0, campaign_until: None, ..state },
        false => recover_from_power_loss(group, status, state),
    };
    let raft = group.raft()?;
    let (last, committed) = {
        let metrics = raft.data_metrics();
        let metrics = metrics.borrow_watched();
        (
            metrics.last_log.as_ref().map(convert::log_id),
            metrics.cluster_committed.as_ref().map(convert::log_id),
        )
    };
    let last_when_woken = if state.is_woken { last } else { state.last_when_woken };
    // A busy group is woken again when its writes pause.
    let is_left_to_writes = group.shared.activity.is_busy() && is_serving;
    let awaited = if is_left_to_writes { last_when_woken } else { last };
    if awaited <= committed && is_known(group, status, awaited) && !group.log().may_lack_acked_entries() {
        return None;
    }
    let unknown = state.unknown_commit.filter(|(committed, _)| !is_known(group, status, *committed));
    let unknown_commit =
        unknown.or_else(|| (!is_known(group, status, committed)).then(|| (committed, Instant::now())));
    let state = ActiveGroup { last_when_woken, unknown_commit, ..state };
    // A heartbeat that only carries the commit index can wait, because requests with new entries carry it too.
    // A leader that is not serving needs acknowledgements immediately.
    let is_wanted =
        !is_serving || unknown_commit.is_none_or(|(_, since)| since.elapsed() >= COMMIT_HEARTBEAT_DELAY);
    let is_due = state.heartbeat_at.is_none_or(|sent_at| sent_at.elapsed() >= HEARTBEAT_INTERVAL);
    // Under load, requests with new entries take the place of heartbeats.
    let is_busy = group.has_lease(HEARTBEAT_INTERVAL) && group.log().tail_bytes() > 0;
    let is_repeat = state.unanswered.is_some() && state.unanswered == committed;
    if !is_wanted || !is_due || is_busy || (is_repeat && !repeats.admit()) {
        return Some(state);
    }
    // Ignore errors, because they occur only if the core has shut down, which `StatusPublisher` reports.
    let _ = raft.trigger().heartbeat().await;
    Some(ActiveGroup { heartbeat_at: Some(Instant::now()), unanswered: unknown_commit.and(committed), ..state })
}

/// Returns whether every live member has all entries up to `committed` and has received that commit index.
fn is_known(group: &RaftGroup, status: &RaftGroupStatus, committed: Option<LogId>) -> bool {
    let Some(vote) = group.log().vote() else { return true };
    let others = status.all_voters().into_iter().chain(status.learners.iter().copied());
    others.filter(|member| *member != group.shared.node).all(|member| {
        let run = group.shared.liveness.support_from(member, Duration::ZERO);
        run.is_none() || group.shared.acks.covers(member, Ack { vote, stored: committed, committed, run })
    })
}
