//! Remembers that clients have suffered from a lack of memory, for long enough that the status can show it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A shorter wait is ordinary backpressure.
const WAIT_NOTICED: Duration = Duration::from_secs(1);
const REMEMBERED: Duration = Duration::from_secs(10);

/// The last time at which a budget was too small.
#[derive(Debug, Default)]
pub struct Shortage(Mutex<Option<Instant>>);

impl Shortage {
    /// Notes that a client was refused or evicted.
    pub fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// Notes a wait if it has lasted for more than a second.
    pub fn note_wait(&self, since: Instant) {
        if since.elapsed() > WAIT_NOTICED {
            self.note();
        }
    }

    /// Returns whether anything was noted within the last ten seconds.
    pub fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < REMEMBERED)
    }
}
