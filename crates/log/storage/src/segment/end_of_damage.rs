//! Finds where a reader can go on behind damage that no other replica can repair.

use highwater_types::Offset;

use super::segment_view::SegmentView;
use super::segmented_log::SegmentedLog;
use super::sparse_index::Seek;

/// After this many damaged places in a row, the search ends at the next one. Each failed read repeats the search, so it
/// must not go through all of a large file.
const ATTEMPTS_MAX: usize = 4096;

impl SegmentedLog {
    /// Returns where the damage that begins at `from` ends, exclusive. It never skips a readable record. Returns `None` if
    /// no segment has this offset. Blocks on disk I/O.
    pub fn end_of_damage(&self, from: Offset) -> Option<Offset> {
        let in_next_segment = |(at, end): &(Offset, Offset)| {
            (at == end).then(|| self.end_in_segment(*end))?.filter(|(next, _)| next > end)
        };
        std::iter::successors(self.end_in_segment(from), in_next_segment).last().map(|(at, _)| at)
    }

    /// Returns the end of the damage within one segment, and the end of that segment.
    fn end_in_segment(&self, from: Offset) -> Option<(Offset, Offset)> {
        let view = self.published.read().view_of(from).ok()??;
        let end = view.extent.next;
        let places =
            std::iter::successors(Some(from), |at| view.next_batch(*at).or_else(|| view.next_indexed(*at)));
        let ends_search = |(attempt, at): &(usize, Offset)| {
            *attempt == ATTEMPTS_MAX || *at >= end || view.read(*at, end, 0).is_ok()
        };
        Some((places.enumerate().find(ends_search).map_or(end, |(_, at)| at), end))
    }
}

impl SegmentView {
    /// Returns where the batch with this offset ends, if its header can be reached.
    fn next_batch(&self, offset: Offset) -> Option<Offset> {
        let mut scan = self.scan_from(Seek::Offset(offset)).ok()?;
        std::iter::from_fn(|| Some(scan.scanner.next().ok()??.header.next_offset())).find(|next| *next > offset)
    }

    /// Returns the first offset after this one that the index has. A damaged header hides the batches up to there.
    fn next_indexed(&self, offset: Offset) -> Option<Offset> {
        let (mut low, mut high) = (offset.0 + 1, self.extent.next.0);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.segment.floor(&self.extent, &self.runs, Seek::Offset(Offset(middle))).ok()?.offset
                > offset
            {
                true => high = middle,
                false => low = middle + 1,
            }
        }
        Some(Offset(high))
    }
}
