//! Shared test helpers: a reproducible seed, and a macro that skips tests whose faults the machine cannot
//! inject.
#![allow(clippy::print_stdout, reason = "a skipped test says why")]

use highwater_crash::TestError;

/// Unwraps the result of a requirement check. If the requirement is not met, prints the reason and skips the
/// test.
macro_rules! require {
    ($requirement:expr) => {
        match $requirement {
            Ok(available) => available,
            Err(reason) => {
                println!("SKIPPED: {reason}");
                return;
            }
        }
    };
}

/// Returns the seed from `HIGHWATER_SEED`, or a random one, and prints it.
pub(crate) fn seed() -> u64 {
    let seed =
        std::env::var("HIGHWATER_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or_else(rand::random);
    println!("HIGHWATER_SEED={seed}");
    seed
}

/// Unwraps the result of a scenario. Panics if a promise was broken.
pub(crate) fn promise_kept<T>(outcome: Result<T, TestError>) -> T {
    match outcome {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}
