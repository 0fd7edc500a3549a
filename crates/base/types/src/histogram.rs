//! Histogram of durations or sizes for metrics. The upper bound doubles with each bucket.
//!
//! Recording a value costs two atomic additions, without locks or allocations. A concurrent reader may see a
//! value counted in its bucket but not yet added to the sum.
//!
//! ```text
//! bucket  0        1          2          …  19             20
//! holds   ≤ first  ≤ 2·first  ≤ 4·first  …  ≤ 2¹⁹·first    larger values
//! ```

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Number of buckets with an upper bound.
const BOUNDED: usize = 20;

/// Histogram of values in a single unit, such as microseconds, bytes or records.
#[derive(Debug)]
pub struct Histogram {
    first: u64,
    buckets: [AtomicU64; BOUNDED + 1],
    sum: AtomicU64,
}

/// A snapshot of a [`Histogram`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Distribution {
    /// Sum of all values.
    pub sum: u64,
    /// Inclusive upper bound and number of values of each bucket, ordered by upper bound.
    pub buckets: Vec<(u64, u64)>,
    /// Number of values above the last bound.
    pub above: u64,
}

impl Histogram {
    /// Creates a histogram whose first bucket holds values up to `first`, which must be at least 1.
    pub const fn new(first: u64) -> Self {
        assert!(first > 0, "the first bound of a histogram is at least 1");
        Self { first, buckets: [const { AtomicU64::new(0) }; BOUNDED + 1], sum: AtomicU64::new(0) }
    }

    /// Adds a value.
    pub fn record(&self, value: u64) {
        let multiples = value.div_ceil(self.first).saturating_sub(1);
        // Number of times that the first bound has to double to reach the value.
        let doublings = usize::try_from(u64::BITS - multiples.leading_zeros()).unwrap_or(BOUNDED);
        self.buckets[doublings.min(BOUNDED)].fetch_add(1, Relaxed);
        self.sum.fetch_add(value, Relaxed);
    }

    /// Adds a duration, converted to microseconds.
    pub fn record_time(&self, time: Duration) {
        self.record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    /// Returns a snapshot of the histogram.
    pub fn distribution(&self) -> Distribution {
        let counts = self.buckets.each_ref().map(|bucket| bucket.load(Relaxed));
        let buckets = (0..BOUNDED).map(|doublings| (self.first << doublings, counts[doublings])).collect();
        Distribution { sum: self.sum.load(Relaxed), buckets, above: counts[BOUNDED] }
    }
}

impl Distribution {
    /// Returns the number of recorded values.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum::<u64>() + self.above
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_in_the_first_bucket_whose_bound_it_does_not_exceed() {
        let largest = 100 << (BOUNDED - 1);
        for (value, bound) in
            [(0, 100), (1, 100), (100, 100), (101, 200), (200, 200), (201, 400), (largest, largest)]
        {
            let histogram = Histogram::new(100);
            histogram.record(value);
            let counted = histogram.distribution();
            let holding: Vec<u64> =
                counted.buckets.iter().filter(|(_, count)| *count == 1).map(|(bound, _)| *bound).collect();
            assert_eq!(holding, [bound], "{value}");
            assert_eq!((counted.sum, counted.count(), counted.above), (value, 1, 0));
        }
    }

    #[test]
    fn values_above_the_last_bound_are_counted() {
        let histogram = Histogram::new(1);
        for value in [(1 << (BOUNDED - 1)) + 1, u64::MAX / 2] {
            histogram.record(value);
        }
        let counted = histogram.distribution();
        assert_eq!((counted.above, counted.count()), (2, 2));
    }
}
