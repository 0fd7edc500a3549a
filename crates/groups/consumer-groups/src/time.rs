//! Clock readings passed in by callers: monotonic time for deadlines, wall-clock time for retention.

use std::time::Duration;

use highwater_types::TimestampMs;

/// Monotonic time since an arbitrary origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct Uptime(pub Duration);

impl Uptime {
    /// Returns this time plus `duration`.
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

/// Time of a decision, read from both clocks. Sessions use the monotonic clock, so that a wall-clock adjustment
/// cannot expire them. Retention uses the wall clock, because its timestamps are logged and must remain valid
/// for later coordinators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time.
    pub uptime: Uptime,
    /// Wall-clock time, by which things expire.
    pub wall: TimestampMs,
    /// Wall-clock time for new timestamps. It is after `wall` while the nodes' clocks disagree, so nothing expires early.
    pub latest: TimestampMs,
}
