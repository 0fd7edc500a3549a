//! Decides which old records to delete, based on `retention.ms` and `retention.bytes`.
//!
//! A record expires when both its timestamp and its [arrival](crate::record_ages) are older than `retention.ms`. The
//! leader moves the log start past it, but never past an unfinished message of a queue.
//! Each replica then deletes the segments that are wholly below the log start.

use highwater_storage::Watermarks;
use highwater_storage::segment::SegmentInfo;
use highwater_types::{Offset, Term, TimestampMs};

use crate::command::{LogStartReason, PartitionCommand};
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::record_ages::{AgeMark, RecordAges};
use crate::replica::Replica;

/// A record stays readable for up to this fraction of its retention longer. More marks would enlarge each checkpoint.
const MARKS_PER_RETENTION: i64 = 32;
/// Records that never expire get a mark each week, because their topic may get a retention later.
const MARK_PERIOD_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// Result of a retention pass.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RetentionPass {
    /// Whether the last segment was closed because it was older than `segment.ms`.
    pub rolled: bool,
    /// The start to which [`Partition::move_log_start`] should move the log, and the reason.
    pub due: Option<(Offset, LogStartReason)>,
    /// What [`Partition::date_records`] should commit.
    pub marks: Vec<AgeMark>,
}

/// A high watermark, and the time at which a leader first saw it.
#[derive(Clone, Copy)]
pub(crate) struct SeenEnd {
    /// After a loss of records, another term can have newer records below the same offset.
    term: Term,
    end: Offset,
    at: TimestampMs,
}

impl<R: Replica> Partition<R> {
    /// Runs one retention pass. Closes the last segment if it is older than `segment.ms`. Then finds the
    /// records that can be deleted under `retention.ms` and `retention.bytes`. Does nothing unless this node leads the
    /// partition. Closing a segment can block on disk I/O. Without a trusted time, only the size counts (R24).
    ///
    /// A new leader need not serve yet, because its first entry can wait for full followers (R29).
    ///
    /// The log start does not pass `uploaded_end` (see [`crate::Archiver::uploaded_end`]). Later records that have expired
    /// become due for an upload instead.
    ///
    /// # Errors
    /// Returns an error if the segment could not be closed.
    pub fn check_retention(
        &self,
        now: Option<TimestampMs>,
        uploaded_end: Option<Offset>,
    ) -> Result<RetentionPass, PartitionError> {
        if !matches!(self.inner.serving_status(), Ok(_) | Err(PartitionError::NotServing)) {
            return Ok(RetentionPass::default());
        }
        let replica = &self.inner.replica;
        let rolled = now.map_or(Ok(false), |now| replica.roll_if_expired(now))?;
        let config = self.config();
        let watermarks = self.inner.watermarks();
        let files = live_files(self.files(), watermarks);
        let retention_ms = config.retention_ms.filter(|_| config.cleanup_policy.deletes_segments());
        let retention_bytes = config.retention_bytes.filter(|_| config.cleanup_policy.deletes_segments());
        let mut marks = Vec::new();
        let mut by_time = None;
        if let Some(now) = now {
            let mut ages = self.inner.applied.ages.lock().clone();
            ages.forget_below(watermarks.log_start());
            let committed_end = ages.end();
            let period_ms =
                retention_ms.map_or(i64::MAX, |ms| ms / MARKS_PER_RETENTION).min(MARK_PERIOD_MS_MAX);
            let is_mark_due = ages.is_mark_due(now, period_ms);
            // These marks count before they are committed, because a full disk may not take them (R29).
            let seen = self.see_end(watermarks.high_watermark(), now);
            ages.extend_from(&files, seen.end, seen.at);
            if is_mark_due {
                marks = ages.marks_above(committed_end).to_vec();
            }
            by_time = retention_ms
                .and_then(|ms| expired_before(&files, &ages, TimestampMs(now.0.saturating_sub(ms))));
        }
        let floor = *self.inner.queue_floor.lock();
        let expired = retained_from(&files, watermarks, by_time, retention_bytes)
            .map(|(end, reason)| (end.min(floor.unwrap_or(end)), reason));
        let held_back = |end: &Offset| uploaded_end.is_some_and(|uploaded| uploaded < *end);
        *self.inner.applied.archive.expired_end.lock() = expired.map(|(end, _)| end).filter(held_back);
        let due = expired
            .map(|(end, reason)| (end.min(uploaded_end.unwrap_or(end)), reason))
            .filter(|(end, _)| *end > watermarks.log_start());
        if let Some((offset, _)) = due {
            replica.announce_start(offset);
        }
        Ok(RetentionPass { rolled, due, marks })
    }

    /// Says whether a queue has its messages here. Retention then deletes only what [`Partition::note_finished`] allows.
    pub fn set_queue(&self, is_queue: bool) {
        let mut floor = self.inner.queue_floor.lock();
        *floor = is_queue.then(|| floor.unwrap_or(Offset::ZERO));
    }

    /// Notes that the queue has finished all messages below `floor`.
    pub fn note_finished(&self, floor: Offset) {
        *self.inner.queue_floor.lock() = Some(floor);
    }

    /// Commits the marks of a [`RetentionPass`], if this node still leads in the term in which it made them.
    ///
    /// # Errors
    /// The same as for [`Partition::append`]. The next pass then returns the marks again.
    pub async fn date_records(&self, marks: Vec<AgeMark>) -> Result<(), PartitionError> {
        let term = self.inner.seen_end.lock().map(|seen| seen.term);
        self.inner.propose_in(term, PartitionCommand::DateRecords(marks)).await
    }

    fn see_end(&self, end: Offset, now: TimestampMs) -> SeenEnd {
        let term = self.term();
        let mut seen = self.inner.seen_end.lock();
        seen.take_if(|seen| seen.term != term || seen.end != end);
        *seen.get_or_insert(SeenEnd { term, end, at: now })
    }

    /// Returns the offset below which the nodes need no records, once the bucket has them.
    pub(crate) fn local_retention_end(&self) -> Option<Offset> {
        let (config, replica) = (Some(self.config()).filter(|config| config.is_tiered())?, &self.inner.replica);
        let watermarks = replica.watermarks();
        let mut segments = live_files(replica.segments(), watermarks);
        let now = self.inner.clock.now();
        let by_time = config.local_retention_ms.and_then(|retention_ms| {
            let mut arrivals = self.inner.applied.archive.arrivals.lock();
            arrivals.observe(watermarks.high_watermark(), now, retention_ms);
            arrivals.limit_timestamps(&mut segments);
            stamped_before(&segments, TimestampMs(now.0.saturating_sub(retention_ms)))
        });
        retained_from(&segments, watermarks, by_time, config.local_retention_bytes).map(|(end, _)| end)
    }
}

/// Leaves out the files below the log start. Their records are deleted, even if the files still exist.
fn live_files(mut files: Vec<SegmentInfo>, watermarks: Watermarks) -> Vec<SegmentInfo> {
    files.retain(|file| file.next > watermarks.log_start());
    files
}

/// Returns the new log start, or `None` if nothing can be deleted. The records below `by_time` have expired.
fn retained_from(
    files: &[SegmentInfo],
    watermarks: Watermarks,
    by_time: Option<Offset>,
    retention_bytes: Option<u64>,
) -> Option<(Offset, LogStartReason)> {
    let by_time = by_time.map(|offset| (offset, LogStartReason::RetentionTime));
    let by_size = retention_bytes
        .and_then(|retention_bytes| surplus_before(files, retention_bytes))
        .map(|offset| (offset, LogStartReason::RetentionBytes));
    // Delete only records below the high watermark. The segment list might be newer than the watermarks, and
    // then includes segments above the high watermark.
    [by_time, by_size]
        .into_iter()
        .flatten()
        .filter(|(offset, _)| *offset <= watermarks.high_watermark())
        .max_by_key(|(offset, _)| *offset)
}

/// Returns the offset below which all records both arrived and were stamped before `oldest_kept`.
fn expired_before(files: &[SegmentInfo], ages: &RecordAges, oldest_kept: TimestampMs) -> Option<Offset> {
    // The files also count, because a mark may include the timestamp of a record that has been deleted since.
    let stamped = ages.stamped_before(oldest_kept).max(stamped_before(files, oldest_kept));
    stamped.min(ages.arrived_before(oldest_kept))
}

/// Returns the end of the leading files whose timestamps are all before `time`. A file without timestamps goes with the
/// next one that has some.
fn stamped_before(files: &[SegmentInfo], time: TimestampMs) -> Option<Offset> {
    files
        .iter()
        .take_while(|file| file.max_timestamp < time)
        .filter(|file| file.max_timestamp != TimestampMs::NONE)
        .last()
        .map(|file| file.next)
}

/// Returns the offset up to which segments can be deleted while at least `retention_bytes` remain.
fn surplus_before(segments: &[SegmentInfo], retention_bytes: u64) -> Option<Offset> {
    let total: u64 = segments.iter().map(|segment| segment.size.0).sum();
    let mut surplus = total.saturating_sub(retention_bytes);
    let mut before = None;
    for segment in segments {
        if segment.size.0 > surplus {
            break;
        }
        surplus -= segment.size.0;
        before = Some(segment.next);
    }
    before
}
