//! Deterministic shuffling based on a seed, so that planners always return the same result for the same
//! input.

use highwater_types::random::split_mix;

/// Shuffles the items (Fisher–Yates), so that ties are not always won by the same item.
pub(crate) fn shuffle<T>(items: &mut [T], seed: u64) {
    let mut state = seed;
    for last in (1..items.len()).rev() {
        let bound = last as u64 + 1;
        let chosen = usize::try_from(split_mix(&mut state) % bound).expect("less than a length");
        items.swap(last, chosen);
    }
}
