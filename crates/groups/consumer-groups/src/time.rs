//! Clock readings passed in by callers: monotonic time for deadlines, wall-clock time for retention.

pub use highwater_group_member::Uptime;
use highwater_types::TimestampMs;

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
    /// Wall-clock time by which offsets are deleted. It is before `wall` while the clock may be ahead.
    pub trusted: TimestampMs,
}
