//! Limits warnings about calls to one per second. When a disk hangs, thousands of calls become slow, and
//! their warnings would drown out the warning about the disk.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum time between two warnings.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time of the last logged warning, and the number of warnings suppressed since then.
#[derive(Debug, Default)]
pub(super) struct LogThrottle {
    last: Mutex<(Option<Instant>, u64)>,
}

impl LogThrottle {
    /// Returns `None` if the caller must suppress its warning. Otherwise, returns the number of warnings
    /// suppressed since the last logged one.
    pub(super) fn try_log(&self) -> Option<u64> {
        let mut last = self.last.lock();
        let (spoke_at, left_out) = &mut *last;
        let now = Instant::now();
        if spoke_at.is_some_and(|at| now.duration_since(at) < INTERVAL) {
            *left_out += 1;
            return None;
        }
        *spoke_at = Some(now);
        Some(std::mem::take(left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_warning_has_the_number_of_suppressed_ones() {
        let throttle = LogThrottle::default();
        assert_eq!([throttle.try_log(), throttle.try_log(), throttle.try_log()], [Some(0), None, None]);
        tokio::time::advance(INTERVAL).await;
        assert_eq!([throttle.try_log(), throttle.try_log()], [Some(2), None]);
    }
}
