//! Decides how far back the next fetch of a partition begins. One fetch must cover the whole window, up to the records
//! that were read before. The window doubles, to cross what compaction has removed, and shrinks where records are dense.

use std::ops::Range;

use highwater_types::Offset;

use crate::read::PageOptions;
use crate::read::page_reader::{FETCH_BYTES_MAX, RECORD_BYTES_DEFAULT};

/// The first window has a partition's share of the page, but enough records to tell which of them are late.
const FIRST_WIDTH_MIN: usize = 12;
/// Also the first width of a search, which will probably need many records.
const FIRST_WIDTH_MAX: usize = 256;
/// Leaves room in a fetch for records that are larger than those seen so far.
const WINDOW_BYTES_MAX: u64 = FETCH_BYTES_MAX as u64 / 4 * 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    /// Number of offsets, at least 1.
    width: u64,
    /// A fetch does not stop at the window's end, and all of it counts toward the client's quota.
    fetch_bytes: u64,
}

impl Window {
    pub(super) fn first(options: &PageOptions, partitions: usize) -> Self {
        let share = (options.records_max as usize / partitions.max(1)).clamp(FIRST_WIDTH_MIN, FIRST_WIDTH_MAX);
        let width = if options.judge.is_some() { FIRST_WIDTH_MAX } else { share };
        Self { width: width as u64, fetch_bytes: (width * RECORD_BYTES_DEFAULT) as u64 }
    }

    /// Returns the part of the unread offsets that the next fetch must cover.
    pub(super) fn last_of(self, unread: Range<Offset>) -> Range<Offset> {
        Offset(unread.end.0.saturating_sub_unsigned(self.width)).max(unread.start)..unread.end
    }

    pub(super) fn fetch_bytes(self) -> u32 {
        self.fetch_bytes.min(FETCH_BYTES_MAX as u64) as u32
    }

    /// Takes the size of the records in a window that was covered.
    pub(super) fn note_covered(&mut self, bytes: usize) {
        let doubled = bytes as u64 * 2;
        if doubled <= WINDOW_BYTES_MAX {
            self.width = self.width.saturating_mul(2);
            self.fetch_bytes = self.fetch_bytes.max(with_margin(doubled));
        }
    }

    /// Takes how far a fetch got that ended before the window did.
    pub(super) fn note_too_wide(&mut self, offsets: u64, bytes: usize) {
        // Aborted records use a fetch up without being returned.
        let offset_bytes = (bytes as u64).max(self.fetch_bytes().into()).div_ceil(offsets);
        self.width = self.width.min(WINDOW_BYTES_MAX / offset_bytes).max(1);
        self.fetch_bytes = with_margin(self.width * offset_bytes).max(u64::from(self.fetch_bytes()) * 2);
    }
}

fn with_margin(bytes: u64) -> u64 {
    bytes + bytes / 4
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::Survey;

    /// Reads a log back to its start. It has records of one size in `dense`, and a gap from there to `end`. Returns the
    /// number of fetches.
    fn fetches(dense: Range<i64>, end: i64, record_bytes: usize) -> usize {
        let options =
            PageOptions { records_max: 100, bytes_max: usize::MAX, survey: Survey::AllLeaders, judge: None };
        let mut window = Window::first(&options, 1);
        let mut unread = Offset(dense.start)..Offset(end);
        let mut count = 0;
        while !unread.is_empty() {
            count += 1;
            let Range { start, end } = window.last_of(unread.clone());
            let records = (end.0.min(dense.end) - start.0).max(0) as usize;
            let fitting = (window.fetch_bytes() as usize / record_bytes).max(1);
            if records > fitting {
                window.note_too_wide(fitting as u64, fitting * record_bytes);
            } else {
                window.note_covered(records * record_bytes);
                unread.end = start;
            }
        }
        count
    }

    #[test]
    fn the_number_of_fetches_follows_the_bytes_of_a_log_and_not_its_offsets() {
        assert!(fetches(0..1_000_000, 1_000_000, 100) < 300, "100 MB of small records");
        assert!(fetches(0..50, 50, 2 << 20) < 55, "each record is larger than a fetch");
        assert!(fetches(0..60, 1 << 40, 100) < 50, "compaction has left only the oldest records");
        assert!(fetches(0..100_000, 1 << 40, 100) < 600, "many records before a huge gap");
    }
}
