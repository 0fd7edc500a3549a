//! Deterministic shuffling based on a seed, so that planners always return the same result for the same
//! input.

/// Shuffles the items (Fisher–Yates), so that ties are not always won by the same item.
pub(crate) fn shuffle<T>(items: &mut [T], seed: u64) {
    let mut state = seed;
    for last in (1..items.len()).rev() {
        let bound = last as u64 + 1;
        let chosen = usize::try_from(split_mix(&mut state) % bound).expect("less than a length");
        items.swap(last, chosen);
    }
}

/// Returns the next number of the SplitMix64 generator, which produces well-mixed numbers even from small
/// seeds.
fn split_mix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
