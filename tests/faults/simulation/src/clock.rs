//! Wall clocks of simulated machines. They show the simulated time plus any jumps injected as faults.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use highwater_types::{Clock, TimestampMs};

use crate::process::simulated_time;

/// Time at the start of a run: November 14, 2023.
pub(crate) const EPOCH_MS: i64 = 1_700_000_000_000;

/// Wall clock of one machine.
#[derive(Default)]
pub(crate) struct MachineClock {
    skew_ms: AtomicI64,
    /// Most recently returned time. Used while a machine crashes, when turmoil cannot provide the time.
    last_ms: AtomicI64,
    is_down: AtomicBool,
}

impl MachineClock {
    /// Makes the clock jump forward, or back if `by_ms` is negative.
    pub(crate) fn jump(&self, by_ms: i64) {
        self.skew_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Undoes all jumps.
    pub(crate) fn reset(&self) {
        self.skew_ms.store(0, Ordering::Relaxed);
    }

    /// Sets whether the machine is down. The clock stops while the machine is down.
    pub(crate) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }
}

impl Clock for MachineClock {
    fn now(&self) -> TimestampMs {
        if !self.is_down.load(Ordering::Relaxed)
            && let Some(elapsed) = simulated_time()
        {
            let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
            let now_ms = EPOCH_MS + elapsed_ms + self.skew_ms.load(Ordering::Relaxed);
            self.last_ms.store(now_ms, Ordering::Relaxed);
        }
        TimestampMs(self.last_ms.load(Ordering::Relaxed))
    }
}
