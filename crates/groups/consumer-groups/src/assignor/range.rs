//! The range assignor. Splits the partitions of each topic into contiguous ranges, one per subscriber, whose
//! lengths differ by at most one.
//!
//! Subscribers are ordered by their previous partitions, with new members last. When a member joins or leaves,
//! the range boundaries therefore shift only slightly, and most partitions stay with their member. Every topic
//! uses the same order, so topics with the same subscribers and partition count are split identically.

use super::group_spec::{GroupSpec, PartitionNumber};

/// Computes the partitions to assign to each candidate.
pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Vec<PartitionNumber>> {
    let before = |candidate: usize| {
        let first = spec.candidates()[candidate].before.iter().map(|partition| partition.index.0).min();
        first.unwrap_or(u32::MAX)
    };
    let mut order: Vec<usize> = (0..spec.candidates().len()).collect();
    order.sort_by_cached_key(|candidate| before(*candidate));
    let mut readers = vec![Vec::new(); spec.topics().len()];
    for candidate in order {
        spec.candidates()[candidate].topics.iter().for_each(|topic| readers[*topic].push(candidate));
    }
    let mut dealt = vec![Vec::new(); spec.candidates().len()];
    for (topic, readers) in readers.iter().enumerate().filter(|(_, readers)| !readers.is_empty()) {
        let numbers = spec.numbers(topic);
        let (quota, extras) = (numbers.len() / readers.len(), numbers.len() % readers.len());
        let mut numbers = numbers;
        for (place, reader) in readers.iter().enumerate() {
            let run = quota + usize::from(place < extras);
            dealt[*reader].extend(numbers.by_ref().take(run));
        }
    }
    dealt
}
