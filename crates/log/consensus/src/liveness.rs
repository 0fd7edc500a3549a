//! Tracks which nodes are alive, based on promises between nodes (R14).
//!
//! Partition groups have no heartbeats of their own. Otherwise, a node with a thousand idle groups would send a
//! thousand heartbeats per interval. Instead, the nodes ping each other, and the response to a ping is a
//! promise that covers all groups. A node **supports** another node while its promise to that node is in
//! effect.
//!
//! ```text
//!   L  ── ping, sent at s ──▶  F      F, at p ≥ s: until p + SUPPORT, F neither votes nor campaigns
//!   L  ◀── pong: run r ──────  F                   against L in any group that L leads
//!   L: F supports L until s + SUPPORT − DRIFT
//! ```
//!
//! A **run** is a period in which the promise never expired, by F's clock. If the promise expires before it is
//! renewed, F increments the run number. L compares run numbers to determine whether F's promise held without a
//! gap. L cannot derive this from its own clock.
//!
//! F supports L only if L can hear F. Otherwise, a link that works only from L to F could leave a group without
//! a leader: L could not lead, but F could not vote for another node either.
//!
//! L can rely on a promise for these reasons:
//! - A promise expires earlier for L than for F. L counts from the time it sent the ping and subtracts the
//!   maximum clock drift.
//! - A promise is never shortened or forgotten. A new process grants no vote until all promises of its
//!   predecessor have expired ([`Liveness::may_vote`]).
//! - Time is measured with tokio's monotonic clock, so wall clock jumps have no effect.
//! - Epochs come from the wall clock, and the data directory ensures that they increase. After a disk is wiped,
//!   the next epoch may be lower than the previous one. A ping with a lower epoch is therefore rejected only
//!   while the promise to the process with the higher epoch is in effect.
//!
//! Invariant: the end of a given promise never goes back, and a received promise counts from a time that has passed.

mod pinger;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_types::{NodeId, ProcessEpoch};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use pinger::ping_nodes;

use crate::Vitals;
use crate::fitness::{Fitness, FitnessJudge};
use crate::leader_lease::LEASE;

/// How long a promise of support lasts.
pub(crate) const SUPPORT: Duration = Duration::from_millis(600);
/// Interval between pings to the same node.
const PING_INTERVAL: Duration = Duration::from_millis(75);
/// Maximum drift between two nodes' monotonic clocks over the lifetime of a promise (2% of that lifetime).
const DRIFT: Duration = Duration::from_millis(12);

const _: () = assert!(SUPPORT.as_millis() <= 50 * DRIFT.as_millis(), "clocks may drift apart by 2%");
const _: () = assert!(
    LEASE.as_millis() + PING_INTERVAL.as_millis() + DRIFT.as_millis() < SUPPORT.as_millis(),
    "until the next ping, a promise outlasts a new lease, so that a parked leader needs no heartbeat"
);

/// A request for a promise of support.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ping {
    /// Epoch of the sender's process. Later processes have greater epochs.
    pub epoch: ProcessEpoch,
    /// Sender's time in microseconds, echoed in the response. Opaque to the receiver.
    pub sent_at_us: u64,
    /// Whether the sender has recently heard from the receiver, and wants its support.
    pub is_heard: bool,
    /// Whether the ping fills several packets. A link that loses only large packets then fails for pings too.
    pub is_padded: bool,
    /// `None` until the Raft host adds them.
    pub vitals: Option<Vitals>,
}

/// Response to a ping: either a promise of support or a plain acknowledgement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pong {
    /// Epoch of the responding process.
    pub epoch: ProcessEpoch,
    /// Copied from the ping.
    pub sent_at_us: u64,
    /// Run number, which identifies the uninterrupted period of support that the promise belongs to. `None` if
    /// the response contains no promise.
    pub run: Option<u64>,
    /// `None` until the Raft host adds them.
    pub vitals: Option<Vitals>,
}

/// Lets the estimate of a round trip rise from zero.
const ROUND_TRIP_STEP_MIN: Duration = Duration::from_micros(10);

/// Identifies an uninterrupted period of support from another node: the epoch of the supporting process and
/// the run number.
pub(crate) type SupportRun = (ProcessEpoch, u64);

/// A promise from this node to another node.
struct Given {
    epoch: ProcessEpoch,
    until: Instant,
    run: u64,
    /// Start of the run.
    since: Instant,
}

/// A promise from another node to this node.
struct Received {
    run: SupportRun,
    until: Instant,
}

#[derive(Default)]
struct Peer {
    given: Option<Given>,
    received: Option<Received>,
    heard_at: Option<Instant>,
    round_trip: Option<Duration>,
}

/// The promises between this node and its peers.
pub(crate) struct Liveness {
    epoch: ProcessEpoch,
    started_at: Instant,
    peers: RwLock<BTreeMap<NodeId, Peer>>,
    /// Until this time, pings get no promise.
    withheld_until: Mutex<Option<Instant>>,
    /// Notified when another node starts to support this node, or renews a promise that this node already
    /// considered expired.
    gained: watch::Sender<()>,
    /// Number of those notifications.
    gain_count: AtomicU64,
    pub(crate) judge: RwLock<FitnessJudge>,
    /// The nodes that have said that their disk is full, perhaps with this one.
    pub(crate) full_disks: RwLock<BTreeSet<NodeId>>,
}

impl Liveness {
    /// Creates the liveness state of a newly started process.
    pub(crate) fn new(node: NodeId, epoch: ProcessEpoch) -> Self {
        Self {
            epoch,
            started_at: Instant::now(),
            peers: RwLock::default(),
            withheld_until: Mutex::default(),
            gained: watch::Sender::new(()),
            full_disks: RwLock::default(),
            gain_count: AtomicU64::new(0),
            judge: RwLock::new(FitnessJudge::new(node)),
        }
    }

    /// Makes no further promises for a while. Those already made stay in effect.
    pub(crate) fn withhold(&self, time: Duration) {
        *self.withheld_until.lock() = Some(Instant::now() + time);
    }

    /// Creates the next ping for node `to`.
    pub(crate) fn ping(&self, to: NodeId) -> Ping {
        let sent_at_us = u64::try_from(self.started_at.elapsed().as_micros()).unwrap_or(u64::MAX);
        let heard_at = self.peers.read().get(&to).and_then(|peer| peer.heard_at);
        let is_heard = heard_at.is_some_and(|heard_at| heard_at.elapsed() < SUPPORT);
        // Small pings must not revive a link that a large one has found broken.
        let (is_padded, is_heard) = (!is_heard, is_heard && !self.judge.read().is_resigning());
        Ping { epoch: self.epoch, sent_at_us, is_heard, is_padded, vitals: None }
    }

    /// Responds to a ping, and promises support if the sender can hear this node. Returns `None` if this node
    /// still supports a newer process on the sender's node.
    pub(crate) fn receive_ping(&self, from: NodeId, ping: Ping) -> Option<Pong> {
        let mut peers = self.peers.write();
        // Read the time under the lock. A thread that was held up would otherwise shorten a newer promise.
        let now = Instant::now();
        let given = &mut peers.entry(from).or_default().given;
        if given.as_ref().is_some_and(|given| given.epoch > ping.epoch && given.until >= now) {
            return None;
        }
        let pong = Pong { epoch: self.epoch, sent_at_us: ping.sent_at_us, run: None, vitals: None };
        if !ping.is_heard || self.withheld_until.lock().is_some_and(|until| now < until) {
            return Some(pong);
        }
        let (run, since) = match given {
            Some(given) if given.epoch == ping.epoch && given.until >= now => (given.run, given.since),
            Some(given) => (given.run + 1, now),
            None => (0, now),
        };
        let until = now + SUPPORT;
        if let Some(old) = given.replace(Given { epoch: ping.epoch, until, run, since }) {
            assert!(old.until <= until, "the promise to node {from} is cut by {:?}", old.until - until);
        }
        Some(Pong { run: Some(run), ..pong })
    }

    /// Processes the response to a ping. Returns `true` if the response contains a new promise, or renews a
    /// promise that this node already considered expired. The caller has checked the echoed time.
    pub(crate) fn receive_pong(&self, by: NodeId, pong: Pong) -> bool {
        self.judge.write().note_answer(by);
        let sent_at = self.started_at + Duration::from_micros(pong.sent_at_us);
        let until = sent_at + SUPPORT - DRIFT;
        let now = Instant::now();
        assert!(until + DRIFT <= now + SUPPORT, "the promise of node {by} would count for {:?}", until - now);
        let mut peers = self.peers.write();
        let peer = peers.entry(by).or_default();
        peer.heard_at = Some(now);
        // A ping can be late, but never early. So the estimate falls at once, and needs some seconds to double.
        let risen = peer.round_trip.map_or(Duration::MAX, |known| known + known / 64 + ROUND_TRIP_STEP_MIN);
        peer.round_trip = Some(risen.min(now - sent_at));
        let Some(run) = pong.run.map(|run| (pong.epoch, run)) else { return false };
        let is_gain = match &mut peer.received {
            Some(known) if known.run == run => {
                // The other node keeps its promise for longer than this node relies on it. It can therefore
                // renew a promise in the same run after this node already considers it expired.
                let had_ended = known.until <= now;
                known.until = known.until.max(until);
                had_ended
            }
            // A response from a later run has already been received, so this one is late. Ignore it, unless the
            // later run has expired and the run in this response has not. That can happen only if the other
            // node lost its disk and restarted with a clock that is behind.
            Some(known) if known.run > run && (known.until > now || until <= now) => false,
            received => {
                *received = Some(Received { run, until });
                true
            }
        };
        // Under the lock, so that whoever sees the new support also sees that it is new.
        self.gain_count.fetch_add(is_gain.into(), Ordering::Relaxed);
        drop(peers);
        if is_gain {
            self.gained.send_replace(());
        }
        is_gain
    }

    /// Returns a receiver that is notified whenever [`Liveness::support_from`] may have changed from `None`
    /// to `Some`.
    pub(crate) fn gains(&self) -> watch::Receiver<()> {
        self.gained.subscribe()
    }

    pub(crate) fn gain_count(&self) -> u64 {
        self.gain_count.load(Ordering::Relaxed)
    }

    /// Waits until `by` supports this node. Cancel-safe.
    pub(crate) async fn wait_for_support_from(&self, by: NodeId) {
        let mut gained = self.gained.subscribe();
        // Cannot fail: `self` holds the sender.
        let _ = gained.wait_for(|()| self.support_from(by, Duration::ZERO).is_some()).await;
    }

    /// Returns the current period of support from `by`. Returns `None` if `by` does not support this node, or
    /// if its promise could expire within `remaining`.
    pub(crate) fn support_from(&self, by: NodeId, remaining: Duration) -> Option<SupportRun> {
        let peers = self.peers.read();
        let received = peers.get(&by)?.received.as_ref()?;
        (received.until > Instant::now() + remaining).then_some(received.run)
    }

    /// If this node currently supports a process on `node`, returns the epoch of that process.
    pub(crate) fn support_for(&self, node: NodeId) -> Option<ProcessEpoch> {
        let peers = self.peers.read();
        let given = peers.get(&node)?.given.as_ref()?;
        (given.until > Instant::now()).then_some(given.epoch)
    }

    /// Returns whether `node` is unfit, and this node's support for it has lapsed after `heard_at`. The node then no
    /// longer counts what this one acknowledged at that time.
    pub(crate) fn has_resigned(&self, node: NodeId, heard_at: Instant) -> bool {
        let since = self.peers.read().get(&node).and_then(|peer| Some(peer.given.as_ref()?.since));
        since.is_some_and(|since| since > heard_at) && self.judge.read().fitness_of(node) == Fitness::Unfit
    }

    /// Returns for how long this node has been without support from `by`.
    pub(crate) fn unsupported_for(&self, by: NodeId) -> Duration {
        let until = self.peers.read().get(&by).and_then(|peer| Some(peer.received.as_ref()?.until));
        until.unwrap_or(self.started_at).elapsed()
    }

    /// Returns the time since the node last responded to a ping, or `None` if it never has.
    pub(crate) fn last_heard(&self, node: NodeId) -> Option<Duration> {
        let heard_at = self.peers.read().get(&node)?.heard_at?;
        Some(heard_at.elapsed())
    }

    /// Returns the shortest time that pings to the node have lately needed, or `None` if it has never responded.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.read().get(&node)?.round_trip
    }

    /// Returns what a deadline must allow for the way to a node and back. A round trip can take twice its shortest time.
    pub(crate) fn travel_time(&self, node: NodeId) -> Duration {
        2 * self.round_trip(node).unwrap_or_default()
    }

    /// Returns how long a node needs to answer after one sync, or `None` if it does not answer at all.
    pub(crate) fn delay_of(&self, node: NodeId) -> Option<Duration> {
        let disk_wait = self.judge.read().disk_wait_of(node)?;
        Some(disk_wait + self.round_trip(node).unwrap_or_default())
    }

    /// Returns whether all promises made by earlier processes of this node have expired.
    pub(crate) fn may_vote(&self) -> bool {
        self.started_at.elapsed() > SUPPORT
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::runtime::Builder;
    use tokio::time::advance;

    use super::*;

    const L: NodeId = NodeId(1);
    const F: NodeId = NodeId(2);

    fn exchange(leader: &Liveness, follower: &Liveness) {
        for _ in 0..2 {
            let pong = follower.receive_ping(L, leader.ping(F)).expect("taken");
            leader.receive_pong(F, pong);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_stops_counting_on_a_promise_before_it_ends() {
        let (leader, follower) = (Liveness::new(L, ProcessEpoch(1)), Liveness::new(F, ProcessEpoch(1)));
        exchange(&leader, &follower);
        let ping = leader.ping(F);
        // A slow ping must not make the leader rely on the promise for longer.
        advance(Duration::from_millis(300)).await;
        leader.receive_pong(F, follower.receive_ping(L, ping).expect("taken"));
        let mut counted_on = false;
        for _ in 0..1000 {
            let counts = leader.support_from(F, Duration::ZERO).is_some();
            counted_on |= counts;
            assert!(!counts || follower.support_for(L) == Some(ProcessEpoch(1)));
            advance(Duration::from_millis(1)).await;
        }
        assert!(counted_on && follower.support_for(L).is_none());
    }

    #[test]
    fn a_promise_lasts_its_full_time_after_a_wait_for_the_lock() {
        let runtime =
            Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
        let _clock = runtime.enter();
        let (leader, follower) = (Liveness::new(L, ProcessEpoch(1)), Liveness::new(F, ProcessEpoch(1)));
        exchange(&leader, &follower);
        let ping = leader.ping(F);
        thread::scope(|scope| {
            let reader = follower.peers.read();
            scope.spawn(|| {
                let _clock = runtime.enter();
                follower.receive_ping(L, ping).expect("taken");
            });
            // The lock turns further readers away as soon as a writer waits for it.
            while follower.peers.try_read().is_some() {
                thread::yield_now();
            }
            runtime.block_on(advance(SUPPORT / 2));
            drop(reader);
        });
        runtime.block_on(advance(SUPPORT * 3 / 4));
        assert_eq!(follower.support_for(L), Some(ProcessEpoch(1)));
    }

    #[tokio::test(start_paused = true)]
    async fn an_expired_promise_changes_the_run_though_the_leader_saw_no_gap() {
        let (leader, follower) = (Liveness::new(L, ProcessEpoch(1)), Liveness::new(F, ProcessEpoch(1)));
        exchange(&leader, &follower);
        let first = leader.support_from(F, Duration::ZERO);
        advance(SUPPORT / 2).await;
        exchange(&leader, &follower);
        assert_eq!(leader.support_from(F, Duration::ZERO), first);
        // The ping is sent in time but arrives late.
        advance(SUPPORT / 2).await;
        let ping = leader.ping(F);
        advance(SUPPORT).await;
        let pong = follower.receive_ping(L, ping).expect("taken");
        leader.receive_pong(F, pong);
        exchange(&leader, &follower);
        assert_ne!(leader.support_from(F, Duration::ZERO), first);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_caller_is_woken_when_support_resumes_in_the_same_run() {
        let (leader, follower) = (Liveness::new(L, ProcessEpoch(1)), Liveness::new(F, ProcessEpoch(1)));
        exchange(&leader, &follower);
        let first = leader.support_from(F, Duration::ZERO);
        advance(SUPPORT * 3 / 4).await;
        // The ping arrives in time, but the response is late.
        let late = follower.receive_ping(L, leader.ping(F)).expect("taken");
        advance(SUPPORT / 2).await;
        assert_eq!(leader.support_from(F, Duration::ZERO), None);
        let told =
            async { tokio::join!(leader.wait_for_support_from(F), async { leader.receive_pong(F, late) }) };
        tokio::time::timeout(SUPPORT / 4, told).await.expect("the caller is woken");
        assert_eq!(leader.support_from(F, Duration::ZERO), first);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_does_not_hear_the_answers_loses_its_support() {
        let (leader, follower) = (Liveness::new(L, ProcessEpoch(1)), Liveness::new(F, ProcessEpoch(1)));
        exchange(&leader, &follower);
        assert!(follower.support_for(L).is_some());
        for _ in 0..20 {
            advance(SUPPORT / 10).await;
            follower.receive_ping(L, leader.ping(F)).expect("taken");
        }
        assert!(follower.support_for(L).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_lost_its_disk_and_has_an_earlier_clock_is_heard_once_its_old_promises_expired() {
        let (leader, follower) = (Liveness::new(L, ProcessEpoch(9)), Liveness::new(F, ProcessEpoch(9)));
        exchange(&leader, &follower);
        let old = leader.support_from(F, Duration::ZERO);
        let emptied = Liveness::new(L, ProcessEpoch(3));
        exchange(&leader, &emptied);
        assert_eq!(leader.support_from(F, Duration::ZERO), old, "the old promise still lasts");
        advance(SUPPORT + DRIFT).await;
        exchange(&leader, &emptied);
        let run = leader.support_from(F, Duration::ZERO);
        assert!(run.is_some() && run != old, "{run:?}");

        // The node with the wiped disk gets no support until the promise to its old process has expired.
        let emptied = Liveness::new(L, ProcessEpoch(3));
        assert!(emptied.ping(F).epoch < leader.ping(F).epoch);
        exchange(&leader, &follower);
        assert_eq!(follower.receive_ping(L, emptied.ping(F)), None);
        advance(SUPPORT + DRIFT).await;
        exchange(&emptied, &follower);
        assert_eq!(follower.support_for(L), Some(ProcessEpoch(3)));
        assert!(emptied.support_from(F, Duration::ZERO).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_replaced_process_gets_no_support_and_takes_none_from_its_successor() {
        let (old, new) = (Liveness::new(L, ProcessEpoch(4)), Liveness::new(F, ProcessEpoch(5)));
        let follower = Liveness::new(L, ProcessEpoch(1));
        exchange(&old, &follower);
        exchange(&new, &follower);
        assert_eq!(follower.receive_ping(L, old.ping(F)), None);
        assert_eq!(follower.support_for(L), Some(ProcessEpoch(5)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_process_votes_only_after_its_predecessors_promises_expired() {
        let follower = Liveness::new(L, ProcessEpoch(1));
        assert!(!follower.may_vote());
        advance(SUPPORT).await;
        assert!(!follower.may_vote());
        advance(Duration::from_millis(1)).await;
        assert!(follower.may_vote());
    }
}
