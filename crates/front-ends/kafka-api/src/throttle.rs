//! Tells a client how long to pause for its quota. If it sends another request too early, the node delays that request.

use std::time::Duration;

/// Converts a pause to milliseconds. Rounds up, so that the client does not resume too early.
pub(crate) fn throttle_time_ms(pause: Duration) -> i32 {
    i32::try_from(pause.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
}
