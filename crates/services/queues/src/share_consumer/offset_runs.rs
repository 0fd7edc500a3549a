//! Combines consecutive offsets that have the same value.

use std::ops::Range;

use highwater_types::Offset;

/// Combines consecutive offsets with the same value into ranges. `offsets` must be in ascending order.
pub(super) fn runs<T: Copy + PartialEq>(
    offsets: impl IntoIterator<Item = (Offset, T)>,
) -> Vec<(Range<Offset>, T)> {
    let mut runs: Vec<(Range<Offset>, T)> = Vec::new();
    for (offset, value) in offsets {
        match runs.last_mut() {
            Some((range, same)) if range.end == offset && *same == value => range.end = offset.next(),
            _ => runs.push((offset..offset.next(), value)),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_or_another_value_starts_a_new_range() {
        let offsets = [(1, 'a'), (2, 'a'), (3, 'b'), (5, 'b'), (6, 'b')];
        let found = runs(offsets.map(|(offset, value)| (Offset(offset), value)));
        let range = |first, end| Offset(first)..Offset(end);
        assert_eq!(found, [(range(1, 3), 'a'), (range(3, 4), 'b'), (range(5, 7), 'b')]);
    }
}
