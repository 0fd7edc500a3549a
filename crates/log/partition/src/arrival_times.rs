//! Tells by when records had arrived, whatever their timestamps say. Local retention goes by the earlier of the two times, so that
//! a timestamp in the future keeps nothing on the nodes. Deletion goes by the later one, with [`crate::record_ages`].

use highwater_storage::segment::SegmentInfo;
use highwater_types::{Offset, TimestampMs};

/// Where the log ended at two earlier times, the older one first. This dates the last segment and compacted files, which no
/// later segment may date. They leave after at most twice the retention, counted from the node's start at the earliest.
#[derive(Default)]
pub(crate) struct ArrivalTimes([Option<(Offset, TimestampMs)>; 2]);

impl ArrivalTimes {
    /// Notes the end of the log, once in each period of retention.
    pub(crate) fn observe(&mut self, end: Offset, now: TimestampMs, retention_ms: i64) {
        let [_, newer] = self.0;
        if newer.is_none_or(|(_, at)| now.0.saturating_sub(at.0) > retention_ms) {
            self.0 = [newer, Some((end, now))];
        }
    }

    /// Lowers the timestamp of each segment to a time at which it had all its records.
    pub(crate) fn limit_timestamps(&self, segments: &mut [SegmentInfo]) {
        let mut next_created: Option<TimestampMs> = None;
        for segment in segments.iter_mut().rev() {
            let seen = self.0.iter().flatten().find(|(end, _)| segment.next <= *end).map(|(_, at)| *at);
            segment.max_timestamp = seen.into_iter().chain(next_created).fold(segment.max_timestamp, Ord::min);
            next_created = segment.created.or(next_created);
        }
    }
}
