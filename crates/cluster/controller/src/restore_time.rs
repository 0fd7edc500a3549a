//! Where a restored cluster continues the numbers that running clients remember.
//!
//! A restore point knows neither how far the lost cluster went on, nor which numbers other restores have used. All of them
//! share only the time. So the numbers come from the clock, at a rate that no cluster keeps up with.

use std::time::Duration;

use highwater_types::{ProducerId, Term, TimestampMs};

use crate::{MetadataVersion, RestoredFrom};

/// The start of 2026, in UTC.
const FIRST_TICK_MS: i64 = 1_767_225_600_000;
/// One term for each tick is more than a partition's elections use.
const TICK_MS: i64 = 500;
/// Reached in 2057. Leaves room for elections in the 31 bits of a leader epoch, however wrong the clock is.
const TICKS_MAX: i64 = 2_000_000_000;
/// Keeps the ids below 2^51, where those of clusters without a restore begin.
const PRODUCER_IDS_PER_TICK: i64 = 1 << 20;
/// 2,000 changes of the metadata in each second are more than a cluster sustains.
const VERSIONS_PER_TICK: u64 = 1_000;

// If the clock is behind a saved number, these get past what the lost cluster has used after its last point.
const TERMS_SKIPPED: u64 = 10_000;
const PRODUCER_IDS_SKIPPED: i64 = 1 << 32;
const VERSIONS_SKIPPED: u64 = 1_000_000;

/// When a cluster was restored, by the proposer's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoreTime(pub TimestampMs);

impl RestoreTime {
    /// A restore waits this long before it reads the clock, because an earlier restore may have used the present tick.
    pub fn until_next_tick(self) -> Duration {
        let Self(TimestampMs(at_ms)) = self;
        Duration::from_millis(
            (TICK_MS - at_ms.saturating_sub(FIRST_TICK_MS).rem_euclid(TICK_MS)).unsigned_abs(),
        )
    }

    /// Returns the term that separates the lives of a cluster. Its leaders have higher ones after the restore.
    pub fn term(self) -> Term {
        Term(self.ticks().unsigned_abs())
    }

    /// Returns the id after which a restored schema registry continues. It never lets its ids overtake the clock.
    pub fn schema_id(self) -> u32 {
        u32::try_from(self.ticks()).expect("the ticks fit 31 bits")
    }

    /// Delayed messages, stragglers and running clients wait for the versions that they have seen.
    pub(crate) fn version_after(self, saved: MetadataVersion) -> MetadataVersion {
        let by_clock = self.ticks().unsigned_abs() * VERSIONS_PER_TICK;
        MetadataVersion(if by_clock > saved.0 { by_clock } else { saved.0 + VERSIONS_SKIPPED })
    }

    /// Two producers with one id lose records, so `random` keeps two restores apart if the clock cannot.
    pub(crate) fn producer_id_after(self, saved: ProducerId, random: u64) -> ProducerId {
        let by_clock = self.ticks() * PRODUCER_IDS_PER_TICK;
        let skipped = PRODUCER_IDS_SKIPPED + i64::from(random as u16) * PRODUCER_IDS_PER_TICK;
        ProducerId(if by_clock > saved.0 { by_clock } else { saved.0.saturating_add(skipped) })
    }

    fn ticks(self) -> i64 {
        let Self(TimestampMs(at_ms)) = self;
        (at_ms.saturating_sub(FIRST_TICK_MS) / TICK_MS).clamp(0, TICKS_MAX)
    }
}

impl RestoredFrom {
    /// Returns the term of a partition's seed. Clients ignore leaders with a lower epoch than they have seen.
    pub fn term_after(&self, saved: Term) -> Term {
        let by_clock = self.with_cluster.map(RestoreTime::term);
        by_clock.filter(|term| *term > saved).unwrap_or(Term(saved.0 + TERMS_SKIPPED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_that_has_waited_shares_no_number_with_one_just_before() {
        for at_ms in (FIRST_TICK_MS + 1_000_000_000..).take(2 * TICK_MS as usize) {
            let earlier = RestoreTime(TimestampMs(at_ms));
            let wait_ms = earlier.until_next_tick().as_millis() as i64;
            let later = RestoreTime(TimestampMs(at_ms + wait_ms));
            let first_id = |time: RestoreTime| time.producer_id_after(ProducerId(0), 0).0;
            assert_eq!(first_id(later) - first_id(earlier), PRODUCER_IDS_PER_TICK);
            assert!(later.term() > earlier.term() && wait_ms <= TICK_MS);
        }
    }
}
