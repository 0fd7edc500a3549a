//! Random numbers derived from the seed. Each purpose has its own generator, so an additional draw for one
//! purpose does not affect the others.

use highwater_types::Random;
use parking_lot::Mutex;
use std::ops::Range;

/// A random number generator (SplitMix64).
pub(crate) struct SeededRandom(Mutex<u64>);

impl SeededRandom {
    /// Creates a generator. Generators with the same seed but different purposes return different numbers.
    pub(crate) fn new(seed: u64, purpose: &str) -> Self {
        let mix = |state: u64, byte: u8| (state ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        let state = purpose.bytes().fold(seed ^ 0xcbf2_9ce4_8422_2325, mix);
        Self(Mutex::new(state))
    }

    /// Returns a random number below `bound`, which must be at least 1.
    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Returns a random number in the range, which must not be empty.
    pub(crate) fn within(&self, range: Range<u64>) -> u64 {
        range.start + self.below(range.end - range.start)
    }

    /// Returns true with a probability of 1 in `times`.
    pub(crate) fn one_in(&self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Returns a random element of `choices`.
    pub(crate) fn pick<'a, T>(&self, choices: &'a [T]) -> &'a T {
        &choices[usize::try_from(self.below(choices.len() as u64)).unwrap_or(0)]
    }
}

impl Random for SeededRandom {
    fn fill(&self, out: &mut [u8]) {
        for chunk in out.chunks_mut(8) {
            let mut state = self.0.lock();
            *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut mixed = *state;
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            mixed ^= mixed >> 31;
            chunk.copy_from_slice(&mixed.to_le_bytes()[..chunk.len()]);
        }
    }
}
