//! The wall clock of a machine that can be suspended, such as a laptop.
#![expect(unsafe_code, reason = "rustix bypasses the C library, from which the other clocks come")]

use std::mem::MaybeUninit;
use std::time::{Duration, Instant};

use highwater_types::{Clock, SystemClock, TimestampMs};

use crate::os::clock_with_suspend;

/// The system's wall clock, which also knows for how long the machine was suspended.
#[derive(Debug)]
pub struct MachineClock {
    created: Instant,
    created_after_boot: Duration,
}

impl Default for MachineClock {
    fn default() -> Self {
        Self { created: Instant::now(), created_after_boot: time_since_boot() }
    }
}

impl Clock for MachineClock {
    fn now(&self) -> TimestampMs {
        SystemClock.now()
    }

    fn suspended(&self) -> Duration {
        // In this order, a thread that is held up between the two readings never finds too much.
        let passed = time_since_boot().saturating_sub(self.created_after_boot);
        passed.saturating_sub(self.created.elapsed())
    }
}

/// Includes the time in which the machine was suspended. Nobody can set this clock.
fn time_since_boot() -> Duration {
    let mut time = MaybeUninit::<libc::timespec>::zeroed();
    // SAFETY: the call writes only to `time`. If it fails, zeros are a valid value.
    let time = unsafe {
        libc::clock_gettime(clock_with_suspend(), time.as_mut_ptr());
        time.assume_init()
    };
    Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}
