//! Wall-clock time. Components take a [`Clock`], so that a simulation can control the time. Monotonic time
//! comes from tokio, whose clock a simulation can pause.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Milliseconds since the Unix epoch. As in Kafka, −1 means "no timestamp".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TimestampMs(pub i64);

impl TimestampMs {
    /// Marks a record without a timestamp.
    pub const NONE: Self = Self(-1);

    /// Returns this time minus `age`, but no earlier than the Unix epoch.
    #[must_use]
    pub fn before(self, age: Duration) -> Self {
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        Self(self.0.saturating_sub(age_ms).max(0))
    }
}

impl fmt::Display for TimestampMs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A wall clock, which can jump forward and backward.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time.
    fn now(&self) -> TimestampMs;

    /// Returns the latest time that it may be. While clocks disagree, this is after [`Clock::now`]. A new record with
    /// this timestamp does not expire early, whichever clock turns out to be right.
    fn latest(&self) -> TimestampMs {
        self.now()
    }

    /// Returns [`Clock::now`] if it is certain enough to delete data by it.
    fn trusted(&self) -> Option<TimestampMs> {
        Some(self.now())
    }

    /// Returns for how long the machine has been suspended since this clock was created. The monotonic clock leaves
    /// that time out, so it would look like a jump of the wall clock.
    fn suspended(&self) -> Duration {
        Duration::ZERO
    }
}

/// The system's wall clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> TimestampMs {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        TimestampMs(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
    }
}
