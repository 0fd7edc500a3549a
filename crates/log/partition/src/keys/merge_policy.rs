//! Decides which runs are merged. A search reads a page of each run, and a merge writes each entry again.

use std::ops::Range;

/// Fewer similar runs are not worth a merge.
const RUNS_MIN: usize = 8;
/// A merge keeps a file open for each.
const RUNS_MAX: usize = 64;
/// A merge of similar runs puts each entry into a run at least this many times as large, so it is written about six
/// times at most.
const GROWTH: u64 = 4;
/// Such a merge writes 200 MB, and takes about a second.
const ENTRIES_MAX: u64 = 1 << 24;

/// Takes the number of entries in each of some adjacent runs. Returns a merge that is due.
pub(super) fn next_merge(sizes: &[u64]) -> Option<Range<usize>> {
    small_before_large(sizes).or_else(|| cheapest_of_similar(sizes))
}

/// No new run can join these. After each burst of records, the runs of the quiet time before it would stay.
fn small_before_large(sizes: &[u64]) -> Option<Range<usize>> {
    sizes.iter().enumerate().find_map(|(large, size)| {
        let totals = sizes[..large].iter().rev().take(RUNS_MAX).scan(0, |total, small| {
            *total += small;
            Some(*total)
        });
        let count = totals.take_while(|total| total * GROWTH <= *size).count();
        (count > 1).then(|| large - count..large)
    })
}

fn cheapest_of_similar(sizes: &[u64]) -> Option<Range<usize>> {
    let beginning_at = |first: usize| {
        let (mut total, mut largest) = (0, 0);
        for (count, size) in (1..=RUNS_MAX).zip(&sizes[first..]) {
            (total, largest) = (total + size, largest.max(*size));
            if count >= RUNS_MIN && largest * GROWTH <= total && total <= ENTRIES_MAX {
                return Some((total, first..first + count));
            }
        }
        None
    };
    (0..sizes.len()).filter_map(beginning_at).min_by_key(|(total, _)| *total).map(|(_, runs)| runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_stay_few_and_entries_are_written_rarely_however_records_arrive() {
        let arrivals: [fn(u64) -> u64; 4] = [
            |_| 4096,
            |round| if round % 8 == 0 { 30_000 } else { 3 },
            |round| round * 7919 % 10_000,
            |round| 1 << (round % 15),
        ];
        for arrival in arrivals {
            let (mut sizes, mut written) = (Vec::new(), 0);
            for round in 0..2500 {
                sizes.push(arrival(round));
                while let Some(runs) = next_merge(&sizes) {
                    let merged = sizes[runs.clone()].iter().sum();
                    written += merged;
                    sizes.splice(runs, [merged]);
                }
                assert!(sizes.len() <= 60, "{sizes:?}");
            }
            assert!(written <= 6 * sizes.iter().sum::<u64>(), "{written} for {sizes:?}");
        }
    }
}
