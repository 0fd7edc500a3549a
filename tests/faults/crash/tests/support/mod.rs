//! Turns the outcome of a scenario into that of a test.

use highwater_crash::TestError;

/// Unwraps the result of a scenario. Panics if a promise was broken.
pub(crate) fn promise_kept<T>(outcome: Result<T, TestError>) -> T {
    match outcome {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}
