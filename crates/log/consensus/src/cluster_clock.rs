//! The time by which a node expires data: the time that a majority of the nodes agrees on (R24).
//!
//! Every clock is kept as its distance from this process's monotonic clock, to which the time of a suspend is added.
//! That distance changes only when a clock jumps.
//!
//! | situation | the node's time |
//! | --- | --- |
//! | a majority of the machines' clocks agree | theirs |
//! | no majority, but this node or a peer has had one | continues from that time by the monotonic clock |
//! | no majority since they started | the earliest clock that is not before the last agreed time. It is not trusted |
//! | a single node | its machine's clock, but a jump counts only after [`DISTRUST`] |
//!
//! A start cannot tell a long stop from a clock that is ahead. For [`DISTRUST`], records therefore expire as if the node
//! had never stopped, unless a peer that has kept running knows the time. A stop of more than [`PLAUSIBLE_STOP_MS`]
//! counts as a jump altogether.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::directory::last_time::LastTime;
use highwater_types::limits::CLOCK_TOLERANCE_MS;
use highwater_types::{Clock, NodeId, TimestampMs};
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::Vitals;

/// Time for which a single node ignores a jump. An operator needs that long to act on an alert.
const DISTRUST: Duration = Duration::from_secs(3600);
/// Longer than a restart, and shorter than the hour by which a wrong time zone puts a clock ahead.
const BRIEF_STOP_MS: i64 = 10 * 60_000;
/// A jump also delays messages, and raises an alert. A node that was off for a holiday needs neither.
const PLAUSIBLE_STOP_MS: i64 = 30 * 86_400_000;
/// A silent node's clock may have been corrected since.
const READING_LASTS: Duration = Duration::from_secs(2);

/// What is wrong with this machine's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockFault {
    /// Negative if the clock is behind.
    pub ahead_ms: i64,
    /// What the clock differs from.
    pub reference: ClockReference,
}

/// What a machine's clock is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockReference {
    /// The time of a majority, which the node uses.
    Majority,
    /// A single node's time before a jump, which it uses for this much longer.
    BeforeJump(Duration),
    /// Another node's clock. Nobody knows which is right.
    Node(NodeId),
}

pub(crate) struct ClusterClock {
    machine: Arc<dyn Clock>,
    origin: Instant,
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    /// The distances for [`Clock::now`] and [`Clock::latest`].
    now: i64,
    latest: i64,
    /// The last agreed time before this process started, if it is known. A clock with a lower distance is wrong.
    floor: Option<i64>,
    /// The distance of the time at which the previous process stopped, while [`Clock::trusted`] continues from there.
    stopped: Option<i64>,
    /// Whether `now` goes back to a majority of several nodes.
    is_agreed: bool,
    /// The other nodes of the cluster, dead or alive. `None` until they are known.
    peers: Option<BTreeSet<NodeId>>,
    is_alone: bool,
    jumped_at: Option<Instant>,
    fault: Option<ClockFault>,
    readings: BTreeMap<NodeId, Reading>,
}

#[derive(Clone, Copy)]
struct Reading {
    machine: i64,
    agreed: Option<i64>,
    at: Instant,
}

fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= CLOCK_TOLERANCE_MS
}

/// Returns when the previous process stopped. Its machine's time counts once the clock has stayed ahead of it for
/// [`DISTRUST`]. A laptop whose node never runs for an hour would otherwise fall further behind each day.
fn stop_time(last: LastTime, now: TimestampMs) -> TimestampMs {
    if last.machine <= now.before(DISTRUST) { last.machine.max(last.trusted) } else { last.trusted }
}

impl ClusterClock {
    pub(crate) fn new(machine: Arc<dyn Clock>, last: Option<LastTime>) -> Self {
        let suspended_ms = machine.suspended().as_millis().try_into().unwrap_or(u64::MAX);
        let latest = machine.now().0.saturating_sub_unsigned(suspended_ms);
        let stopped = last.map(|last| stop_time(last, machine.now()).0.saturating_sub_unsigned(suspended_ms));
        let stopped_for_over = |limit_ms| stopped.filter(|stopped| latest.saturating_sub(*stopped) > limit_ms);
        if let Some(stopped) = stopped_for_over(BRIEF_STOP_MS) {
            tracing::info!(
                last_run = %TimestampMs(stopped).date(),
                clock = %TimestampMs(latest).date(),
                "for up to an hour, retention ignores the time since the last run; if the clock is wrong, correct it now"
            );
        }
        Self {
            machine,
            origin: Instant::now(),
            state: RwLock::new(State {
                now: stopped_for_over(PLAUSIBLE_STOP_MS).unwrap_or(latest),
                latest,
                stopped: stopped_for_over(BRIEF_STOP_MS),
                floor: last
                    .map(|last| last.trusted.0.saturating_sub_unsigned(CLOCK_TOLERANCE_MS + suspended_ms)),
                ..State::default()
            }),
        }
    }

    /// Notes the clocks in the answer to a ping that was sent at `asked_at`. They count at once, because the same answer
    /// may let this node serve as a leader.
    pub(crate) fn hear(&self, node: NodeId, vitals: &Vitals, asked_at: Instant) {
        let reading = Reading {
            machine: self.distance(vitals.machine_time),
            agreed: vitals.agreed_time.map(|time| self.distance(time)),
            at: asked_at,
        };
        let mut state = self.state.write();
        state.readings.insert(node, reading);
        if reading.agreed.is_some() {
            state.stopped = None;
        }
        state.decide(self.distance(self.machine.now()));
    }

    /// Decides anew what time it is. `peers` are all other nodes of the cluster, dead or alive.
    pub(crate) fn compare(&self, peers: &BTreeSet<NodeId>) {
        let mut state = self.state.write();
        state.peers = Some(peers.clone());
        if self.origin.elapsed() >= DISTRUST {
            state.stopped = None;
        }
        state.decide(self.distance(self.machine.now()));
    }

    pub(crate) fn machine_time(&self) -> TimestampMs {
        self.machine.now()
    }

    /// Returns the time if a majority stands behind it.
    pub(crate) fn agreed(&self) -> Option<TimestampMs> {
        let state = self.state.read();
        (state.is_agreed && state.stopped.is_none()).then(|| self.time_at(state.now))
    }

    /// Returns what the next process should know, once the node trusts a time.
    pub(crate) fn last_time(&self) -> Option<LastTime> {
        Some(LastTime { trusted: self.trusted()?, machine: self.machine_time() })
    }

    pub(crate) fn fault(&self) -> Option<ClockFault> {
        self.state.read().fault
    }

    fn uptime_ms(&self) -> i64 {
        (self.origin.elapsed() + self.machine.suspended()).as_millis().try_into().unwrap_or(i64::MAX)
    }

    fn distance(&self, time: TimestampMs) -> i64 {
        time.0.saturating_sub(self.uptime_ms())
    }

    /// Checks the machine's clock at each use, so that a jump cannot act before the next comparison.
    fn time_at(&self, distance: i64) -> TimestampMs {
        let (machine, expected) = (self.machine.now(), distance.saturating_add(self.uptime_ms()));
        if agree(machine.0, expected) { machine } else { TimestampMs(expected) }
    }
}

impl State {
    fn decide(&mut self, own: i64) {
        let Some(peers) = &self.peers else { return };
        self.readings.retain(|node, _| peers.contains(node));
        let nodes = 1 + peers.len();
        self.is_alone = nodes == 1;
        if self.is_alone {
            self.follow_machine(own)
        } else {
            self.follow_majority(own, nodes)
        }
        assert!(
            self.now <= self.latest,
            "the latest time {} is before the current one {}",
            self.latest,
            self.now
        );
    }

    fn follow_machine(&mut self, own: i64) {
        let left = DISTRUST.saturating_sub(self.jumped_at.get_or_insert_with(Instant::now).elapsed());
        if agree(own, self.now) || left.is_zero() {
            (self.now, self.jumped_at) = (own, None);
        }
        (self.latest, self.is_agreed) = (self.now.max(own), false);
        self.fault = fault(own, self.now, ClockReference::BeforeJump(left));
    }

    fn follow_majority(&mut self, own: i64, nodes: usize) {
        let readings = self.readings.iter().map(|(node, reading)| (*node, *reading));
        let readings: Vec<_> = readings.filter(|(_, reading)| reading.at.elapsed() < READING_LASTS).collect();
        assert!(readings.len() < nodes, "{} other clocks have a say among {nodes} nodes", readings.len());
        let clocks = || std::iter::once(own).chain(readings.iter().map(|(_, reading)| reading.machine));
        let majority =
            clocks().find(|clock| clocks().filter(|other| agree(*clock, *other)).count() * 2 > nodes);
        let agreed = majority
            .or(self.is_agreed.then_some(self.now))
            .or_else(|| readings.iter().filter_map(|(_, reading)| reading.agreed).min());
        (self.is_agreed, self.jumped_at) = (agreed.is_some(), None);
        // A delay that is counted from a clock far behind would be over once the nodes agree.
        let earliest = clocks().chain([self.now]).filter(|clock| Some(*clock) > self.floor).min();
        self.now = agreed.or(earliest).or(self.floor).unwrap_or(self.now);
        self.latest = agreed.unwrap_or_else(|| clocks().fold(self.now, i64::max));
        self.fault = match agreed {
            Some(agreed) => fault(own, agreed, ClockReference::Majority),
            None => readings
                .iter()
                .find_map(|(node, reading)| fault(own, reading.machine, ClockReference::Node(*node))),
        };
    }
}

fn fault(own: i64, other: i64, reference: ClockReference) -> Option<ClockFault> {
    (!agree(own, other)).then(|| ClockFault { ahead_ms: own.saturating_sub(other), reference })
}

impl Clock for ClusterClock {
    fn now(&self) -> TimestampMs {
        self.time_at(self.state.read().now)
    }

    fn latest(&self) -> TimestampMs {
        let state = self.state.read();
        let latest = self.time_at(state.latest);
        // The clock may have jumped since the last comparison, and no majority says that it is wrong.
        if state.is_agreed { latest } else { latest.max(self.machine.now()) }
    }

    fn trusted(&self) -> Option<TimestampMs> {
        let state = self.state.read();
        let distance = state.stopped.map_or(state.now, |stopped| stopped.min(state.now));
        (state.is_agreed || state.is_alone).then(|| self.time_at(distance))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use tokio::time::advance;

    use super::*;

    const YEAR: i64 = 365 * 86_400_000;
    const RIGHT: i64 = 50 * YEAR;
    const LAST_RUN: i64 = RIGHT - 60_000;

    struct Machine(AtomicI64);

    impl Clock for Machine {
        fn now(&self) -> TimestampMs {
            TimestampMs(self.0.load(Ordering::Relaxed))
        }
    }

    fn started_at(time: i64) -> (Arc<Machine>, ClusterClock) {
        let machine = Arc::new(Machine(time.into()));
        let last = LastTime { trusted: TimestampMs(LAST_RUN), machine: TimestampMs(LAST_RUN) };
        (machine.clone(), ClusterClock::new(machine, Some(last)))
    }

    fn hear(clock: &ClusterClock, node: u64, machine: i64, agreed: Option<i64>) {
        let vitals = Vitals {
            machine_time: TimestampMs(machine),
            agreed_time: agreed.map(TimestampMs),
            ..Vitals::of_healthy_node()
        };
        clock.compare(&[NodeId(2), NodeId(3)].into());
        clock.hear(NodeId(node), &vitals, Instant::now());
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_counts_only_once_a_majority_has_made_it() {
        for jump in [YEAR, -YEAR] {
            let (machine, clock) = started_at(RIGHT);
            hear(&clock, 2, RIGHT, None);
            machine.0.fetch_add(jump, Ordering::Relaxed);
            assert_eq!(clock.now().0, RIGHT, "not even until the next comparison");
            hear(&clock, 2, RIGHT, None);
            assert_eq!((clock.trusted(), clock.latest().0), (Some(TimestampMs(RIGHT)), RIGHT));
            assert_eq!(clock.fault(), Some(ClockFault { ahead_ms: jump, reference: ClockReference::Majority }));
            hear(&clock, 3, RIGHT + jump, None);
            assert_eq!((clock.now().0, clock.fault()), (RIGHT + jump, None));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_starts_with_a_wrong_clock_trusts_no_time_until_a_peer_knows_it() {
        let (_, clock) = started_at(RIGHT + YEAR);
        assert_eq!(clock.trusted(), None);
        hear(&clock, 2, RIGHT, None);
        assert_eq!((clock.trusted(), clock.now().0, clock.latest().0), (None, LAST_RUN, RIGHT + YEAR));
        assert_eq!(clock.fault().unwrap().reference, ClockReference::Node(NodeId(2)));
        hear(&clock, 2, RIGHT, Some(RIGHT));
        assert_eq!(clock.trusted(), Some(TimestampMs(RIGHT)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_behind_the_last_agreed_time_loses_a_tie() {
        for (own, other) in [(RIGHT, RIGHT - YEAR), (RIGHT - YEAR, RIGHT)] {
            let (_, clock) = started_at(own);
            hear(&clock, 2, other, None);
            assert_eq!((clock.trusted(), clock.now().0), (None, RIGHT));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_with_a_clock_that_is_ahead_expires_nothing_for_an_hour() {
        for (ahead, is_jump) in [(YEAR, true), (YEAR / 52, false)] {
            let (machine, clock) = started_at(RIGHT + ahead);
            clock.compare(&BTreeSet::new());
            assert_eq!((clock.trusted(), clock.latest().0), (Some(TimestampMs(LAST_RUN)), RIGHT + ahead));
            assert_eq!((clock.now().0 == LAST_RUN, clock.fault().is_some()), (is_jump, is_jump));
            advance(DISTRUST).await;
            machine.0.fetch_add(3_600_000, Ordering::Relaxed);
            clock.compare(&BTreeSet::new());
            assert_eq!((clock.trusted(), clock.fault()), (Some(TimestampMs(RIGHT + ahead + 3_600_000)), None));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn short_runs_believe_a_later_time_once_it_has_lasted_for_an_hour() {
        let (machine, mut clock) = started_at(RIGHT + YEAR);
        for (passed_ms, trusted) in [(60_000, LAST_RUN), (3_600_000, RIGHT + YEAR + 60_000)] {
            clock.compare(&BTreeSet::new());
            let last = clock.last_time();
            machine.0.fetch_add(passed_ms, Ordering::Relaxed);
            clock = ClusterClock::new(machine.clone(), last);
            clock.compare(&BTreeSet::new());
            assert_eq!(clock.trusted(), Some(TimestampMs(trusted)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_that_starts_with_a_later_time_waits_too_unless_a_peer_has_kept_running() {
        let (_, clock) = started_at(RIGHT + YEAR);
        hear(&clock, 2, RIGHT + YEAR, None);
        assert_eq!((clock.trusted(), clock.agreed()), (Some(TimestampMs(LAST_RUN)), None));
        hear(&clock, 3, RIGHT + YEAR, Some(RIGHT + YEAR));
        assert_eq!(clock.trusted(), Some(TimestampMs(RIGHT + YEAR)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspend_is_no_jump() {
        struct Laptop(AtomicI64);
        impl Clock for Laptop {
            fn now(&self) -> TimestampMs {
                TimestampMs(RIGHT + self.0.load(Ordering::Relaxed))
            }
            fn suspended(&self) -> Duration {
                Duration::from_millis(self.0.load(Ordering::Relaxed).unsigned_abs())
            }
        }
        let laptop = Arc::new(Laptop(YEAR.into()));
        let clock = ClusterClock::new(laptop.clone(), None);
        for years in 1..=2 {
            laptop.0.store(years * YEAR, Ordering::Relaxed);
            clock.compare(&BTreeSet::new());
            assert_eq!((clock.trusted(), clock.fault()), (Some(laptop.now()), None));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_node_stamps_with_a_later_time_at_once() {
        let (machine, clock) = started_at(RIGHT);
        clock.compare(&BTreeSet::new());
        machine.0.fetch_add(YEAR, Ordering::Relaxed);
        assert_eq!((clock.now().0, clock.latest().0), (RIGHT, RIGHT + YEAR));
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_node_believes_a_jump_after_an_hour() {
        let (machine, clock) = started_at(RIGHT);
        machine.0.fetch_add(YEAR, Ordering::Relaxed);
        clock.compare(&BTreeSet::new());
        assert_eq!((clock.trusted(), clock.latest().0), (Some(TimestampMs(RIGHT)), RIGHT + YEAR));
        assert_eq!(clock.fault().unwrap().reference, ClockReference::BeforeJump(DISTRUST));
        advance(DISTRUST).await;
        clock.compare(&BTreeSet::new());
        assert_eq!((clock.now().0, clock.fault()), (RIGHT + YEAR, None));
    }
}
