//! Decides which old segments to delete, based on `retention.ms` and `retention.bytes`.
//!
//! The leader moves the log start past these segments. Each replica then deletes their files.

use highwater_storage::Watermarks;
use highwater_storage::segment::SegmentInfo;
use highwater_types::topic_config::CleanupPolicy;
use highwater_types::{Offset, TimestampMs, TopicConfig};

use crate::command::LogStartReason;
use crate::error::PartitionError;
use crate::partition::Partition;
use crate::replica::Replica;

/// Result of a retention pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RetentionPass {
    /// Whether the last segment was closed because it was older than `segment.ms`.
    pub rolled: bool,
    /// The start to which [`Partition::move_log_start`] should move the log, and the reason.
    pub due: Option<(Offset, LogStartReason)>,
}

impl<R: Replica> Partition<R> {
    /// Runs one retention pass. Closes the last segment if it is older than `segment.ms`. Then finds the
    /// segments that can be deleted under `retention.ms` and `retention.bytes`. Does nothing unless this node leads the
    /// partition. Closing a segment can block on disk I/O.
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
        now: TimestampMs,
        uploaded_end: Option<Offset>,
    ) -> Result<RetentionPass, PartitionError> {
        if !matches!(self.inner.serving_status(), Ok(_) | Err(PartitionError::NotServing)) {
            return Ok(RetentionPass::default());
        }
        let replica = &self.inner.replica;
        let rolled = replica.roll_if_expired(now)?;
        let watermarks = self.inner.watermarks();
        let expired = retained_from(&self.files(), watermarks, &self.config(), now);
        let held_back = |end: &Offset| uploaded_end.is_some_and(|uploaded| uploaded < *end);
        *self.inner.applied.archive.expired_end.lock() = expired.map(|(end, _)| end).filter(held_back);
        let due = expired
            .map(|(end, reason)| (end.min(uploaded_end.unwrap_or(end)), reason))
            .filter(|(end, _)| *end > watermarks.log_start());
        if let Some((offset, _)) = due {
            replica.announce_start(offset);
        }
        Ok(RetentionPass { rolled, due })
    }

    /// Returns the offset below which the nodes need no records, once the bucket has them.
    pub(crate) fn local_retention_end(&self) -> Option<Offset> {
        let (config, replica) = (Some(self.config()).filter(|config| config.is_tiered())?, &self.inner.replica);
        let local = TopicConfig {
            cleanup_policy: CleanupPolicy::Delete,
            retention_ms: config.local_retention_ms,
            retention_bytes: config.local_retention_bytes,
            ..*config
        };
        let (mut segments, watermarks, now) =
            (replica.segments(), replica.watermarks(), self.inner.clock.now());
        if let Some(retention_ms) = local.retention_ms {
            let mut arrivals = self.inner.applied.archive.arrivals.lock();
            arrivals.observe(watermarks.high_watermark(), now, retention_ms);
            arrivals.limit_timestamps(&mut segments);
        }
        retained_from(&segments, watermarks, &local, now).map(|(end, _)| end)
    }
}

/// Returns the new log start under the retention settings, or `None` if nothing can be deleted. The new log
/// start is always the end of a segment.
fn retained_from(
    segments: &[SegmentInfo],
    watermarks: Watermarks,
    config: &TopicConfig,
    now: TimestampMs,
) -> Option<(Offset, LogStartReason)> {
    if !config.cleanup_policy.deletes_segments() {
        return None;
    }
    let log_start = watermarks.log_start();
    // Ignore segments below the log start. They are already deleted, even if their files still exist.
    let live: Vec<&SegmentInfo> = segments.iter().filter(|segment| segment.next > log_start).collect();
    let by_time = config
        .retention_ms
        .and_then(|retention_ms| expired_before(&live, now, retention_ms))
        .map(|offset| (offset, LogStartReason::RetentionTime));
    let by_size = config
        .retention_bytes
        .and_then(|retention_bytes| surplus_before(&live, retention_bytes))
        .map(|offset| (offset, LogStartReason::RetentionBytes));
    // Delete only records below the high watermark. The segment list might be newer than the watermarks, and
    // then includes segments above the high watermark.
    [by_time, by_size]
        .into_iter()
        .flatten()
        .filter(|(offset, _)| *offset <= watermarks.high_watermark())
        .max_by_key(|(offset, _)| *offset)
}

/// Returns the offset up to which all segments have expired. A segment expires when all its records are older
/// than `retention_ms`. A segment without timestamps expires together with the next segment that has
/// timestamps.
fn expired_before(segments: &[&SegmentInfo], now: TimestampMs, retention_ms: i64) -> Option<Offset> {
    let oldest_kept = TimestampMs(now.0.saturating_sub(retention_ms));
    segments
        .iter()
        .take_while(|segment| segment.max_timestamp < oldest_kept)
        .filter(|segment| segment.max_timestamp != TimestampMs::NONE)
        .last()
        .map(|segment| segment.next)
}

/// Returns the offset up to which segments can be deleted while at least `retention_bytes` remain.
fn surplus_before(segments: &[&SegmentInfo], retention_bytes: u64) -> Option<Offset> {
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
