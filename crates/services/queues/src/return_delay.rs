//! How long a message that a gRPC client returns waits for its next delivery.

use std::time::Duration;

/// Keeps the end of a delay far from an overflow.
const REQUESTED_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Longer than most clients take to reconnect, so that they find the other messages first.
const TOO_LARGE_MIN: Duration = Duration::from_secs(5);
/// A client with a higher limit waits at most this long for the message.
const TOO_LARGE_MAX: Duration = Duration::from_secs(300);

/// Converts the `delay_ms` of a request.
pub fn requested(delay_ms: u64) -> Duration {
    Duration::from_millis(delay_ms).min(REQUESTED_MAX)
}

/// Returns the delay of a message that is too large for its client. It grows quickly, because returned messages are
/// delivered first, and many such messages would keep the client from all others.
pub fn too_large(returns: u32) -> Duration {
    TOO_LARGE_MIN.saturating_mul(4_u32.saturating_pow(returns)).min(TOO_LARGE_MAX)
}
