//! The seeds of randomized tests. They are fixed unless the environment says otherwise, so that two runs are alike.
//!
//! | variable | effect |
//! | --- | --- |
//! | `HIGHWATER_SEED=42` | runs this seed only |
//! | `HIGHWATER_SEED=random` | starts at a random seed |
//! | `HIGHWATER_SEEDS=1000` | runs this many consecutive seeds, in tests that run several |
#![allow(clippy::print_stdout, reason = "libtest shows the seed with a failed test")]

use std::env;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

/// Returns the seed of a test that runs once, and prints it.
pub fn seed() -> u64 {
    let seed = choose(1..2, env::var("HIGHWATER_SEED").ok().as_deref(), None).start;
    println!("replay with HIGHWATER_SEED={seed}");
    seed
}

/// Returns the seeds of a test that runs once for each, and prints them.
pub fn seeds(default: Range<u64>) -> Range<u64> {
    let count =
        env::var("HIGHWATER_SEEDS").ok().map(|count| count.parse().expect("HIGHWATER_SEEDS is a number"));
    let seeds = choose(default, env::var("HIGHWATER_SEED").ok().as_deref(), count);
    println!("replay with HIGHWATER_SEED={} HIGHWATER_SEEDS={}", seeds.start, seeds.end - seeds.start);
    seeds
}

/// Draws a seed from the operating system. It has 32 bits, so it is short to type, and a range can start at it.
pub fn random_seed() -> u64 {
    RandomState::new().hash_one(0_u8) >> 32
}

fn choose(default: Range<u64>, seed: Option<&str>, count: Option<u64>) -> Range<u64> {
    let usual_count = default.end - default.start;
    let (first, count) = match seed {
        None => (default.start, count.unwrap_or(usual_count)),
        Some("random") => (random_seed(), count.unwrap_or(usual_count)),
        Some(seed) => (seed.parse().expect("HIGHWATER_SEED is a number or `random`"), count.unwrap_or(1)),
    };
    first..first + count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_given_seed_runs_alone_and_a_random_one_starts_the_usual_number() {
        assert_eq!(choose(1..4, None, None), 1..4);
        assert_eq!(choose(1..4, None, Some(10)), 1..11);
        assert_eq!(choose(1..4, Some("42"), None), 42..43);
        assert_eq!(choose(1..4, Some("42"), Some(2)), 42..44);
        assert_eq!(choose(1..4, Some("random"), None).count(), 3);
    }
}
