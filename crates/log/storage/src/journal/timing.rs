//! Measures how long commits wait for the disk. Unlike a histogram, this also shows the commit that never ends.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A disk of 25 MB/s writes the largest commit batch in less than this.
const SLOW_COMMIT: Duration = Duration::from_millis(400);
/// Healthy disks pause now and then, so one slow commit means nothing. Several in a row must take this long.
const SLOW_FOR: Duration = Duration::from_secs(2);
/// An idle journal cannot show that its disk has recovered.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

/// How long a store waits for its disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskDelay {
    /// Time for which a write, a sync or a read has been waiting so far.
    pub stalled: Duration,
    /// Duration of the latest commit. Zero if there was none lately.
    pub commit: Duration,
    /// Whether all commits of the last seconds were slow.
    pub is_slow: bool,
}

impl DiskDelay {
    /// Returns how long a commit is likely to take.
    pub fn wait(&self) -> Duration {
        self.commit.max(self.stalled)
    }
}

#[derive(Debug, Default)]
pub(crate) struct CommitTiming(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    began: Option<Instant>,
    /// End and duration of the latest commit with a sync.
    latest: Option<(Instant, Duration)>,
    /// Total duration of the slow commits since the last quick one.
    slow_for: Duration,
}

impl CommitTiming {
    pub(super) fn begin(&self) {
        self.0.lock().began = Some(Instant::now());
    }

    pub(super) fn end(&self, is_synced: bool) {
        let mut state = self.0.lock();
        let Some(began) = state.began.take().filter(|_| is_synced) else { return };
        let took = began.elapsed();
        state.latest = Some((began + took, took));
        state.slow_for = if took >= SLOW_COMMIT { state.slow_for + took } else { Duration::ZERO };
    }

    pub(crate) fn delay(&self) -> DiskDelay {
        let state = self.0.lock();
        let commit = state.latest.filter(|(at, _)| at.elapsed() < FORGOTTEN_AFTER).map(|(_, took)| took);
        DiskDelay {
            stalled: state.began.map_or(Duration::ZERO, |began| began.elapsed()),
            commit: commit.unwrap_or_default(),
            is_slow: commit.is_some_and(|latest| state.slow_for > latest && state.slow_for >= SLOW_FOR),
        }
    }
}
