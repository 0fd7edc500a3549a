//! Monotonic time, which callers pass in.

use std::time::Duration;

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
