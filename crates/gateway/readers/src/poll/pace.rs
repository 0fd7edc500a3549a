//! Chooses the size of a member's pages from the time that it took for the last one.
//!
//! A member gets fewer records than it has asked for only once its lease has expired. Before that, a long pause says
//! nothing about its pace: it may poll once a minute on purpose, and smaller pages would only slow it down.
//!
//! The two times of a measurement can come from the clocks of two nodes. That can change only a page's size.

use highwater_types::TimestampMs;

use crate::read::{PAGE_RECORDS_DEFAULT, PAGE_RECORDS_MAX};

/// A page grows beyond the default only as far as the member processes it in this time. That is a quarter of the
/// shortest lease, and it bounds how long a rebalance waits and how much work a crash repeats.
const FAST_PAGE_MS: u64 = 250;
/// Bounds a page that has grown, or is meant for a transaction. Its records fit into one batch of a topic with the
/// default `max.message.bytes`, so a member can pass them on with one `Write`.
const PAGE_BYTES: usize = 1_000_000;

/// What a token knows about the member's speed.
#[derive(Clone, Copy, prost::Message)]
pub(super) struct Pace {
    /// When the response with the token was sent, in milliseconds since the Unix epoch.
    #[prost(int64, tag = 1)]
    sent_at_ms: i64,
    /// Number of records in that response.
    #[prost(uint32, tag = 2)]
    sent_records: u32,
    /// Number of records that the member has processed in [`FAST_PAGE_MS`].
    #[prost(uint32, tag = 3)]
    fast_records: u32,
    /// Number of records that the member can process in half of its lease. `None` until a lease has expired.
    #[prost(uint32, optional, tag = 4)]
    slow_records: Option<u32>,
}

/// The limits of a page, apart from the client's limit for a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PageSize {
    pub(super) records: u32,
    pub(super) bytes: Option<usize>,
}

impl Pace {
    pub(super) fn sent_at(self) -> TimestampMs {
        TimestampMs(self.sent_at_ms)
    }

    pub(super) fn note_response(&mut self, now: TimestampMs, records: usize) {
        (self.sent_at_ms, self.sent_records) = (now.0, records.try_into().unwrap_or(u32::MAX));
    }

    /// The member is back with its token.
    pub(super) fn note_return(&mut self, now: TimestampMs, lease_ms: u32) {
        let Some(took_ms) = self.took_ms(now) else { return };
        self.fast_records = self.records_in(FAST_PAGE_MS, took_ms);
        let fitting = self.records_in(u64::from(lease_ms / 2), took_ms);
        self.slow_records = self.slow_records.map(|before| before.max(fitting));
    }

    /// The member came back too late. Its next page is at most half as large, whatever the clocks say.
    pub(super) fn note_expiry(&mut self, now: TimestampMs, lease_ms: u32) {
        if self.sent_records > 0 {
            let took_ms = self.took_ms(now).unwrap_or(0).max(lease_ms.into());
            self.slow_records = Some(self.records_in(u64::from(lease_ms / 2), took_ms));
        }
    }

    /// `record_bytes` is the average size of the latest records.
    pub(super) fn page_size(self, max_records: u32, is_manual: bool, record_bytes: u32) -> PageSize {
        let default_bytes = (PAGE_RECORDS_DEFAULT as usize).saturating_mul(record_bytes as usize);
        let (records, bytes) = match max_records {
            // The member's output for a larger page might not fit into its transaction.
            0 if is_manual => (PAGE_RECORDS_DEFAULT, Some(PAGE_BYTES)),
            0 if self.fast_records > PAGE_RECORDS_DEFAULT && default_bytes < PAGE_BYTES => {
                (self.fast_records.min(PAGE_RECORDS_MAX), Some(PAGE_BYTES))
            }
            0 => (PAGE_RECORDS_DEFAULT, None),
            chosen => (chosen, None),
        };
        PageSize { records: records.min(self.slow_records.unwrap_or(u32::MAX).max(1)), bytes }
    }

    /// Returns `None` if there was nothing to process, or if the clocks disagree.
    fn took_ms(self, now: TimestampMs) -> Option<u64> {
        now.0.checked_sub(self.sent_at_ms)?.try_into().ok().filter(|_| self.sent_records > 0)
    }

    fn records_in(self, time_ms: u64, took_ms: u64) -> u32 {
        let records = u64::from(self.sent_records) * time_ms / took_ms.max(1);
        records.min(PAGE_RECORDS_MAX.into()) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_MS: u32 = 300_000;

    /// Returns the sizes of the first pages of a member with a backlog of small records.
    fn pages(max_records: u32, took_ms: impl Fn(i64) -> i64) -> [u32; 4] {
        let (mut pace, mut now) = (Pace::default(), TimestampMs(1));
        std::array::from_fn(|_| {
            let records = pace.page_size(max_records, false, 50).records;
            pace.note_response(now, records as usize);
            let took_ms = took_ms(records.into());
            now.0 += took_ms;
            pace.note_return(now, LEASE_MS);
            if took_ms > LEASE_MS.into() {
                pace.note_expiry(now, LEASE_MS);
            }
            records
        })
    }

    #[test]
    fn pages_follow_the_pace_of_the_member() {
        assert_eq!(pages(0, |_| 2), [500, 10_000, 10_000, 10_000]);
        assert_eq!(pages(0, |records| records / 10), [500, 2500, 2500, 2500]);
        assert_eq!(pages(0, |records| records * 10), [500; 4]);
        assert_eq!(pages(0, |records| records * 1500), [500, 100, 100, 100]);
        assert_eq!(pages(0, |records| records * 200_000), [500, 1, 1, 1]);
        assert_eq!(pages(0, |_| 290_000), [500; 4], "it polls rarely, but keeps its lease");
        assert_eq!(pages(0, |_| -5), [500; 4], "a clock is behind");
        assert_eq!(pages(700, |_| 2), [700; 4]);
        assert_eq!(pages(700, |records| records * 1500), [700, 100, 100, 100]);
    }

    #[test]
    fn a_member_recovers_from_one_long_pause() {
        let is_first = std::cell::Cell::new(true);
        assert_eq!(pages(700, |_| if is_first.replace(false) { 3_000_000 } else { 50 }), [700, 35, 700, 700]);
    }

    #[test]
    fn pages_of_large_records_and_for_transactions_do_not_grow() {
        let fast = Pace { fast_records: 10_000, ..Pace::default() };
        assert_eq!(fast.page_size(0, false, 5000), PageSize { records: 500, bytes: None });
        assert_eq!(fast.page_size(0, true, 50), PageSize { records: 500, bytes: Some(PAGE_BYTES) });
    }
}
