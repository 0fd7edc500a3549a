//! Decides whether a partition is due for compaction, and up to where, from Kafka's topic settings.

use highwater_storage::segment::SegmentInfo;
use highwater_types::{Offset, TimestampMs, TopicConfig};

/// Returns the end of the next pass. The records from `dirty_from` on have not been compacted. As in Kafka, the active segment
/// does not count unless it is older than `max.compaction.lag.ms`, and one record within `min.compaction.lag.ms` protects its
/// whole file.
pub(super) fn next_goal(
    files: &[SegmentInfo],
    dirty_from: Offset,
    config: &TopicConfig,
    now: TimestampMs,
) -> Option<Offset> {
    let age = |time: TimestampMs| now.0.saturating_sub(time.0);
    let is_overdue = |file: &SegmentInfo| {
        let oldest = file.created.map_or(file.max_timestamp, |created| created.min(file.max_timestamp));
        age(oldest) >= config.max_compaction_lag_ms
    };
    // Without a minimum lag, a timestamp in the future does not hold compaction back.
    let is_old = |file: &SegmentInfo| {
        config.min_compaction_lag_ms == 0 || age(file.max_timestamp) >= config.min_compaction_lag_ms
    };
    let dirty = files.iter().filter(|file| file.next > dirty_from.max(file.base));
    let mut cleanable = dirty.take_while(|file| is_old(file) && (file.sealed || is_overdue(file)));
    let end = cleanable.clone().last()?.next;
    let bytes_from = |start| files.iter().map(|file| u128::from(file.bytes_in(start..end))).sum::<u128>();
    let is_dirty = bytes_from(dirty_from) * 1_000_000
        >= bytes_from(Offset::ZERO) * u128::from(config.dirty_millionths_min);
    (is_dirty || cleanable.any(is_overdue)).then_some(end)
}

#[cfg(test)]
mod tests {
    use highwater_types::FilePosition;

    use super::*;

    #[test]
    fn the_dirty_ratio_and_both_lags_decide() {
        // Five files of ten records, written at the times 0 to 4. The last one is active.
        let file = |number: i64| SegmentInfo {
            base: Offset(10 * number),
            next: Offset(10 * number + 10),
            size: FilePosition(1000),
            max_timestamp: TimestampMs(number),
            first_index: None,
            last_index: None,
            created: Some(TimestampMs(number)),
            sealed: number < 4,
        };
        for (dirty_from, (name, value), expected) in [
            (20, ("min.cleanable.dirty.ratio", "0.5"), Some(40)),
            (30, ("min.cleanable.dirty.ratio", "0.5"), None),
            (30, ("min.cleanable.dirty.ratio", "0.25"), Some(40)),
            (40, ("min.cleanable.dirty.ratio", "0"), None),
            (0, ("min.compaction.lag.ms", "9"), Some(20)),
            (0, ("min.compaction.lag.ms", "11"), None),
            (30, ("max.compaction.lag.ms", "8"), None),
            (30, ("max.compaction.lag.ms", "7"), Some(40)),
            (40, ("max.compaction.lag.ms", "6"), Some(50)),
            (50, ("max.compaction.lag.ms", "1"), None),
        ] {
            let config = TopicConfig::from_overrides(&[(name.to_owned(), value.to_owned())].into()).unwrap();
            let goal = next_goal(&[0, 1, 2, 3, 4].map(file), Offset(dirty_from), &config, TimestampMs(10));
            assert_eq!(goal, expected.map(Offset), "from {dirty_from} with {name}={value}");
        }
    }
}
