//! Measures for how long the appends to one node have been waiting. Pings cannot tell: they are small, and have a
//! connection of their own.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use tokio::time::Instant;

/// A link of 1 Gbit/s empties a full send queue in a quarter of this time.
pub(crate) const PROMPT_WITHIN: Duration = Duration::from_secs(2);
/// A node that has given way sends no appends, so nothing else would end its delay.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
/// A longer time between two samples was a pause of this process, which is not the link's fault.
const STEP_MAX: Duration = Duration::from_millis(200);

/// The time in which appends have waited for a node since it last answered one promptly.
pub(crate) struct AppendDelay {
    appends: Arc<Appends>,
    waited: Duration,
    sampled_at: Instant,
    busy_at: Instant,
}

#[derive(Default)]
struct Appends {
    pending: AtomicUsize,
    /// Whether an answer was prompt since the last sample.
    was_prompt: AtomicBool,
}

/// Counts an append as waiting until this is dropped.
pub(crate) struct PendingAppend {
    appends: Arc<Appends>,
    sent_at: Instant,
}

impl AppendDelay {
    pub(crate) fn new(now: Instant) -> Self {
        Self { appends: Arc::default(), waited: Duration::ZERO, sampled_at: now, busy_at: now }
    }

    pub(crate) fn get(&self) -> Duration {
        self.waited
    }

    pub(crate) fn begin_append(&self) -> PendingAppend {
        self.appends.pending.fetch_add(1, Relaxed);
        PendingAppend { appends: Arc::clone(&self.appends), sent_at: Instant::now() }
    }

    /// Called once in each round of pings.
    pub(crate) fn sample(&mut self, now: Instant) {
        if self.appends.pending.load(Relaxed) > 0 {
            self.waited += STEP_MAX.min(now - self.sampled_at);
            self.busy_at = now;
        }
        self.sampled_at = now;
        if self.appends.was_prompt.swap(false, Relaxed) || now - self.busy_at >= FORGOTTEN_AFTER {
            self.reset();
        }
    }

    pub(crate) fn reset(&mut self) {
        self.waited = Duration::ZERO;
    }
}

impl PendingAppend {
    pub(crate) fn answered(self) {
        if self.sent_at.elapsed() < PROMPT_WITHIN {
            self.appends.was_prompt.store(true, Relaxed);
        }
    }
}

impl Drop for PendingAppend {
    fn drop(&mut self) {
        let pending = self.appends.pending.fetch_sub(1, Relaxed);
        assert_ne!(pending, 0, "an append ends that was not counted");
    }
}
