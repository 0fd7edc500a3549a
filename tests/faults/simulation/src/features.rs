//! Decides which seeds of the mix have which of its optional features. Each makes a seed slower, so most go without.

use clap::ValueEnum;

use crate::seeded_random::SeededRandom;

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Feature {
    Tls,
    Bucket,
    /// Competing workers of a queue. The same seeds have them outside the mix.
    Workers,
    VirtualHosts,
    OrderedQueue,
    DamagedBatches,
    Pauses,
}

impl Feature {
    pub(crate) fn is_in(self, seed: u64) -> bool {
        match self {
            Self::Tls => SeededRandom::new(seed, "tls").one_in(10),
            Self::Bucket => SeededRandom::new(seed, "tiering").one_in(5),
            Self::Workers => seed.is_multiple_of(4),
            Self::VirtualHosts => seed % 13 == 11,
            Self::OrderedQueue => seed % 6 == 1,
            Self::DamagedBatches => SeededRandom::new(seed, "damage").one_in(2),
            Self::Pauses => seed % 5 < 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::mix::stubs::StubLoad;

    #[test]
    fn the_full_gates_seeds_have_every_feature_and_every_load() {
        for feature in Feature::value_variants() {
            assert!((1..=18).any(|seed| feature.is_in(seed)), "{feature:?}");
        }
        for load in StubLoad::value_variants().iter().filter(|load| **load != StubLoad::Off) {
            assert!((1..=18).any(|seed| StubLoad::of_seed(seed) == *load), "{load:?}");
        }
    }
}
