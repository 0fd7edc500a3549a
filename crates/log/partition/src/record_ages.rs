//! Tells by when a partition's records had arrived, whatever their timestamps say. Uses no clock and does no I/O.
//!
//! The leader commits an [`AgeMark`] now and then. The marks are part of the replicated state, so a new replica and a
//! restored partition know the same ages.
//!
//! ```text
//! offsets  0 ────────── 100 ────────── 250 ────── 300    high watermark
//! marks                 Monday         Tuesday
//! ```
//!
//! With a retention of a week, the offsets below 100 expire next Monday, even if their timestamps are a year old.
//!
//! Invariants: the ends of the marks rise, and no record arrived after the time of a mark above it. Dropping a mark
//! therefore only keeps records for longer.

use highwater_storage::segment::SegmentInfo;
use highwater_types::{Offset, TimestampMs};

/// Each checkpoint stores the marks, with about 20 bytes for each.
const MARKS_MAX: usize = 128;

/// Dates the records from the previous mark up to `end`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AgeMark {
    /// The offset after the last of these records.
    #[prost(int64, tag = "1")]
    pub(crate) end: i64,
    /// All records below `end` had arrived by this time.
    #[prost(int64, tag = "2")]
    pub(crate) arrived_by_ms: i64,
    /// None of these records has a later timestamp.
    #[prost(int64, tag = "3")]
    pub(crate) max_timestamp_ms: i64,
}

/// The marks above a partition's log start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RecordAges {
    marks: Vec<AgeMark>,
    /// Whether the records come from Kafka or from version 0.6.0 or earlier, and have had no mark yet. Their files then
    /// count as old as their timestamps, because a first mark would keep them for another whole retention.
    is_inherited: bool,
}

/// [`RecordAges`] in a snapshot. Inherited records have none.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AgesMessage {
    #[prost(message, repeated, tag = "1")]
    marks: Vec<AgeMark>,
}

impl RecordAges {
    pub(crate) fn restore(message: Option<AgesMessage>) -> Self {
        let mut ages = Self { marks: Vec::new(), is_inherited: message.is_none() };
        ages.extend(message.into_iter().flat_map(|message| message.marks));
        ages
    }

    pub(crate) fn snapshot(&self) -> Option<AgesMessage> {
        (!self.is_inherited).then(|| AgesMessage { marks: self.marks.clone() })
    }

    /// Adds the marks that are above the last one.
    pub(crate) fn extend(&mut self, marks: impl IntoIterator<Item = AgeMark>) {
        for mark in marks {
            self.is_inherited = false;
            if mark.end > self.end().0 {
                self.marks.push(mark);
            }
            if self.marks.len() > MARKS_MAX {
                self.drop_densest_mark();
            }
        }
        assert!(self.marks.is_sorted_by(|one, next| one.end < next.end), "the marks do not rise: {self:?}");
    }

    pub(crate) fn forget_below(&mut self, log_start: Offset) {
        self.marks.retain(|mark| mark.end > log_start.0);
    }

    /// Adds what only this replica knows: when its segments began, and that the records below `seen_end` had arrived
    /// by `seen_at`. `files` are those above the log start.
    pub(crate) fn extend_from(&mut self, files: &[SegmentInfo], seen_end: Offset, seen_at: TimestampMs) {
        let undated = &files[files.partition_point(|file| file.next <= self.end())..];
        let mut marks = Vec::new();
        let mut arrived_by = seen_at;
        for file in undated.iter().rev().filter(|file| file.base < file.next.min(seen_end)) {
            let has_only_timestamps = self.is_inherited && file.max_timestamp != TimestampMs::NONE;
            let age = if has_only_timestamps { arrived_by.min(file.max_timestamp) } else { arrived_by };
            marks.push(AgeMark {
                end: file.next.min(seen_end).0,
                arrived_by_ms: age.0,
                max_timestamp_ms: file.max_timestamp.0,
            });
            arrived_by = file.created.map_or(arrived_by, |created| created.min(arrived_by));
        }
        self.extend(marks.into_iter().rev());
    }

    /// Returns the offset after the last dated record.
    pub(crate) fn end(&self) -> Offset {
        self.marks.last().map_or(Offset::ZERO, |last| Offset(last.end))
    }

    /// Returns the marks that date records from `offset` on.
    pub(crate) fn marks_above(&self, offset: Offset) -> &[AgeMark] {
        &self.marks[self.marks.partition_point(|mark| mark.end <= offset.0)..]
    }

    /// Returns whether the last mark is at least `period_ms` away from `now`. A clock may have been set back.
    pub(crate) fn is_mark_due(&self, now: TimestampMs, period_ms: i64) -> bool {
        self.marks.last().is_none_or(|last| now.0.abs_diff(last.arrived_by_ms) >= period_ms.unsigned_abs())
    }

    /// Returns the offset below which all records arrived before `time`.
    pub(crate) fn arrived_before(&self, time: TimestampMs) -> Option<Offset> {
        self.marks.iter().rfind(|mark| mark.arrived_by_ms < time.0).map(|mark| Offset(mark.end))
    }

    /// Returns the offset below which all records have timestamps before `time`.
    pub(crate) fn stamped_before(&self, time: TimestampMs) -> Option<Offset> {
        self.marks.iter().take_while(|mark| mark.max_timestamp_ms < time.0).last().map(|mark| Offset(mark.end))
    }

    /// Drops the mark whose neighbours are closest in time. The next one then dates its records.
    fn drop_densest_mark(&mut self) {
        let gap_around =
            |at: &usize| self.marks[at + 1].arrived_by_ms.abs_diff(self.marks[at - 1].arrived_by_ms);
        let at = (1..self.marks.len() - 1).min_by_key(gap_around).expect("there are more than two marks");
        let dropped = self.marks.remove(at);
        let next = &mut self.marks[at];
        next.max_timestamp_ms = next.max_timestamp_ms.max(dropped.max_timestamp_ms);
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::FilePosition;

    use super::*;

    fn file(base: i64, max_timestamp: i64, created: Option<i64>) -> SegmentInfo {
        SegmentInfo {
            base: Offset(base),
            next: Offset(base + 10),
            size: FilePosition(100),
            max_timestamp: TimestampMs(max_timestamp),
            first_index: None,
            last_index: None,
            created: created.map(TimestampMs),
            sealed: true,
        }
    }

    #[test]
    fn a_segment_had_its_records_when_the_next_one_began() {
        let mut ages = RecordAges::default();
        ages.extend_from(
            &[file(0, 1, None), file(10, 2, Some(500)), file(20, 3, Some(700))],
            Offset(30),
            TimestampMs(900),
        );
        let arrived = [500, 501, 701, 901].map(|time| ages.arrived_before(TimestampMs(time)).map(|end| end.0));
        assert_eq!(arrived, [None, Some(10), Some(20), Some(30)]);
    }

    #[test]
    fn inherited_records_are_as_old_as_their_timestamps_but_later_ones_are_not() {
        let mut ages = RecordAges::restore(None);
        let files = [file(0, 100, None), file(10, 100, None)];
        ages.extend_from(&files[..1], Offset(10), TimestampMs(900));
        let mut ages = RecordAges::restore(ages.snapshot());
        ages.extend_from(&files, Offset(20), TimestampMs(950));
        assert_eq!(ages.arrived_before(TimestampMs(901)), Some(Offset(10)));
    }

    #[test]
    fn thinned_marks_never_make_a_record_older_and_stay_evenly_spread() {
        let mut ages = RecordAges::default();
        ages.extend((1..=10_000).map(|end| AgeMark { end, arrived_by_ms: end, max_timestamp_ms: end }));
        assert_eq!(ages.marks.len(), MARKS_MAX);
        for time in 2..=10_000 {
            let end = ages.arrived_before(TimestampMs(time)).expect("the first mark stays").0;
            assert!((time - 200..time).contains(&end), "{end} at {time}");
            assert_eq!(ages.stamped_before(TimestampMs(time)), Some(Offset(end)));
        }
    }
}
