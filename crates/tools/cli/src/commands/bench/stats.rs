//! Record counts and latencies of a run, shared by all of its producers or consumers.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;
use highwater_client::ClientError;

/// Number of significant digits in recorded latencies.
const DIGITS: u8 = 3;
/// Maximum latency in microseconds (one hour). Higher latencies are capped.
const LATENCY_MAX: u64 = 3_600_000_000;

#[derive(Debug)]
pub(super) struct Stats {
    counted: Mutex<StatsSnapshot>,
}

#[derive(Debug, Clone)]
pub(super) struct StatsSnapshot {
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// Time from the start of the run until the first record was acknowledged or read.
    pub(super) first: Duration,
    /// Time from the start of the run until the last record was acknowledged or read.
    pub(super) last: Duration,
    /// Latencies in microseconds.
    pub(super) latencies: Histogram<u64>,
    pub(super) failed: u64,
    /// First error, if any.
    pub(super) failure: Option<ClientError>,
}

impl Stats {
    pub(super) fn new() -> Self {
        let latencies = Histogram::new_with_bounds(1, LATENCY_MAX, DIGITS).expect("the bounds are valid");
        let counted = StatsSnapshot {
            records: 0,
            bytes: 0,
            first: Duration::ZERO,
            last: Duration::ZERO,
            latencies,
            failed: 0,
            failure: None,
        };
        Self { counted: Mutex::new(counted) }
    }

    /// Counts a record that was due at `due` and arrived at `now`. Both times are relative to the start of
    /// the run.
    pub(super) fn add_arrival(&self, bytes: u64, due: Duration, now: Duration) {
        let mut counted = self.counted();
        counted.count(1, bytes, now);
        let micros = now.saturating_sub(due).as_micros();
        counted.latencies.saturating_record(u64::try_from(micros).unwrap_or(u64::MAX));
    }

    /// Counts records that were read, without measuring their latency.
    pub(super) fn add_reads(&self, records: u64, bytes: u64, now: Duration) {
        self.counted().count(records, bytes, now);
    }

    pub(super) fn add_failure(&self, why: ClientError) {
        let mut counted = self.counted();
        counted.failed += 1;
        counted.failure.get_or_insert(why);
    }

    /// Returns whether any record has failed, which ends the run.
    pub(super) fn has_failed(&self) -> bool {
        self.counted().failed > 0
    }

    pub(super) fn snapshot(&self) -> StatsSnapshot {
        self.counted().clone()
    }

    pub(super) fn records(&self) -> u64 {
        self.counted().records
    }

    fn counted(&self) -> MutexGuard<'_, StatsSnapshot> {
        // Poisoning is harmless, because a panic cannot leave the counts partially updated.
        self.counted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StatsSnapshot {
    fn count(&mut self, records: u64, bytes: u64, now: Duration) {
        if self.records == 0 {
            self.first = now;
        }
        self.records += records;
        self.bytes += bytes;
        self.last = self.last.max(now);
    }

    /// Returns the average number of records per second, from the start of the run to the last record.
    pub(super) fn records_per_second(&self) -> u64 {
        per_second(self.records, self.last)
    }

    /// Returns the average number of bytes per second, from the start of the run to the last record.
    pub(super) fn bytes_per_second(&self) -> u64 {
        per_second(self.bytes, self.last)
    }
}

fn per_second(count: u64, time: Duration) -> u64 {
    let micros = time.as_micros().max(1);
    u64::try_from(u128::from(count) * 1_000_000 / micros).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_counts_from_the_due_time() {
        let stats = Stats::new();
        let ms = Duration::from_millis;
        stats.add_arrival(100, ms(10), ms(500));
        stats.add_arrival(100, ms(900), ms(1000));
        let counted = stats.snapshot();
        assert_eq!((counted.records_per_second(), counted.bytes_per_second()), (2, 200));
        assert_eq!((counted.first, counted.last), (ms(500), ms(1000)));
        assert!(counted.latencies.max().abs_diff(490_000) <= 490, "{}", counted.latencies.max());
        assert!(counted.latencies.min().abs_diff(100_000) <= 100, "{}", counted.latencies.min());
    }
}
