//! A set of offsets, stored as ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::Offset;

/// A set of offsets. Memory use depends on the number of gaps, not on the number of offsets.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct OffsetRanges {
    /// End of each range (exclusive), by its first offset. Ranges neither overlap nor touch.
    ends: BTreeMap<Offset, Offset>,
    /// Number of offsets in all ranges.
    count: u64,
}

impl OffsetRanges {
    /// Returns the ranges in ascending order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Range<Offset>> {
        self.ends.iter().map(|(first, end)| *first..*end)
    }

    /// Returns the number of offsets in the set.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the range that contains the offset.
    pub fn range_of(&self, offset: Offset) -> Option<Range<Offset>> {
        let (first, end) = self.ends.range(..=offset).next_back()?;
        (offset < *end).then_some(*first..*end)
    }

    /// Returns the parts of a range that are not in the set.
    pub fn missing_in(&self, range: Range<Offset>) -> Vec<Range<Offset>> {
        self.gaps_in(range).collect()
    }

    /// Like [`OffsetRanges::missing_in`], for callers that need only the first parts.
    pub(super) fn gaps_in(&self, range: Range<Offset>) -> impl Iterator<Item = Range<Offset>> + use<'_> {
        let mut at = self.range_of(range.start).map_or(range.start, |found| found.end);
        std::iter::from_fn(move || {
            let next = (at < range.end).then(|| self.ends.range(at..range.end).next())?;
            let (until, after) = next.map_or((range.end, range.end), |(first, end)| (*first, *end));
            Some(std::mem::replace(&mut at, after)..until)
        })
    }

    /// Returns the offset after the last one in the set.
    pub(super) fn end(&self) -> Option<Offset> {
        self.ends.last_key_value().map(|(_, end)| *end)
    }

    /// Removes all offsets from `first` on.
    pub(super) fn remove_from(&mut self, first: Offset) {
        self.remove(first..Offset(i64::MAX));
    }

    /// Removes all offsets of a range.
    pub(super) fn remove(&mut self, range: Range<Offset>) {
        while !range.is_empty()
            && let Some((first, end)) =
                self.ends.range(..range.end).next_back().map(|(first, end)| (*first, *end))
            && end > range.start
        {
            self.ends.remove(&first);
            self.count -= end.min(range.end).0.abs_diff(first.max(range.start).0);
            let rest = [(first, range.start), (range.end, end)];
            self.ends.extend(rest.into_iter().filter(|(first, end)| first < end));
        }
    }

    /// Adds all offsets of a range.
    pub(super) fn insert(&mut self, range: Range<Offset>) {
        if range.is_empty() {
            return;
        }
        let Range { mut start, mut end } = range;
        if let Some((first, before)) = self.ends.range(..start).next_back().filter(|(_, end)| **end >= start) {
            (start, end) = (*first, end.max(*before));
        }
        while let Some((first, after)) = self.ends.range(start..=end).next().map(|(first, end)| (*first, *end))
        {
            end = end.max(after);
            self.ends.remove(&first);
            self.count -= after.0.abs_diff(first.0);
        }
        self.ends.insert(start, end);
        self.count += end.0.abs_diff(start.0);
    }

    /// Removes the first range if it begins at or below `offset`, and returns its end.
    pub(super) fn pop_from(&mut self, offset: Offset) -> Option<Offset> {
        let first = self.ends.first_entry().filter(|first| *first.key() <= offset)?;
        let (first, end) = first.remove_entry();
        self.count -= end.0.abs_diff(first.0);
        Some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: i64, end: i64) -> Range<Offset> {
        Offset(first)..Offset(end)
    }

    /// Compares the set with one that stores every offset, after each of 2,000 random insertions and removals.
    #[test]
    fn ranges_contain_the_same_offsets_as_a_plain_set() {
        let mut seed = 20_261_221_u64;
        let mut random = move |below: i64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            i64::try_from(seed >> 40).unwrap() % below
        };
        for _ in 0..40 {
            let (mut ranges, mut plain) = (OffsetRanges::default(), std::collections::BTreeSet::new());
            for _ in 0..50 {
                let first = random(100);
                let end = first + random(8);
                ranges.insert(range(first, end));
                plain.extend(first..end);
                let first = random(100);
                let end = first + random(4);
                ranges.remove(range(first, end));
                plain.retain(|offset| !(first..end).contains(offset));
                assert_eq!(ranges.count(), plain.len() as u64);
                let found: Vec<i64> = ranges.iter().flat_map(|range| range.start.0..range.end.0).collect();
                assert_eq!(found, plain.iter().copied().collect::<Vec<_>>());
                assert_eq!(ranges.count(), plain.len() as u64);
                assert!(ranges.iter().zip(ranges.iter().skip(1)).all(|(a, b)| a.end < b.start), "{ranges:?}");
                let (from, until) = (random(100), random(120));
                let missing: Vec<i64> = ranges
                    .missing_in(range(from, until))
                    .into_iter()
                    .flat_map(|gap| gap.start.0..gap.end.0)
                    .collect();
                assert_eq!(missing, (from..until).filter(|offset| !plain.contains(offset)).collect::<Vec<_>>());
                let mut cut = ranges.clone();
                cut.remove_from(Offset(from));
                let kept: OffsetRanges =
                    plain.range(..from).fold(OffsetRanges::default(), |mut kept, offset| {
                        kept.insert(range(*offset, offset + 1));
                        kept
                    });
                assert_eq!(cut, kept);
                assert_eq!(cut.end().map(|end| end.0), plain.range(..from).next_back().map(|last| last + 1));
            }
        }
    }
}
