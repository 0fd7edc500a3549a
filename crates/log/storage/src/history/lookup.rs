//! Answers questions about a partition's records, from the history below its end and from the segments above.

use std::ops::Range;
use std::sync::Arc;

use highwater_types::{Offset, Term, TimestampMs};

use super::file::HistoryFile;
use super::{Contents, EpochStart, History};
use crate::RaftLog;
use crate::segment::{DamagedSegment, LogSlices, SegmentError, SegmentInfo};

type Found = Result<Option<(Offset, TimestampMs)>, SegmentError>;

impl History {
    /// Returns whether a tombstone may be within `offsets`. The answer is exact for a range that starts at 0.
    pub fn has_tombstones(&self, offsets: Range<Offset>) -> bool {
        self.state.lock().contents.files.iter().any(|file| file.record.has_tombstones(&offsets))
    }

    /// Returns the files in which reads have found damage.
    pub fn damaged(&self) -> Vec<DamagedSegment> {
        self.state.lock().contents.files.iter().filter_map(|file| file.damage()).collect()
    }

    /// Asks the files from `from` on that `is_candidate` accepts, until one has an answer. Without an answer, `from` becomes
    /// the offset at which the segments continue.
    fn search<T>(
        &self,
        from: &mut Offset,
        is_candidate: impl Fn(&HistoryFile) -> bool,
        ask: impl Fn(&HistoryFile, Offset) -> Result<Option<T>, SegmentError>,
    ) -> Result<Option<T>, SegmentError> {
        loop {
            let state = self.state.lock();
            let candidate = state.contents.files_from(*from).iter().find(|file| is_candidate(file));
            let Some(file) = candidate.map(Arc::clone) else {
                *from = state.contents.end.max(*from);
                return Ok(None);
            };
            drop(state);
            match ask(&file, *from) {
                Ok(None) => *from = file.offsets().end,
                // The file was replaced during the read.
                Err(_) if !self.state.lock().contents.lists(file.name()) => {}
                answer => return answer,
            }
        }
    }
}

impl Contents {
    /// Returns the leader epochs of all files, oldest first.
    fn epochs(&self) -> impl Iterator<Item = &EpochStart> {
        self.files.iter().flat_map(|file| &file.record.epochs)
    }
}

impl RaftLog {
    /// Reads the batches that end after `from`, up to `bytes_max` but at least one, wherever the next one is. Blocks on disk
    /// I/O.
    ///
    /// # Errors
    /// Returns an error if the first batch is damaged, or if its segment has been deleted.
    pub fn read_records(&self, mut from: Offset, bytes_max: usize) -> Result<LogSlices, SegmentError> {
        let read_file = |file: &HistoryFile, from: Offset| file.read(from, bytes_max).map(Some);
        if let Some(read) = self.history().search(&mut from, |_| true, read_file)? {
            return Ok(read);
        }
        let below = self.watermarks().high_watermark();
        let Some(segments) = self.segments().filter(|_| from < below) else {
            return Ok(LogSlices::empty(from));
        };
        segments.read(from, below, bytes_max)
    }

    /// Returns the first record in `from .. below` whose timestamp is at or after `time` (R9). Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if a file that may have the record cannot be read.
    pub fn offset_for_time(&self, time: TimestampMs, mut from: Offset, below: Offset) -> Found {
        let is_candidate = |file: &HistoryFile| file.record.max_timestamp >= time.0;
        let search_file = |file: &HistoryFile, from: Offset| file.offset_for_time(time, from);
        loop {
            let found = self.history().search(&mut from, is_candidate, search_file)?;
            let (None, Some(segments)) = (found, self.segments()) else {
                return Ok(found.filter(|(offset, _)| *offset < below));
            };
            let found = segments.offset_for_time(time, from, below);
            // The lookup skips a segment that has just moved to the history.
            if self.history().end() <= from {
                return found;
            }
        }
    }

    /// Returns the leader epoch of the record at `offset`, or of the last record before it if compaction has removed it.
    pub fn term_at(&self, offset: Offset) -> Option<Term> {
        self.segments()?.term_at(offset).or_else(|| {
            let contents = &self.history().state.lock().contents;
            let started = contents.epochs().take_while(|epoch| epoch.offset <= offset.0);
            let found = started.last().or(contents.epochs().next());
            found.filter(|_| offset < contents.end).map(|epoch| Term(epoch.term))
        })
    }

    /// Returns the highest term that is at most `term`, and an offset after all its records, also those that compaction has
    /// removed. With a lower offset, a consumer that has read these would report a truncation.
    pub fn end_offset_for_term(&self, term: Term) -> Option<(Term, Offset)> {
        let segments = self.segments()?;
        segments.end_offset_for_term(term).or_else(|| {
            let segments_start = segments.start_offset();
            let contents = &self.history().state.lock().contents;
            let newest = contents.epochs().take_while(|epoch| epoch.term <= term.0).last();
            let following = contents.epochs().find(|epoch| epoch.term > term.0);
            let found = newest.map_or(term, |epoch| Term(epoch.term));
            let end = following.map_or(segments_start, |epoch| Offset(epoch.offset));
            (contents.end > Offset::ZERO).then_some((found, end))
        })
    }

    /// Describes the history files, and the segments that have records above them. Oldest first.
    pub fn files(&self) -> Vec<SegmentInfo> {
        let segments = self.segments().map(|segments| segments.segments()).unwrap_or_default();
        let contents = &self.history().state.lock().contents;
        let files = contents.files.iter().map(|file| file.record.info());
        // Retention would delete too much if it counted the records of a half-moved segment twice.
        let rest = |segment: SegmentInfo| segment.within(contents.end..segment.next);
        let is_above = |segment: &SegmentInfo| segment.next > contents.end || segment.base >= contents.end;
        files.chain(segments.into_iter().filter(is_above).map(rest)).collect()
    }

    /// Estimates the total size of the records in a range, in bytes.
    pub fn bytes_in(&self, offsets: Range<Offset>) -> u64 {
        self.files().iter().map(|file| file.bytes_in(offsets.clone())).sum()
    }

    /// Returns the total size of the history and the segments, in bytes.
    pub fn size_bytes(&self) -> u64 {
        let history: u64 = self.history().state.lock().contents.files.iter().map(|file| file.record.size).sum();
        history + self.segments().map_or(0, |segments| segments.size_bytes())
    }

    /// Returns the damaged history files, and then the damaged segments.
    pub fn damaged(&self) -> Vec<DamagedSegment> {
        let mut damaged = self.history().damaged();
        damaged.extend(self.segments().into_iter().flat_map(|segments| segments.damaged()));
        damaged
    }
}
