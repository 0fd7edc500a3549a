//! Looks up offsets by timestamp (R9). Timestamps need not be in order. The result is the offset of the first
//! record whose timestamp is at or after the requested time.
//!
//! A lookup skips segments whose largest timestamp is too early. Within a segment, it uses the index to skip
//! the leading batches that contain only earlier timestamps. It filters the remaining batches by their headers,
//! and then searches them record by record.

use highwater_types::{Offset, TimestampMs};

use super::error::{Damage, SegmentError};
use super::extent::Newest;
use super::segment_view::SegmentView;
use super::segmented_log::SegmentedLog;
use super::sparse_index::Seek;

impl SegmentedLog {
    /// Returns the smallest offset in `from .. below` whose record has a timestamp at or after `time`, along
    /// with that timestamp. Verifies the checksum of every batch that the result depends on. May block on
    /// disk I/O.
    pub fn offset_for_time(
        &self,
        time: TimestampMs,
        from: Offset,
        below: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, SegmentError> {
        let views: Vec<SegmentView> = {
            let published = self.published.read();
            let candidates = published.segments.iter().filter(|segment| {
                let extent = &segment.extent;
                extent.newest.is_some_and(|newest| newest.timestamp >= time)
                    && extent.next > from
                    && extent.base < below
            });
            // The first of these segments usually contains the result. The others are needed because a batch
            // header may state a timestamp larger than that of any record in the batch.
            candidates.map(|segment| published.view(segment)).collect()
        };
        for view in views {
            match self.marking_damage(&view, |view| view.offset_for_time(time, from, below)) {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => {}
                // Retention has removed the segment, so its records no longer count.
                Err(_) if self.is_detached(&view) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Returns the offset of the first record with the largest timestamp in the log, along with that
    /// timestamp.
    pub fn max_timestamp(&self) -> Result<Option<(Offset, TimestampMs)>, SegmentError> {
        let newest = {
            let published = self.published.read();
            let newest =
                published.segments.iter().filter_map(|segment| Some((segment, segment.extent.newest?)));
            // `max_by_key` returns the last maximum. The order is reversed, so this is the first segment with
            // the largest timestamp.
            let newest = newest.rev().max_by_key(|(_, newest)| newest.timestamp);
            newest.map(|(segment, newest)| (published.view(segment), newest))
        };
        let Some((view, Newest { timestamp, batch })) = newest else {
            return Ok(None);
        };
        self.marking_damage(&view, |view| view.offset_for_time(timestamp, batch, view.extent.next))
    }
}

impl SegmentView {
    fn offset_for_time(
        &self,
        time: TimestampMs,
        from: Offset,
        below: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, SegmentError> {
        let mut scan = self.scan_from(Seek::Time { time, from })?;
        while let Some(batch) = scan.scanner.next()? {
            if batch.header.base_offset >= below {
                return Ok(None);
            }
            if batch.header.next_offset() <= from {
                continue;
            }
            // Verify skipped batches too, because a corrupt `max_timestamp` must not hide a batch's records.
            scan.scanner.verify_checksum(&batch)?;
            if batch.header.max_timestamp < time {
                continue;
            }
            for record in scan.checked_batch(&batch)?.records() {
                let record =
                    record.map_err(|error| self.damaged_at(batch.at.position, Damage::Batch(error)))?;
                if record.offset >= below {
                    return Ok(None);
                }
                if record.offset >= from && record.timestamp >= time {
                    return Ok(Some((record.offset, record.timestamp)));
                }
            }
        }
        Ok(None)
    }
}
