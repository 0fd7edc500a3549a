//! Handles the offsets without a message: markers, aborted and lost records, and what compaction has removed. A coordinator knows only
//! the ends of a log, so it delivers such offsets unless `gap_check` was faster. The node that then finds a gap finishes
//! all of it at once.

use std::ops::Range;

use bytes::Bytes;
use highwater_proto::v1;
use highwater_records::split_compacted_batches;
use highwater_types::Offset;

/// Each gap takes a place in the group's ledger until the records before it are finished.
const GAPS_MAX: usize = 1000;
/// A single gap can span billions of offsets.
pub(crate) const MEASURED_OFFSETS_MAX: usize = 1 << 16;

/// Returns the first gaps in what a fetch of these offsets has returned.
pub(crate) fn gaps(offsets: Range<Offset>, batches: &[Bytes]) -> Vec<Range<Offset>> {
    let (mut next, mut gaps) = (offsets.start, Vec::new());
    for batch in batches.iter().cloned().flat_map(split_compacted_batches) {
        // Records that cannot be decoded must not look like a gap.
        let Ok(batch) = batch else { return gaps };
        for record in batch.records() {
            let Some(record) = record.ok().filter(|_| gaps.len() < GAPS_MAX) else { return gaps };
            gaps.extend((next < record.offset).then_some(next..record.offset));
            next = next.max(record.offset.next());
        }
    }
    gaps.extend((next < offsets.end).then_some(next..offsets.end));
    gaps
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
