//! Limits the records that a client has received but not processed. A revocation waits behind these records in the
//! stream. A member that reaches the revocation too late loses its partitions with all uncommitted work. This module
//! performs no I/O.
//!
//! A commit or returned credit reports that the client has processed the stream up to some push. The window is the
//! number of records that the client has reported in its last second of work. A fast client thus doubles its window
//! with each round trip.
//!
//! A client need not report anything, and may wait for more records before it reports. So the window also doubles
//! while a report is overdue, until credit is the only limit. A client that has promised a report for each push is
//! never overdue.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_types::{Offset, PartitionId};
use tokio::time::Instant;

/// How much work a client gets in advance. Longer than a round trip, and shorter than [`PATIENCE_MIN`].
const HORIZON_MAX: Duration = Duration::from_secs(1);
/// One record to work on, and one record on its way to the client.
const WINDOW_RECORDS_MIN: u64 = 2;
/// Bounds of the first window, which takes half of the rebalance timeout at a second per record.
const FIRST_WINDOW_RECORDS_MIN: u64 = 4;
const FIRST_WINDOW_RECORDS_MAX: u64 = 32;
/// Most clients report once per push, and should still have work at each report.
const PUSHES_PER_WINDOW: u64 = 4;
/// Time after which the report of a client without trust is overdue.
const PATIENCE_MIN: Duration = Duration::from_secs(2);
const PATIENCE_PER_TRUST_LEVEL: Duration = Duration::from_secs(2);
/// Time in which the window of an overdue client without trust doubles.
const DOUBLING_TIME_MIN: Duration = Duration::from_millis(200);
const DOUBLING_TIME_PER_TRUST_LEVEL: Duration = Duration::from_millis(500);
/// Even a client that stops reporting for good waits only 10 s for more records.
const TRUST_MAX: u32 = 4;
/// The client's messages within this time count as one report, such as a commit for each partition.
const REPORT_SPAN: Duration = Duration::from_millis(20);
/// Bounds the memory for a client that reports nothing.
const PUSHES_TRACKED_MAX: usize = 1024;

/// When a client commits or returns credit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reports {
    EachPush,
    Unknown,
}

/// The pace of one session. Its counters are totals since the start.
pub(super) struct Pacing {
    reports: Reports,
    horizon: Duration,
    window_records: f64,
    unprocessed: VecDeque<SentPush>,
    sent_records: u64,
    processed_records: u64,
    sent_bytes: u64,
    returned_bytes: u64,
    /// Average size of a record in the last push.
    record_bytes: u64,
    /// Time of the last report, or of the first push after the client had run out of work.
    working_since: Instant,
    /// Number of reports in a row that left the client at least half of its work. Such a client does not wait for
    /// more records before it reports, so its silence probably means that it is busy.
    trust: u32,
    report: Option<Report>,
}

struct SentPush {
    partition: PartitionId,
    next_offset: Offset,
    records: u64,
    /// The totals, including this push.
    sent_records: u64,
    sent_bytes: u64,
}

/// The state at the first message of the latest report.
#[derive(Clone, Copy)]
struct Report {
    at: Instant,
    half_of_work_at: u64,
    trust: u32,
}

impl Pacing {
    pub(super) fn new(rebalance_timeout: Duration, reports: Reports, now: Instant) -> Self {
        let first = match reports {
            Reports::EachPush => WINDOW_RECORDS_MIN,
            Reports::Unknown => {
                (rebalance_timeout.as_secs() / 2).clamp(FIRST_WINDOW_RECORDS_MIN, FIRST_WINDOW_RECORDS_MAX)
            }
        };
        Self {
            reports,
            horizon: HORIZON_MAX.min(rebalance_timeout / 4),
            window_records: first as f64,
            unprocessed: VecDeque::new(),
            sent_records: 0,
            processed_records: 0,
            sent_bytes: 0,
            returned_bytes: 0,
            record_bytes: 1,
            working_since: now,
            trust: 0,
            report: None,
        }
    }

    /// Returns how many records the next push may have. With 0, the push waits for a report or [`Self::grows_at`].
    pub(super) fn room(&self, now: Instant) -> u64 {
        if self.unprocessed.len() == PUSHES_TRACKED_MAX && self.trust > 0 && self.doublings(now) == 0 {
            return 0;
        }
        self.window(now).saturating_sub(self.backlog()).min(self.push_records(now))
    }

    /// Returns the expected size of a full push.
    pub(super) fn push_bytes(&self, now: Instant) -> u32 {
        u32::try_from(self.push_records(now).saturating_mul(self.record_bytes)).unwrap_or(u32::MAX)
    }

    /// Returns when the window doubles next if no report arrives.
    pub(super) fn grows_at(&self, now: Instant) -> Option<Instant> {
        Some(self.overdue_at()? + self.doubling_time() * self.doublings(now))
    }

    pub(super) fn on_push(
        &mut self,
        partition: PartitionId,
        next_offset: Offset,
        records: u64,
        bytes: u64,
        now: Instant,
    ) {
        if records == 0 {
            return;
        }
        if self.backlog() == 0 {
            self.working_since = now;
        }
        if self.unprocessed.len() == PUSHES_TRACKED_MAX {
            self.unprocessed.pop_front();
        }
        let (sent_records, sent_bytes) = (self.sent_records + records, self.sent_bytes + bytes);
        (self.sent_records, self.sent_bytes) = (sent_records, sent_bytes);
        self.record_bytes = bytes.div_ceil(records);
        self.unprocessed.push_back(SentPush { partition, next_offset, records, sent_records, sent_bytes });
    }

    pub(super) fn on_credit(&mut self, bytes: u64, now: Instant) {
        self.returned_bytes = self.returned_bytes.saturating_add(bytes).min(self.sent_bytes);
        let returned = self.unprocessed.iter().take_while(|push| push.sent_bytes <= self.returned_bytes);
        let processed = returned.last().map_or(0, |push| push.sent_records);
        self.on_processed(processed, now);
    }

    pub(super) fn on_commit(&mut self, partition: PartitionId, offset: Offset, now: Instant) {
        let mut processed = 0;
        for push in self.unprocessed.iter().filter(|push| push.partition == partition) {
            let left = u64::try_from(push.next_offset.0.saturating_sub(offset.0)).unwrap_or(0);
            if left < push.records {
                processed = push.sent_records - left;
            }
            if push.next_offset >= offset {
                break;
            }
        }
        self.on_processed(processed, now);
    }

    fn on_processed(&mut self, processed: u64, now: Instant) {
        if processed <= self.processed_records {
            return;
        }
        let new =
            Report { at: now, half_of_work_at: self.processed_records + self.backlog() / 2, trust: self.trust };
        let report = self.report.filter(|report| now < report.at + REPORT_SPAN).unwrap_or(new);
        self.trust = if processed <= report.half_of_work_at { TRUST_MAX.min(report.trust + 1) } else { 0 };
        let kept = self.horizon.saturating_sub(now - self.working_since).div_duration_f64(self.horizon);
        self.window_records = self.window_records * kept + (processed - self.processed_records) as f64;
        (self.processed_records, self.working_since, self.report) = (processed, now, Some(report));
        let done = self.unprocessed.partition_point(|push| push.sent_records <= processed);
        self.unprocessed.drain(..done);
    }

    fn backlog(&self) -> u64 {
        self.sent_records - self.processed_records
    }

    fn window(&self, now: Instant) -> u64 {
        let reported = (self.window_records as u64).max(WINDOW_RECORDS_MIN);
        reported.saturating_mul(2_u64.saturating_pow(self.doublings(now)))
    }

    /// The first pushes have 1, 2 and 4 records, so that even a slow client reports before it is overdue.
    fn push_records(&self, now: Instant) -> u64 {
        (self.window(now) / PUSHES_PER_WINDOW).clamp(1, self.sent_records + 1)
    }

    fn overdue_at(&self) -> Option<Instant> {
        (self.reports == Reports::Unknown)
            .then(|| self.working_since + PATIENCE_MIN + PATIENCE_PER_TRUST_LEVEL * self.trust)
    }

    fn doubling_time(&self) -> Duration {
        DOUBLING_TIME_MIN + DOUBLING_TIME_PER_TRUST_LEVEL * self.trust
    }

    fn doublings(&self, now: Instant) -> u32 {
        let overdue =
            self.overdue_at().and_then(|at| now.checked_duration_since(at)).filter(|_| self.backlog() > 0);
        let count = overdue.map_or(0, |overdue| 1 + overdue.as_millis() / self.doubling_time().as_millis());
        u32::try_from(count).unwrap_or(u32::MAX).min(u64::BITS)
    }
}
