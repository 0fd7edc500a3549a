//! Faults with which a machine half works. A run has one of them, on one node, and no other fault.

use std::time::Duration;

/// Time under load before the impairment. An old copy of a disk lacks the writes of this time.
pub(crate) const LEAD_IN: Duration = Duration::from_secs(3);
/// Duration of an impairment. Long enough to notice a stall that begins only after the node has given way.
pub(crate) const LASTS_MS: u64 = 25_000;

/// What is wrong with the machine. The variant names are part of the trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Impairment {
    /// A sync of the journal does not return.
    HungDisk,
    /// Each sync of the journal takes about a second.
    SlowDisk,
    /// Connections from the node to the other nodes carry nothing. Those in the other direction work.
    CannotDial,
    /// The reverse of `CannotDial`.
    CannotBeDialed,
    /// Large packets between the node and the other nodes are lost, as with a wrong MTU.
    LargePacketsLost,
    /// The node is cut off from one other node.
    PairCut,
    /// The node is cut off from all nodes, but not from clients.
    CutOff,
    ClockAhead,
    ClockBehind,
    /// The node restarts with an earlier snapshot of its disk.
    OldCopy,
}

impl Impairment {
    const ALL: [Self; 10] = [
        Self::HungDisk,
        Self::SlowDisk,
        Self::CannotDial,
        Self::CannotBeDialed,
        Self::LargePacketsLost,
        Self::PairCut,
        Self::CutOff,
        Self::ClockAhead,
        Self::ClockBehind,
        Self::OldCopy,
    ];

    /// Consecutive seeds take the kinds in turn, so that ten seeds cover all of them.
    pub(crate) fn of_seed(seed: u64) -> Self {
        Self::ALL[usize::try_from(seed % Self::ALL.len() as u64).unwrap_or(0)]
    }
}
