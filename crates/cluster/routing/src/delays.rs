//! What the metadata knows of a queue's delayed messages, which wait outside of the queue.

use highwater_types::TimestampMs;

/// Both times are 0 until something happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delays {
    /// All delayed messages are due by this time. Until then, the queue is neither unused nor empty.
    pub until: TimestampMs,
    /// Time of the last purge, which has removed the delayed messages that were put before it.
    pub purged_at: TimestampMs,
}

impl Default for Delays {
    fn default() -> Self {
        Self { until: TimestampMs(0), purged_at: TimestampMs(0) }
    }
}

impl Delays {
    /// Returns whether a delayed message may still be waiting.
    pub fn are_pending(self, now: TimestampMs) -> bool {
        now < self.until
    }

    /// Adds what a node has noted. A newer purge forgets all delays, and a repeated one changes nothing.
    #[must_use]
    pub fn merged(self, noted: Self) -> Self {
        if noted.purged_at > self.purged_at {
            noted
        } else {
            Self { until: self.until.max(noted.until), ..self }
        }
    }
}
