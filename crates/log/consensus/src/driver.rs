//! Sends heartbeats and starts elections for partition groups, which have no timers of their own (R13).
//!
//! A parked group costs nothing: it has no timer and sends no messages. Any of the events below wakes it. The
//! driver then visits the group in each round until it can be parked again. Rounds are 25 to 200 ms apart.
//!
//! ```text
//!             proposal · leader change or loss · node lost, reconnected or restarted
//!   parked ──────────────────────────────────────────────────────────────────────▶ active
//!          ◀──────────────────────────────────────────────────────────────────────
//!             leader: every live follower knows that the whole log is committed
//!             follower: its leader's process is alive
//! ```
//!
//! Small batches do not wake a group until they pause (`write_activity.rs`).
//!
//! Every event that can change a leader's support wakes its group: a lost, reconnected or restarted node, a vote, and a
//! leadership transfer. [`RaftHost::changes`] therefore reports the gain or loss of a majority within one round.
//!
//! Invariant: only the driver parks a group, and never one in doubt (R20). Only a group without a leader waits to
//! campaign.

mod campaign_limit;
mod election;
mod heartbeat;
mod repeat_limit;
mod write_activity;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use highwater_storage::{LogId, Vote};
use highwater_types::{NodeId, RaftGroupId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use self::campaign_limit::{CampaignLimit, Priority};
use self::repeat_limit::RepeatLimit;
use crate::power_loss_recovery::{RECOVERY_DELAY, RECOVERY_INTERVAL};
use crate::raft_group::{RaftGroup, RaftGroupStatus};
use crate::raft_host::RaftHost;
use crate::rejoin_as_new_member::REJOIN_INTERVAL;

pub(crate) use write_activity::{WriteActivity, wake_quiet_groups};

/// Interval between the driver's visits to active groups.
const ROUND: Duration = Duration::from_millis(25);
/// After a long round, the driver rests this many times as long, so that the groups can do what it has started.
const REST_FACTOR: u32 = 3;
/// Keeps a single stall of the machine from delaying elections.
const REST_MAX: Duration = Duration::from_millis(200);
/// After this long without a leader, a replica sends its rejoin requests to all nodes, not only to the known
/// voters.
const REJOIN_ASK_ALL_AFTER: Duration = Duration::from_secs(10);

/// Drives the Raft groups that are active on this node.
#[derive(Default)]
pub(crate) struct Driver {
    active: Mutex<BTreeMap<RaftGroupId, ActiveGroup>>,
    /// The next round wakes the groups with a member on these nodes.
    changed_nodes: Mutex<BTreeSet<NodeId>>,
    woken: Notify,
    busy: write_activity::BusyGroups,
}

/// The driver's state for an active group.
#[derive(Debug, Clone, Copy, Default)]
struct ActiveGroup {
    /// Whether the group has been woken since the last round started.
    is_woken: bool,
    heartbeat_at: Option<Instant>,
    /// The commit index in the last heartbeat, until all live followers know it.
    unanswered: Option<LogId>,
    /// The leader's last entry at the first visit after the group was last woken.
    last_when_woken: Option<LogId>,
    /// A commit index that at least one live follower has not acknowledged, and when the driver first noticed.
    unknown_commit: Option<(Option<LogId>, Instant)>,
    leaderless_since: Option<Instant>,
    /// Number of elections since the group lost its leader. Counts only elections in which this replica voted
    /// for another candidate, or campaigned while a majority was alive.
    elections: u32,
    /// Time of this replica's last election attempt.
    stood_at: Option<Instant>,
    /// Time until which this replica's campaign counts towards the node's limit.
    campaign_until: Option<Instant>,
    /// Set while this replica would campaign if the node's limit allowed it.
    waiting: Option<Priority>,
    /// Vote granted to a candidate that has not announced its leadership yet, and when the driver noticed the
    /// vote.
    granted: Option<(Vote, Instant)>,
    rejoin_asked_at: Option<Instant>,
    recovery_tried_at: Option<Instant>,
}

impl Driver {
    /// Makes the group active. The driver visits it in the next round.
    pub(crate) fn wake(&self, group: RaftGroupId) {
        let mut active = self.active.lock();
        let was_empty = active.is_empty();
        active.entry(group).or_default().is_woken = true;
        if was_empty {
            self.woken.notify_one();
        }
    }

    /// Wakes all groups that `node` is a member of. Leaves the search to the next round, because the caller also answers
    /// pings. A late answer would look like a further lost node, and cause a further search.
    pub(crate) fn wake_groups_with(&self, node: NodeId) {
        self.changed_nodes.lock().insert(node);
        self.woken.notify_one();
    }

    /// Returns the active groups. Replicas that wait to campaign come first, and leaders in the order of their last
    /// heartbeats.
    fn begin_round(&self, host: &RaftHost) -> Vec<(RaftGroupId, ActiveGroup)> {
        let nodes = std::mem::take(&mut *self.changed_nodes.lock());
        let affected = if nodes.is_empty() { Vec::new() } else { host.groups_with(&nodes) };
        let mut active = self.active.lock();
        for group in affected {
            let state = active.entry(group).or_default();
            (state.is_woken, state.unanswered) = (true, None);
        }
        let mut round: Vec<_> = active.iter().map(|(group, state)| (*group, *state)).collect();
        active.values_mut().for_each(|state| state.is_woken = false);
        drop(active);
        round.sort_by_cached_key(|(_, state)| (state.waiting.is_none(), state.waiting, state.heartbeat_at));
        round
    }

    /// Waits until at least one group is active. Cancel-safe.
    async fn has_work(&self) {
        while self.active.lock().is_empty() && self.changed_nodes.lock().is_empty() {
            self.woken.notified().await;
        }
    }
}

/// Drives the active groups until the host is dropped.
pub(crate) async fn drive(host: Weak<RaftHost>) {
    let (mut rest, mut repeats) = (ROUND, RepeatLimit::default());
    loop {
        let Some(driver) = host.upgrade().map(|host| host.driver().clone()) else { return };
        // Uses no timer while all groups are parked. A call to `wake` ends the wait.
        driver.has_work().await;
        sleep(rest).await;
        let Some(host) = host.upgrade() else { return };
        let (began, round) = (Instant::now(), driver.begin_round(&host));
        repeats.begin_round();
        let mut limit = CampaignLimit::new(round.iter().map(|(_, state)| state));
        for (id, state) in round {
            if state.waiting.is_some() && !state.is_woken && limit.is_reached() {
                continue;
            }
            let next = match host.group(id) {
                Some(group) => {
                    let state = ActiveGroup { waiting: None, ..state };
                    let next = visit(&host, &group, state, &mut limit, &mut repeats).await;
                    debug_assert!(
                        next.is_some() || group.is_quarantined() || !group.log().may_lack_acked_entries(),
                        "group {id} is parked while it is in doubt"
                    );
                    next
                }
                None => None,
            };
            assert!(
                next.is_none_or(|next| next.waiting.is_none() || next.leaderless_since.is_some()),
                "group {id} has a leader, but waits to campaign: {next:?}"
            );
            let mut active = driver.active.lock();
            let current = active.get(&id);
            assert!(current.is_some(), "group {id} was parked during its visit");
            let is_woken = current.is_some_and(|state| state.is_woken);
            match next {
                Some(next) => drop(active.insert(id, ActiveGroup { is_woken, ..next })),
                // The group was woken during the visit, so it stays active.
                None if is_woken => {}
                None => drop(active.remove(&id)),
            }
        }
        rest = (began.elapsed() * REST_FACTOR).clamp(ROUND, REST_MAX);
    }
}

/// Does what the group needs in this round, such as sending a heartbeat or starting an election. Returns `None`
/// if the group can be parked.
async fn visit(
    host: &RaftHost,
    group: &RaftGroup,
    state: ActiveGroup,
    limit: &mut CampaignLimit,
    repeats: &mut RepeatLimit,
) -> Option<ActiveGroup> {
    let status = group.shared.status.borrow().clone();
    let raft = group.raft()?;
    group.shared.identity.end_doubt_if_caught_up();
    let must_rejoin = group.must_rejoin();
    if group.id() == RaftGroupId::Metadata {
        // openraft's own timer starts elections in the metadata group. Allow that only while the newest
        // membership lists this replica's current incarnation. Every membership change wakes the group, which
        // updates this setting.
        raft.runtime_config().elect(!must_rejoin && group.may_stand());
    }
    if must_rejoin && !status.is_leader {
        let state = ask_to_rejoin(host, group, state);
        return Some(recover_from_power_loss(group, &status, state));
    }
    if group.id() == RaftGroupId::Metadata {
        // Only a return from snapshots puts its replicas in doubt.
        let is_recovering = group.log().may_lack_acked_entries() || group.may_need_recovery(&status);
        return is_recovering.then(|| recover_from_power_loss(group, &status, state));
    }
    if group.note_support(&status) {
        host.notify_change_of(group.id());
    }
    if status.is_leader {
        return heartbeat::lead(group, &status, state, repeats).await;
    }
    if group.has_live_leader(&status) || !status.is_voter(group.shared.node) {
        // Stay active while this replica may have lost acknowledged entries, because only the driver checks
        // whether it has caught up.
        let state = ActiveGroup { leaderless_since: None, elections: 0, campaign_until: None, ..state };
        return group.log().may_lack_acked_entries().then_some(state);
    }
    let state = election::stand(host, group, &status, state, limit).await;
    Some(recover_from_power_loss(group, &status, state))
}

/// Requests that this replica be added as a new member, at most once every [`REJOIN_INTERVAL`].
fn ask_to_rejoin(host: &RaftHost, group: &RaftGroup, state: ActiveGroup) -> ActiveGroup {
    if group.is_added() || state.rejoin_asked_at.is_some_and(|asked_at| asked_at.elapsed() < REJOIN_INTERVAL) {
        return state;
    }
    // After a while, ask all nodes, because the known voters may have left the group in the meantime.
    let ask_all = state.leaderless_since.is_some_and(|since| since.elapsed() > REJOIN_ASK_ALL_AFTER);
    group.ask_to_rejoin(host.peers(), ask_all);
    ActiveGroup { rejoin_asked_at: Some(Instant::now()), ..state }
}

/// Starts the recovery of a group that has no leader because too many voters may have lost acknowledged
/// entries.
fn recover_from_power_loss(group: &RaftGroup, status: &RaftGroupStatus, state: ActiveGroup) -> ActiveGroup {
    let since = *state.leaderless_since.as_ref().unwrap_or(&Instant::now());
    let state = ActiveGroup { leaderless_since: Some(since), ..state };
    let is_due = state.recovery_tried_at.is_none_or(|at| at.elapsed() >= RECOVERY_INTERVAL);
    if since.elapsed() < RECOVERY_DELAY || !is_due || !group.may_need_recovery(status) {
        return state;
    }
    let group = group.clone();
    tokio::spawn(async move { group.recover_from_power_loss().await });
    ActiveGroup { recovery_tried_at: Some(Instant::now()), ..state }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use highwater_storage::{Durability, RaftLogOptions};
    use highwater_types::{
        Incarnation, NodeId, PartitionId, PartitionIndex, ProcessEpoch, SystemClock, SystemRandom, TopicId,
    };

    use super::*;
    use crate::openraft_adapter::log_store::tests::{Nothing, store};
    use crate::{HostParts, InitialState, Member, NoPeers};

    #[tokio::test(start_paused = true)]
    async fn a_group_that_has_nothing_to_do_is_parked_until_something_happens() {
        let member = Member { node: NodeId(1), incarnation: Incarnation(1) };
        let host = RaftHost::new(HostParts {
            member,
            epoch: ProcessEpoch(1),
            store: store(),
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            transport: Arc::new(NoPeers),
        });
        let id = RaftGroupId::Partition(PartitionId {
            topic: TopicId::draw(&SystemRandom),
            index: PartitionIndex(0),
        });
        let options = RaftLogOptions { durability: Durability::Fsync, segments: None };
        let initial = InitialState::New(BTreeSet::from([member]));
        let group = host.start_group(id, options, initial, Box::new(Nothing)).await.unwrap();
        group.wait_serving(Duration::from_secs(20)).await.unwrap();
        for _ in 0..2 {
            sleep(Duration::from_secs(5)).await;
            assert!(host.driver().active.lock().is_empty(), "it is parked");
            host.driver().wake(id);
            assert!(!host.driver().active.lock().is_empty());
        }
    }
}
