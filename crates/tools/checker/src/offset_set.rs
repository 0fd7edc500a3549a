//! A set of offsets stored as ranges.

use std::collections::BTreeMap;

use highwater_types::Offset;

/// Maps the start of each range (inclusive) to its end (exclusive). Adjacent ranges are merged.
#[derive(Debug, Default)]
pub struct OffsetSet(BTreeMap<Offset, Offset>);

impl OffsetSet {
    /// Adds the offsets from `first` (inclusive) to `next` (exclusive). Returns how many of them were new.
    pub fn add(&mut self, first: Offset, next: Offset) -> u64 {
        let (mut from, mut to, mut known) = (first, next, 0);
        // Start with the last range that could overlap or touch the new one, and iterate backward.
        while let Some((start, end)) = self.0.range(..=to).next_back().map(|(start, end)| (*start, *end)) {
            if end < from {
                break;
            }
            self.0.remove(&start);
            known += (end.0.min(next.0) - start.0.max(first.0)).max(0);
            (from, to) = (from.min(start), to.max(end));
        }
        if from < to {
            self.0.insert(from, to);
        }
        u64::try_from(next.0 - first.0 - known).unwrap_or_default()
    }

    /// Returns the offset after the highest one in the set.
    pub fn end(&self) -> Offset {
        self.0.last_key_value().map_or(Offset::ZERO, |(_, end)| *end)
    }

    /// Returns whether the set has an offset.
    pub fn contains(&self, offset: Offset) -> bool {
        self.0.range(..=offset).next_back().is_some_and(|(_, end)| offset < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(offsets: &mut OffsetSet, first: i64, next: i64) -> u64 {
        offsets.add(Offset(first), Offset(next))
    }

    #[test]
    fn ranges_are_merged_and_only_new_offsets_are_counted() {
        let mut offsets = OffsetSet::default();
        assert_eq!(added(&mut offsets, 0, 5), 5);
        assert_eq!(added(&mut offsets, 10, 15), 5);
        assert!(!offsets.contains(Offset(5)) && !offsets.contains(Offset(15)) && offsets.contains(Offset(14)));
        assert_eq!(added(&mut offsets, 3, 12), 5);
        assert_eq!(offsets.0.len(), 1);
        assert_eq!(added(&mut offsets, 15, 16), 1);
        assert_eq!(added(&mut offsets, 2, 16), 0);
        assert_eq!(added(&mut offsets, 20, 20), 0);
        assert_eq!(offsets.0, BTreeMap::from([(Offset(0), Offset(16))]));
    }
}
