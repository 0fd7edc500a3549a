//! Kinds of faults, and the schedule derived from a seed.

use std::time::Duration;

use crate::seeded_random::SeededRandom;

/// A kind of fault. The variant names are part of the trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum FaultKind {
    /// A node's process is killed. The page cache survives.
    Kill,
    /// A machine loses power.
    PowerCut,
    /// A machine loses power during a disk operation.
    CutInWrite,
    /// All machines lose power simultaneously.
    Blackout,
    /// A node is stopped gracefully and started again.
    Restart,
    /// A machine is cut off from all others.
    Isolate,
    /// A machine is cut off from the other nodes. Clients can still reach it.
    Minority,
    /// Two machines are cut off from each other.
    CutPair,
    /// Messages between two machines are lost in one direction.
    OneWay,
    /// A machine is repeatedly cut off for a short time.
    Flap,
    /// Messages between two machines are held back for a while.
    Hold,
    /// Messages between two machines are slow.
    SlowLink,
    /// A few messages between two machines are lost.
    Drop,
    /// A disk's syncs are slow.
    SlowDisk,
    /// A sync fails.
    FailedSync,
    /// A disk is full.
    FullDisk,
    /// A wall clock jumps.
    ClockJump,
    /// A machine loses all of its data. This happens at most once per run.
    EmptyDisk,
    /// A bit flips on a disk. At most one disk per run is corrupted or emptied.
    BitFlip,
    /// A node is killed, and a bit flips in a recent batch of each of its partitions. It can hit all nodes, but no batch
    /// twice. The mix draws it only if no fault may cost a disk, which could have the last copy.
    DamagedBatches,
    /// A node's process takes no step for a while. Its connections stay open. Only the mix draws it.
    Pause,
}

impl FaultKind {
    /// The kinds from which a seed draws.
    pub(crate) const ALL: [Self; 19] = [
        Self::Kill,
        Self::PowerCut,
        Self::CutInWrite,
        Self::Blackout,
        Self::Restart,
        Self::Isolate,
        Self::Minority,
        Self::CutPair,
        Self::OneWay,
        Self::Flap,
        Self::Hold,
        Self::SlowLink,
        Self::Drop,
        Self::SlowDisk,
        Self::FailedSync,
        Self::FullDisk,
        Self::ClockJump,
        Self::EmptyDisk,
        Self::BitFlip,
    ];
}

impl FaultKind {
    /// Returns whether a node can lose all its data. Only a topic with three replicas then keeps an intact majority.
    pub(crate) fn may_cost_a_disk(self) -> bool {
        matches!(self, Self::EmptyDisk | Self::BitFlip)
    }

    /// Returns whether the fault terminates a node's process.
    pub(crate) fn stops_node(self) -> bool {
        matches!(
            self,
            Self::Kill
                | Self::PowerCut
                | Self::CutInWrite
                | Self::Restart
                | Self::FailedSync
                | Self::EmptyDisk
                | Self::BitFlip
                | Self::DamagedBatches
        )
    }

    /// Returns whether the fault breaks or delays connections, or slows nodes down.
    pub(crate) fn disturbs_connections(self) -> bool {
        matches!(
            self,
            Self::Isolate
                | Self::Minority
                | Self::CutPair
                | Self::OneWay
                | Self::Flap
                | Self::Hold
                | Self::SlowLink
                | Self::Drop
                | Self::SlowDisk
                | Self::FullDisk
                | Self::Pause
        )
    }
}

/// Kinds and frequency of the faults injected for a seed. The field names are part of the trace.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    pub(crate) kinds: Vec<FaultKind>,
    /// Maximum time between two faults.
    pub(crate) gap_ms_max: u64,
    /// Maximum duration of a fault.
    pub(crate) lasts_ms_max: u64,
    /// Length of the period in which faults are injected.
    pub(crate) length: Duration,
    /// True if only the first node's clock jumps, so that nothing may expire early.
    pub(crate) has_one_wrong_clock: bool,
}

impl Schedule {
    /// Picks a random subset of the fault kinds, or uses `only` if it is not empty. A run does not inject all
    /// kinds, because some faults would hide the effects of others.
    pub(crate) fn draw(seed: u64, only: &[FaultKind]) -> Self {
        let chance = SeededRandom::new(seed, "schedule");
        let one_in = chance.within(1..5);
        let kinds: Vec<FaultKind> = FaultKind::ALL.into_iter().filter(|_| chance.one_in(one_in)).collect();
        let kinds = if only.is_empty() { kinds } else { only.to_vec() };
        Self {
            kinds,
            gap_ms_max: *chance.pick(&[700, 1500, 4000]),
            lasts_ms_max: *chance.pick(&[200, 1000, 4000]),
            length: Duration::from_millis(chance.within(5_000..15_000)),
            has_one_wrong_clock: false,
        }
    }
}
