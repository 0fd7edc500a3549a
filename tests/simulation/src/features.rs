//! Decides which seeds of the mix have which of its optional features. Each makes a seed slower, so most go without.

use clap::ValueEnum;

use crate::clients::mix::stubs::StubLoad;
use crate::seeded_random::SeededRandom;

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Feature {
    Tls,
    Bucket,
    /// Competing workers of a queue. The same seeds have them outside the mix.
    Workers,
    VirtualHosts,
    OrderedQueue,
}

impl Feature {
    pub(crate) fn is_in(self, seed: u64) -> bool {
        match self {
            Self::Tls => SeededRandom::new(seed, "tls").one_in(10),
            Self::Bucket => SeededRandom::new(seed, "tiering").one_in(5),
            Self::Workers => seed.is_multiple_of(4),
            Self::VirtualHosts => seed % 13 == 11,
            Self::OrderedQueue => seed % 6 == 1,
        }
    }
}

/// Returns whether `seed` has a feature or a load of the stubs that all seeds in `first..seed` lack.
pub(crate) fn adds_a_feature(first: u64, seed: u64) -> bool {
    let is_new = |has: &dyn Fn(u64) -> bool| has(seed) && !(first..seed).any(has);
    is_new(&|other| StubLoad::of_seed(other) == StubLoad::of_seed(seed))
        || Feature::value_variants().iter().any(|feature| is_new(&|other| feature.is_in(other)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_of_the_gates_seeds_have_every_feature_and_every_load() {
        let chosen: Vec<u64> = (1..=18).filter(|seed| adds_a_feature(1, *seed)).collect();
        assert!(chosen.len() < 9, "{chosen:?}");
        for feature in Feature::value_variants() {
            assert!(chosen.iter().any(|seed| feature.is_in(*seed)), "{feature:?}");
        }
        for load in StubLoad::value_variants().iter().filter(|load| **load != StubLoad::Off) {
            assert!(chosen.iter().any(|seed| StubLoad::of_seed(*seed) == *load), "{load:?}");
        }
    }
}
