//! Generates incarnations for this node's replicas.
//!
//! Within a process, the generator counts up. A later process has a greater epoch and therefore starts at a higher
//! number. The greater of two incarnations of a replica is thus the newer one.

use highwater_types::{Incarnation, ProcessEpoch};
use parking_lot::Mutex;

/// Number of incarnations reserved for each epoch. Epochs count milliseconds, so a process would have to
/// generate over a million incarnations per millisecond to overlap with the next process.
const PER_EPOCH: u64 = 1 << 20;

/// Generates incarnations for one process.
pub(crate) struct IncarnationGenerator {
    last: Mutex<u64>,
}

impl IncarnationGenerator {
    pub(crate) fn new(epoch: ProcessEpoch) -> Self {
        Self { last: Mutex::new(epoch.0.saturating_mul(PER_EPOCH)) }
    }

    /// Returns a new incarnation for a replica whose current incarnation is `own`. No replica on this node has
    /// ever used the returned incarnation.
    pub(crate) fn next(&self, own: Option<Incarnation>) -> Incarnation {
        let mut last = self.last.lock();
        *last = own.map_or(*last, |own| own.0.max(*last)).saturating_add(1);
        Incarnation(*last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnations_grow_within_a_process_and_across_restarts() {
        // The last epoch is in the year 2500.
        let epochs = [0, 1, 2, 1_700_000_000_000, 16_700_000_000_000];
        let mut drawn = Vec::new();
        for epoch in epochs {
            let process = IncarnationGenerator::new(ProcessEpoch(epoch));
            drawn.extend([None, drawn.last().copied(), None, None].map(|own| process.next(own)));
        }
        assert!(drawn.windows(2).all(|pair| pair[0] < pair[1]), "{drawn:?}");
        // This incarnation is too high because the clock was once ahead.
        let process = IncarnationGenerator::new(ProcessEpoch(7));
        let ahead = Incarnation(1 << 60);
        assert!(process.next(Some(ahead)) > ahead && process.next(None) > ahead);
    }
}
