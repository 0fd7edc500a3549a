//! Decides at which offset a reader starts in a partition, given the ends of its log. Makes no calls.

use highwater_broker::{BrokerError, FoundOffset, OffsetLookup, OffsetQuery, StartAt};
use highwater_gateway::forward::missing_result;
use highwater_types::{Offset, PartitionIndex};

/// Maximum number of offset queries for one partition.
pub(crate) const QUERIES_PER_PARTITION_MAX: usize = 3;

/// Start offset of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StartOffset {
    /// The first offset to read.
    pub(crate) offset: Offset,
    /// Number of records that retention deleted before the group read them: those between the committed
    /// offset and `offset`.
    pub(crate) lost_records: u64,
}

/// Returns the queries for one partition: the log start offset, the high watermark and, if the client starts
/// at a timestamp, the offset for that timestamp.
pub(crate) fn queries(partition: PartitionIndex, position: StartAt) -> Vec<OffsetLookup> {
    let time = match position {
        StartAt::Time(time) => Some(OffsetQuery::AtTime(time)),
        _ => None,
    };
    let queries = [OffsetQuery::Earliest, OffsetQuery::LastStable].into_iter().chain(time);
    queries.map(|query| OffsetLookup::new(partition, query)).collect()
}

/// Chooses the start offset and clamps it to the range between the log start offset and the high watermark.
pub(crate) fn place(
    committed: Option<Offset>,
    position: StartAt,
    found: &[FoundOffset],
) -> Result<StartOffset, BrokerError> {
    let offset_at = |place: usize| found.get(place)?.offset;
    let (Some(first), Some(ends)) = (offset_at(0), found.get(1).and_then(|latest| latest.ends)) else {
        return Err(missing_result());
    };
    let end = ends.high_watermark.offset();
    let wanted = committed.unwrap_or(match position {
        StartAt::Earliest => first,
        StartAt::Latest => ends.last_stable.offset(),
        StartAt::Offset(offset) => offset,
        StartAt::Time(_) => offset_at(2).unwrap_or(end),
    });
    let lost = committed.map_or(0, |committed| first.0 - committed.0);
    Ok(StartOffset { offset: wanted.min(end).max(first), lost_records: u64::try_from(lost).unwrap_or(0) })
}

#[cfg(test)]
mod tests {
    use highwater_types::{HighWatermark, LastStableOffset, LogEnds, TimestampMs};

    use super::*;

    /// The log begins at 10 and ends at 20.
    fn listed(last_stable: i64, by_time: Option<i64>) -> [FoundOffset; 3] {
        let ends = LogEnds::new(LastStableOffset(Offset(last_stable)), HighWatermark(Offset(20)), None);
        let found = |offset: Option<i64>, ends| FoundOffset {
            offset: offset.map(Offset),
            ends,
            timestamp: None,
            leader_epoch: None,
        };
        [found(Some(10), None), found(Some(last_stable), Some(ends)), found(by_time, None)]
    }

    #[test]
    fn a_committed_offset_wins_over_the_start_position_and_is_limited_to_existing_offsets() {
        let bounds = listed(20, None);
        for (committed, start, lost_records) in [(15, 15, 0), (3, 10, 7), (20, 20, 0), (99, 20, 0)] {
            let found = place(Some(Offset(committed)), StartAt::Latest, &bounds).expect("there are bounds");
            assert_eq!(found, StartOffset { offset: Offset(start), lost_records }, "{committed}");
        }
    }

    #[test]
    fn an_open_transaction_does_not_rewind_a_committed_offset() {
        let bounds = listed(12, None);
        for (committed, start) in [(Some(Offset(18)), 18), (None, 12)] {
            let found = place(committed, StartAt::Latest, &bounds).expect("there are bounds");
            assert_eq!(found.offset, Offset(start));
        }
    }

    #[test]
    fn without_a_commit_a_partition_starts_at_the_requested_position() {
        let time = StartAt::Time(TimestampMs(7));
        let cases = [
            (StartAt::Earliest, None, 10),
            (StartAt::Latest, None, 20),
            (StartAt::Offset(Offset(4)), None, 10),
            (time, Some(13), 13),
            (time, None, 20),
        ];
        for (position, by_time, start) in cases {
            let bounds = listed(20, by_time);
            assert_eq!(
                place(None, position, &bounds).expect("there are bounds"),
                StartOffset { offset: Offset(start), lost_records: 0 },
                "{position:?}"
            );
        }
    }
}
