//! Handles the offsets that compaction has removed from a topic. A coordinator knows only the ends of a log, and delivers such
//! offsets like any other. The node that finds a gap finishes all of it at once.

use std::ops::Range;

use bytes::Bytes;
use highwater_proto::v1;
use highwater_records::split_compacted_batches;
use highwater_types::Offset;

/// Each gap takes a place in the group's ledger until the records before it are finished.
const GAPS_MAX: usize = 1000;
/// A single gap can span billions of offsets.
const MEASURED_OFFSETS_MAX: usize = 1 << 16;

/// Returns the first gaps in what a fetch at `next` has returned.
pub(crate) fn gaps(mut next: Offset, batches: &[Bytes]) -> Vec<Range<Offset>> {
    let batches = batches.iter().cloned().flat_map(split_compacted_batches).map_while(Result::ok);
    // Records that cannot be decoded must not look like a gap.
    let records = batches.flat_map(|batch| batch.records()).map_while(Result::ok);
    let before_each = records.map(|record| {
        let gap = next..record.offset;
        next = next.max(record.offset.next());
        gap
    });
    before_each.filter(|gap| !gap.is_empty()).take(GAPS_MAX).collect()
}

/// Returns one value for each offset from `first` on, and the default within gaps. May end before the last record.
pub(crate) fn measure_each<T: Default>(
    first: Offset,
    records: Vec<v1::Record>,
    measure: impl Fn(v1::Record) -> T,
) -> Vec<T> {
    let mut values = Vec::with_capacity(records.len());
    for record in records {
        let Ok(place) = usize::try_from(record.offset.unwrap_or_default() - first.0) else { continue };
        values.resize_with(place.min(MEASURED_OFFSETS_MAX), T::default);
        if place >= MEASURED_OFFSETS_MAX {
            break;
        }
        values.push(measure(record));
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_at_their_offsets_and_a_huge_gap_takes_little_memory() {
        let records = [11, 13, 1 << 40].map(|offset| v1::Record { offset: Some(offset), ..Default::default() });
        let values = measure_each(Offset(10), records.into(), |record| record.offset);
        assert_eq!(values[..5], [None, Some(11), None, Some(13), None]);
        assert_eq!((values.len(), values.last()), (MEASURED_OFFSETS_MAX, Some(&None)));
    }
}
