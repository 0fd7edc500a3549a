//! Limits how often a warning is logged, so that thousands of equal ones do not drown out the others.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Time of the last logged warning, and the number of warnings suppressed since then.
#[derive(Debug)]
pub struct LogThrottle {
    interval: Duration,
    last: Mutex<(Option<Instant>, u64)>,
}

impl LogThrottle {
    /// `interval` is the minimum time between two warnings.
    pub const fn new(interval: Duration) -> Self {
        Self { interval, last: Mutex::new((None, 0)) }
    }

    /// Returns `None` if the caller must suppress its warning. Otherwise, returns the number of warnings
    /// suppressed since the last logged one.
    pub fn try_log(&self, now: impl Into<Instant>) -> Option<u64> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let ((logged_at, suppressed), now) = (&mut *last, now.into());
        if logged_at.is_some_and(|at| now.duration_since(at) < self.interval) {
            *suppressed += 1;
            return None;
        }
        *logged_at = Some(now);
        Some(std::mem::take(suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_warning_has_the_number_of_suppressed_ones() {
        let (interval, now) = (Duration::from_secs(1), Instant::now());
        let throttle = LogThrottle::new(interval);
        assert_eq!([now; 3].map(|at| throttle.try_log(at)), [Some(0), None, None]);
        assert_eq!([now + interval; 2].map(|at| throttle.try_log(at)), [Some(2), None]);
    }
}
