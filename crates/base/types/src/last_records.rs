//! Finds where the last records of a partition begin, although some offsets have no record. The caller does the reading.
//!
//! A log can only be read forwards. The search therefore counts the records in windows that go back from the end and
//! double in size. Its memory does not depend on the number of records.

use std::ops::Range;

use crate::{LogEnds, Offset};

/// All that is fetched counts toward a client's quota, so a search starts with a small fetch, and doubles it.
const FIRST_FETCH_BYTES: u32 = 16 << 10;
const FETCH_BYTES_MAX: u32 = 1 << 20;

/// What a fetch of committed records has found.
#[derive(Debug)]
pub struct FetchedOffsets {
    /// Offsets of the records, in ascending order.
    pub records: Vec<Offset>,
    /// Where the next fetch begins.
    pub next: Offset,
}

/// Returns the offset from which a reader gets the last `count` committed records, or all if there are fewer. `fetch`
/// gets an offset and a size in bytes. It is called only if the log may have gaps.
///
/// # Errors
/// Returns the first error of `fetch`.
pub async fn start_of_last_records<F, R, E>(
    count: u64,
    log_start: Offset,
    ends: LogEnds,
    fetch: F,
) -> Result<Offset, E>
where
    F: FnMut(Offset, u32) -> R,
    R: Future<Output = Result<FetchedOffsets, E>>,
{
    let before = |end: Offset, offsets: u64| Offset(end.0.saturating_sub_unsigned(offsets)).max(log_start);
    let mut end = ends.readable_records_end();
    if count == 0 || !ends.may_have_gaps() {
        return Ok(before(end, count));
    }
    let mut counter = Counter { fetch, fetch_bytes: FIRST_FETCH_BYTES };
    let (mut missing, mut width) = (count, count);
    while before(end, missing) > log_start {
        let start = before(end, width);
        let (found, _) = counter.pass(start..end, u64::MAX).await?;
        if let Some(surplus) = found.checked_sub(missing) {
            let (_, after_surplus) = counter.pass(start..end, surplus).await?;
            return Ok(after_surplus);
        }
        missing -= found;
        width = width.saturating_mul(2);
        end = start;
    }
    Ok(log_start)
}

struct Counter<F> {
    fetch: F,
    fetch_bytes: u32,
}

impl<F> Counter<F> {
    /// Passes at most `records_max` records of a window. Returns their number, and an offset between them and the rest.
    async fn pass<R, E>(&mut self, mut window: Range<Offset>, records_max: u64) -> Result<(u64, Offset), E>
    where
        F: FnMut(Offset, u32) -> R,
        R: Future<Output = Result<FetchedOffsets, E>>,
    {
        let mut passed = 0;
        while passed < records_max && !window.is_empty() {
            let fetched = (self.fetch)(window.start, self.fetch_bytes).await?;
            self.fetch_bytes = (self.fetch_bytes * 2).min(FETCH_BYTES_MAX);
            for record in fetched.records.into_iter().filter(|record| window.contains(record)) {
                if passed == records_max {
                    return Ok((passed, record));
                }
                passed += 1;
            }
            // The log has lost its end since the search began.
            if fetched.next <= window.start {
                break;
            }
            window.start = fetched.next.min(window.end);
        }
        Ok((passed, window.start))
    }
}
