//! Lasting conditions under which a majority is still intact, and must go on: slowness, and one node out of service.

use std::time::Duration;

use crate::seeded_random::SeededRandom;

/// The run ends its hardship earlier, once all checks have passed.
pub(crate) const LASTS_MAX: Duration = Duration::from_secs(1800);
/// The slowest sync and the longest round trip with which the guarantees promise progress.
const SYNC_MS_MAX: u64 = 3000;
const ROUND_TRIP_MS_MAX: u64 = 300;

/// The field names are part of the trace.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hardship {
    pub(crate) slowness: Slowness,
    pub(crate) outage: Outage,
    /// Index of the machine with the outage.
    pub(crate) index: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slowness {
    None,
    /// The machine after the one with the outage has a slow disk.
    OneDisk {
        sync_ms: u64,
    },
    AllDisks {
        sync_ms: u64,
    },
    AllLinks {
        round_trip_ms: u64,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    Killed,
    FullDisk,
}

impl Hardship {
    /// Eight consecutive seeds have all pairs of a slowness and an outage. Half of the delays are at their limit.
    pub(crate) fn of_seed(seed: u64) -> Self {
        let chance = SeededRandom::new(seed, "hardship");
        let up_to = |max: u64| chance.within(max / 10..2 * max).min(max);
        let slowness = match seed % 4 {
            0 => Slowness::None,
            1 => Slowness::OneDisk { sync_ms: up_to(SYNC_MS_MAX) },
            2 => Slowness::AllDisks { sync_ms: up_to(SYNC_MS_MAX) },
            _ => Slowness::AllLinks { round_trip_ms: up_to(ROUND_TRIP_MS_MAX) },
        };
        let outage = if seed % 8 < 4 { Outage::Killed } else { Outage::FullDisk };
        Self { slowness, outage, index: chance.below(3) as usize }
    }
}
