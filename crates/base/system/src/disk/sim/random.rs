//! Random number generator for the simulated disk.

use highwater_types::random::split_mix;

/// A seeded pseudorandom sequence.
#[derive(Debug, Clone)]
pub(super) struct SeededRandom(u64);

impl SeededRandom {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a uniformly distributed `u64`.
    pub(super) fn next(&mut self) -> u64 {
        split_mix(&mut self.0)
    }

    /// Returns a number below `bound`, which must be at least 1. The modulo bias is negligible for tests.
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    /// Returns `true` or `false` with equal probability.
    pub(super) fn coin(&mut self) -> bool {
        self.next() & 1 == 0
    }
}
