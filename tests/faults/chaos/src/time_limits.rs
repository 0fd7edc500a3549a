//! Time limits for healing after a fault, adjusted to the speed of the machine.

use std::time::Duration;

/// Time limit for healing, unless the machine is overloaded. An overloaded machine gets more time.
const HEAL_MIN: Duration = Duration::from_secs(30);
/// Ratio of the limit for healing to the duration of the first start.
const HEAL_PER_START: u32 = 4;
/// Ratio of the limit for healing to the limit for a takeover.
const HEAL_PER_TAKEOVER: u32 = 3;
/// Ratio of the limit for healing to the limit for progress, which is promised to be 15 s.
const HEAL_PER_PROGRESS: u32 = 2;

/// The time limits of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeLimits {
    /// Time limit for the cluster and its clients to heal on their own after a fault.
    pub heal: Duration,
    /// Time limit for the other members to take over the partitions of a member whose session has expired.
    pub takeover: Duration,
}

impl TimeLimits {
    /// Returns the limits for a machine on which the first start took `start_time`. Healing involves the same
    /// work as a start: processes start, replicas elect leaders, and members join their group. A constant limit
    /// would make the test fail on an overloaded machine even if the cluster healed correctly.
    pub fn for_start_time(start_time: Duration) -> Self {
        let heal = HEAL_MIN.max(start_time * HEAL_PER_START);
        Self { heal, takeover: heal / HEAL_PER_TAKEOVER }
    }

    /// Returns the time limit for writing to every partition while a machine half works.
    pub fn progress(self) -> Duration {
        self.heal / HEAL_PER_PROGRESS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_start_extends_the_limits() {
        let limits = |seconds| TimeLimits::for_start_time(Duration::from_secs(seconds));
        assert_eq!(limits(1), TimeLimits { heal: Duration::from_secs(30), takeover: Duration::from_secs(10) });
        assert_eq!(limits(7), limits(1));
        assert_eq!(limits(24), TimeLimits { heal: Duration::from_secs(96), takeover: Duration::from_secs(32) });
    }
}
