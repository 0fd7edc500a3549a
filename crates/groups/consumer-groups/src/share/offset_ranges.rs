//! A set of offsets, stored as ranges.
//!
//! An ordered queue finishes its messages all over a window, so each of them is looked up among thousands of ranges, on
//! each replica. The ranges are therefore in sorted pages, which are faster to search and to change than a `BTreeMap`.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Range;

use highwater_types::Offset;

/// A change moves at most this many ranges, which take 2 KiB. The unit test needs many pages.
const PAGE_RANGES_MAX: usize = if cfg!(test) { 4 } else { 128 };

/// A set of offsets. Memory use depends on the number of gaps, not on the number of offsets.
#[derive(Clone, Default)]
pub struct OffsetRanges {
    /// The ranges in ascending order. They neither overlap nor touch. No page is empty.
    pages: VecDeque<Vec<Range<Offset>>>,
    range_count: usize,
    /// Number of offsets in all ranges.
    count: u64,
}

/// Where a range is, or would be inserted.
#[derive(Clone, Copy)]
struct Place {
    page: usize,
    index: usize,
}

impl OffsetRanges {
    /// Returns the ranges in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Range<Offset>> {
        self.pages.iter().flatten().cloned()
    }

    /// Returns the number of offsets in the set.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn range_count(&self) -> usize {
        self.range_count
    }

    /// Returns the range that contains the offset.
    pub fn range_of(&self, offset: Offset) -> Option<Range<Offset>> {
        self.get(self.skip(|known| known.end <= offset)).filter(|found| found.start <= offset)
    }

    /// Returns the parts of a range that are not in the set.
    pub fn missing_in(&self, range: Range<Offset>) -> Vec<Range<Offset>> {
        self.gaps_in(range).collect()
    }

    /// Like [`OffsetRanges::missing_in`], for callers that need only the first parts.
    pub(super) fn gaps_in(&self, range: Range<Offset>) -> impl Iterator<Item = Range<Offset>> + use<'_> {
        let (mut at, mut place) = (range.start, self.skip(|known| known.end <= range.start));
        let gaps = std::iter::from_fn(move || {
            let next = (at < range.end).then(|| self.get(place).unwrap_or(range.end..range.end))?;
            place = self.after(place);
            Some(std::mem::replace(&mut at, next.end)..next.start.min(range.end))
        });
        gaps.filter(|gap| !gap.is_empty())
    }

    /// Returns the offset after the last one in the set.
    pub(super) fn end(&self) -> Option<Offset> {
        Some(self.pages.back()?.last()?.end)
    }

    /// Removes all offsets from `first` on.
    pub(super) fn remove_from(&mut self, first: Offset) {
        self.remove(first..Offset(i64::MAX));
    }

    /// Removes all offsets of a range.
    pub(super) fn remove(&mut self, mut range: Range<Offset>) {
        while !range.is_empty() {
            let place = self.skip(|known| known.end <= range.start);
            let Some(found) = self.get(place).filter(|found| found.start < range.end) else { return };
            let (before, after) = (found.start..range.start, range.end..found.end);
            match (before.is_empty(), after.is_empty()) {
                (true, true) => self.remove_at(place),
                (true, false) => self.replace_at(place, after),
                (false, true) => self.replace_at(place, before),
                (false, false) => {
                    self.replace_at(place, after);
                    self.insert_at(place, before);
                }
            }
            range.start = found.end;
        }
    }

    /// Adds all offsets of a range.
    pub(super) fn insert(&mut self, range: Range<Offset>) {
        if range.is_empty() {
            return;
        }
        let place = self.skip(|known| known.end < range.start);
        let Some(first) = self.get(place).filter(|first| first.start <= range.end) else {
            return self.insert_at(place, range);
        };
        let mut end = first.end.max(range.end);
        while let Some(next) = self.get(self.after(place)).filter(|next| next.start <= end) {
            end = end.max(next.end);
            self.remove_at(self.after(place));
        }
        self.replace_at(place, first.start.min(range.start)..end);
    }

    /// Removes the first range if it begins at or below `offset`, and returns its end.
    pub(super) fn pop_from(&mut self, offset: Offset) -> Option<Offset> {
        let place = Place { page: 0, index: 0 };
        let first = self.get(place).filter(|first| first.start <= offset)?;
        self.remove_at(place);
        Some(first.end)
    }

    /// Returns the place after all ranges for which `is_before` holds.
    fn skip(&self, is_before: impl Fn(&Range<Offset>) -> bool) -> Place {
        let page = self.pages.partition_point(|page| is_before(&page[page.len() - 1]));
        let page = page.min(self.pages.len().saturating_sub(1));
        Place { page, index: self.pages.get(page).map_or(0, |page| page.partition_point(is_before)) }
    }

    fn after(&self, Place { page, index }: Place) -> Place {
        match self.pages.get(page).is_some_and(|ranges| index + 1 < ranges.len()) {
            true => Place { page, index: index + 1 },
            false => Place { page: page + 1, index: 0 },
        }
    }

    fn get(&self, place: Place) -> Option<Range<Offset>> {
        self.pages.get(place.page)?.get(place.index).cloned()
    }

    fn replace_at(&mut self, place: Place, range: Range<Offset>) {
        let known = &mut self.pages[place.page][place.index];
        self.count = self.count - length(known) + length(&range);
        *known = range;
    }

    fn insert_at(&mut self, place: Place, range: Range<Offset>) {
        self.count += length(&range);
        self.range_count += 1;
        let Some(page) = self.pages.get_mut(place.page) else { return self.pages.push_back(vec![range]) };
        page.insert(place.index, range);
        if page.len() == PAGE_RANGES_MAX {
            let upper_half = page.split_off(PAGE_RANGES_MAX / 2);
            self.pages.insert(place.page + 1, upper_half);
        }
    }

    fn remove_at(&mut self, place: Place) {
        let page = &mut self.pages[place.page];
        self.count -= length(&page.remove(place.index));
        self.range_count -= 1;
        if page.is_empty() {
            self.pages.remove(place.page);
        } else if page.len() < page.capacity() / 4 {
            // A single stuck message must not keep a whole page.
            page.shrink_to_fit();
        }
    }
}

// Equal sets can have different pages, so none of these is derived.
impl PartialEq for OffsetRanges {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for OffsetRanges {}

impl Hash for OffsetRanges {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.range_count.hash(hasher);
        self.iter().for_each(|range| range.hash(hasher));
    }
}

impl fmt::Debug for OffsetRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

fn length(range: &Range<Offset>) -> u64 {
    range.end.0.abs_diff(range.start.0)
}

/// Joins consecutive offsets into ranges. For example, 3, 4 and 7 give 3..5 and 7..8.
pub(crate) fn runs(offsets: &[Offset]) -> impl Iterator<Item = Range<Offset>> {
    offsets.chunk_by(|a, b| a.next() == *b).map(|run| run[0]..run[run.len() - 1].next())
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
                assert_eq!(ranges.range_count(), ranges.iter().count());
                assert!(ranges.iter().zip(ranges.iter().skip(1)).all(|(a, b)| a.end < b.start), "{ranges:?}");
                let (from, until) = (random(100), random(120));
                let missing: Vec<i64> = ranges
                    .missing_in(range(from, until))
                    .into_iter()
                    .flat_map(|gap| gap.start.0..gap.end.0)
                    .collect();
                assert_eq!(missing, (from..until).filter(|offset| !plain.contains(offset)).collect::<Vec<_>>());
                assert_eq!(
                    ranges.range_of(Offset(from)),
                    ranges.iter().find(|found| found.contains(&Offset(from)))
                );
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
