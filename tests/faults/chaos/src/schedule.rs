//! Determines the faults of a run: their kind, order, duration and target. The schedule depends only on the
//! seed, the allowed kinds of faults and the bounds. The same values therefore produce the same faults, but the
//! exact timing may differ, and a fault that targets a leader may hit another node.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt, SeedableRng};

use crate::cluster::NODES;
use crate::test_partition::TestPartition;

/// Number of leader kills per round. Every other kind of fault occurs once per round.
const KILLS_PER_ROUND: usize = 3;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// Kills a node with `kill -9`, then restarts it.
    Kill,
    /// Cuts a node off from the other nodes.
    Isolate,
    /// Blocks one direction of a node's traffic.
    OneWay,
    /// Cuts the link between two nodes. Both can still reach the third.
    Link,
    /// Repeatedly isolates a node for short periods.
    Flap,
    /// Drops a percentage of all packets sent to nodes.
    Loss,
    /// Pauses a node. Its connections stay open.
    Pause,
    /// Pauses two nodes at once for two or three seconds, several times.
    Outages,
    /// Restarts all nodes, one at a time.
    Rolling,
    /// Cuts power to all nodes.
    Power,
    /// Cuts power to one node.
    PowerOfOne,
    /// Fills a node's disk.
    FullDisk,
    /// Makes a node's syncs fail, and discards its unsynced data.
    FailedSync,
    /// Makes a node's clock jump, and later jump back.
    Clock,
    /// Kills, pauses or isolates a member of the consumer group. No node is affected.
    Member,
    /// Replaces the certificates of all nodes. Only in runs with TLS.
    Renew,
    /// Starts a twin of a node, restarts each node as soon as the cluster calls that safe, and boots one without its data.
    Operator,
    /// Makes the syncs of a node's journal hang.
    HungDisk,
    /// Delays each sync of a node's journal.
    SlowDisk,
    /// Blocks the connections that a node opens to the other nodes.
    NoDialOut,
    /// Blocks the connections that the other nodes open to a node.
    NoDialIn,
    /// Drops large packets between a node and the other nodes.
    LargePackets,
    /// Drops everything that is sent to a node's ports for clients.
    ClientPorts,
    /// Like [`Self::Link`], but lasts until clients make progress.
    LastingLink,
    /// Cuts a node off from the other nodes, but not from clients, until they make progress.
    CutOff,
    /// Sets a node's clock a year ahead.
    YearAhead,
    /// Restarts a node with an earlier copy of its data directory.
    OldCopy,
}

impl FaultKind {
    /// All kinds of faults.
    pub const ALL: [Self; 27] = [
        Self::Kill,
        Self::Isolate,
        Self::OneWay,
        Self::Link,
        Self::Flap,
        Self::Loss,
        Self::Pause,
        Self::Outages,
        Self::Rolling,
        Self::Power,
        Self::PowerOfOne,
        Self::FullDisk,
        Self::FailedSync,
        Self::Clock,
        Self::Member,
        Self::Renew,
        Self::Operator,
        Self::HungDisk,
        Self::SlowDisk,
        Self::NoDialOut,
        Self::NoDialIn,
        Self::LargePackets,
        Self::ClientPorts,
        Self::LastingLink,
        Self::CutOff,
        Self::YearAhead,
        Self::OldCopy,
    ];

    /// Returns whether a machine half works during this fault. Such a fault lasts until clients have made progress.
    pub fn is_half_working(self) -> bool {
        matches!(
            self,
            Self::HungDisk
                | Self::SlowDisk
                | Self::NoDialOut
                | Self::NoDialIn
                | Self::LargePackets
                | Self::ClientPorts
                | Self::LastingLink
                | Self::CutOff
                | Self::YearAhead
                | Self::OldCopy
        )
    }

    /// Returns whether the fault needs libfaketime.
    pub fn changes_clock(self) -> bool {
        matches!(self, Self::Clock | Self::YearAhead)
    }

    /// Returns whether the fault needs strace.
    pub fn changes_syncs(self) -> bool {
        matches!(self, Self::FailedSync | Self::HungDisk | Self::SlowDisk)
    }

    /// Returns the name used on the command line and in the output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Isolate => "isolate",
            Self::OneWay => "one-way",
            Self::Link => "link",
            Self::Flap => "flap",
            Self::Loss => "loss",
            Self::Pause => "pause",
            Self::Outages => "outages",
            Self::Rolling => "rolling",
            Self::Power => "power",
            Self::PowerOfOne => "power-of-one",
            Self::FullDisk => "full-disk",
            Self::FailedSync => "failed-sync",
            Self::Clock => "clock",
            Self::Member => "member",
            Self::Renew => "renew",
            Self::Operator => "operator",
            Self::HungDisk => "hung-disk",
            Self::SlowDisk => "slow-disk",
            Self::NoDialOut => "no-dial-out",
            Self::NoDialIn => "no-dial-in",
            Self::LargePackets => "large-packets",
            Self::ClientPorts => "client-ports",
            Self::LastingLink => "lasting-link",
            Self::CutOff => "cut-off",
            Self::YearAhead => "year-ahead",
            Self::OldCopy => "old-copy",
        }
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = Self::ALL.map(Self::name);
        let found = Self::ALL.into_iter().find(|kind| kind.name() == text);
        found.ok_or_else(|| format!("there is no fault {text:?}; there are {}", names.join(", ")))
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Target node of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Node that leads this partition when the fault starts.
    LeaderOf(TestPartition),
    /// Node that coordinates the consumer group when the fault starts.
    Coordinator,
    /// Node with this ID.
    Node(u8),
}

/// A scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Kind of fault.
    pub kind: FaultKind,
    /// Affected node. If the fault affects all nodes, this is the first one.
    pub target: Target,
    /// Duration of the fault. Ignored by faults with a fixed duration.
    pub duration: Duration,
    /// Seed for all other details of the fault.
    pub seed: u64,
}

/// Range of fault durations, and number of leader kills per round.
#[derive(Debug, Clone)]
pub struct Bounds {
    /// Minimum duration of a fault.
    pub duration_min: Duration,
    /// Maximum duration of a fault.
    pub duration_max: Duration,
    /// Number of leader kills per round.
    pub kills_per_round: usize,
}

impl Bounds {
    /// Returns the bounds for `--short` runs.
    pub fn short() -> Self {
        let millis = Duration::from_millis;
        Self { duration_min: millis(1500), duration_max: millis(2500), kills_per_round: 1 }
    }

    /// Returns the bounds for all other runs.
    pub fn long() -> Self {
        let seconds = Duration::from_secs;
        Self { duration_min: seconds(1), duration_max: seconds(12), kills_per_round: KILLS_PER_ROUND }
    }
}

/// An endless sequence of rounds. Each round contains every allowed kind of fault, in random order.
pub struct Schedule {
    random: SmallRng,
    kinds: Vec<FaultKind>,
    bounds: Bounds,
    round: Vec<FaultKind>,
}

impl Schedule {
    /// Creates the schedule for a seed and the allowed kinds of faults.
    pub fn new(seed: u64, kinds: &[FaultKind], bounds: Bounds) -> Self {
        let (random, kinds) = (SmallRng::seed_from_u64(seed), kinds.to_vec());
        Self { random, kinds, bounds, round: Vec::new() }
    }

    /// Returns the number of faults in a round.
    pub fn round_len(&self) -> usize {
        self.whole_round().len()
    }

    fn whole_round(&self) -> Vec<FaultKind> {
        let times = |kind| if kind == FaultKind::Kill { self.bounds.kills_per_round } else { 1 };
        self.kinds.iter().flat_map(|kind| std::iter::repeat_n(*kind, times(*kind))).collect()
    }
}

impl Iterator for Schedule {
    type Item = Fault;

    fn next(&mut self) -> Option<Fault> {
        if self.round.is_empty() {
            self.round = self.whole_round();
            self.round.shuffle(&mut self.random);
        }
        let kind = self.round.pop()?;
        let partitions: Vec<TestPartition> = TestPartition::all().collect();
        // Most faults target leaders and coordinators, because the cluster depends on them the most.
        let target = if kind != FaultKind::Kill && self.random.random_bool(0.3) {
            Target::Node(NODES[self.random.random_range(0..NODES.len())])
        } else if self.random.random_bool(0.4) {
            Target::Coordinator
        } else {
            Target::LeaderOf(partitions[self.random.random_range(0..partitions.len())])
        };
        let duration = self.random.random_range(self.bounds.duration_min..=self.bounds.duration_max);
        Some(Fault { kind, target, duration, seed: self.random.random() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_faults_and_another_seed_has_others() {
        let plan = |seed| Schedule::new(seed, &FaultKind::ALL, Bounds::long()).take(40).collect::<Vec<_>>();
        assert_eq!(plan(1), plan(1));
        assert_ne!(plan(1), plan(2));
    }

    #[test]
    fn every_round_has_every_fault() {
        let mut schedule = Schedule::new(3, &FaultKind::ALL, Bounds::long());
        for _ in 0..3 {
            let round: Vec<Fault> =
                schedule.by_ref().take(FaultKind::ALL.len() + KILLS_PER_ROUND - 1).collect();
            for kind in FaultKind::ALL {
                assert!(round.iter().any(|fault| fault.kind == kind), "{kind} is missing");
            }
        }
    }

    #[test]
    fn every_name_is_parsed_and_the_error_for_another_name_lists_all() {
        for kind in FaultKind::ALL {
            assert_eq!(kind.name().parse(), Ok(kind));
        }
        let error = "kil".parse::<FaultKind>().expect_err("no fault");
        assert!(error.contains("kill, isolate"), "{error}");
    }
}
