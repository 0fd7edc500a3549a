//! Scrubs segments: verifies all batches, even those that are never read, to detect corruption while other
//! replicas still have intact copies.
//!
//! A scrub reads with pread through its own descriptor. A bad sector therefore causes an error, whereas reading
//! it through a mapping would raise a signal. The scrub keeps one window of the file in memory and holds no
//! lock while reading.

use std::sync::Arc;

use highwater_types::Offset;

use super::batch_scanner::{BatchLocation, BatchScanner};
use super::byte_source::FileSource;
use super::error::SegmentError;
use super::segment_view::SegmentView;
use super::segmented_log::SegmentedLog;
use super::sparse_index::Seek;

/// Scrub of one segment. Verifies each batch's checksum and checks its header against the previous batch and
/// the run table.
pub struct SegmentScrub {
    log: Arc<SegmentedLog>,
    view: SegmentView,
    from: Offset,
    /// `None` until the first step opens the file.
    scanner: Option<BatchScanner<FileSource>>,
}

/// Result of one scrub step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubStep {
    /// Number of bytes read.
    pub bytes: u64,
    /// Whether the scrub of this segment is finished.
    pub is_done: bool,
    /// Whether the step found corruption. In that case, the segment has been marked corrupt and its scrub is
    /// finished.
    pub is_damaged: bool,
}

impl SegmentedLog {
    /// Starts a scrub of the first segment that has batches at or after `from` and is not marked corrupt.
    /// Returns `None` if there is no such segment.
    pub fn scrub(self: &Arc<Self>, from: Offset) -> Option<SegmentScrub> {
        let published = self.published.read();
        let is_due = |segment: &&super::segmented_log::PublishedSegment| {
            segment.extent.next > from && segment.extent.size > 0 && !segment.segment.damage().is_set()
        };
        let view = published.view(published.segments.iter().find(is_due)?);
        Some(SegmentScrub { log: Arc::clone(self), view, from, scanner: None })
    }
}

impl SegmentScrub {
    /// Returns the segment's base offset.
    pub fn base(&self) -> Offset {
        self.view.extent.base
    }

    /// Returns the offset after the segment, where the next scrub starts.
    pub fn next(&self) -> Offset {
        self.view.extent.next
    }

    /// Returns the offset of the first batch that is not verified yet.
    pub fn position(&self) -> Offset {
        self.scanner.as_ref().map_or(self.from, |scanner| scanner.at().offset)
    }

    /// Verifies about `bytes_max` bytes of batches, but at least one batch. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk fails. Corruption is not an error. If the segment has been removed,
    /// the scrub finishes without an error.
    pub fn step(&mut self, bytes_max: u64) -> Result<ScrubStep, SegmentError> {
        let mut bytes = 0;
        let walked = self.walk(bytes_max, &mut bytes);
        match walked {
            Ok(is_done) => Ok(ScrubStep { bytes, is_done, is_damaged: false }),
            Err(_) if self.log.is_detached(&self.view) => {
                Ok(ScrubStep { bytes, is_done: true, is_damaged: false })
            }
            Err(error) => match self.log.mark_if_damaged(&self.view, error) {
                error if error.is_damage() => Ok(ScrubStep { bytes, is_done: true, is_damaged: true }),
                error => Err(error),
            },
        }
    }

    fn walk(&mut self, bytes_max: u64, bytes: &mut u64) -> Result<bool, SegmentError> {
        // The descriptor would keep a deleted file, with records that were to be erased, for up to minutes.
        if self.log.is_detached(&self.view) {
            return Ok(true);
        }
        let scanner = match &mut self.scanner {
            Some(scanner) => scanner,
            none => none.insert(scan_from(&self.view, self.from)?),
        };
        while *bytes < bytes_max {
            let Some(batch) = scanner.next()? else { return Ok(true) };
            *bytes += batch.end() - batch.at.position;
            scanner.verify_checksum(&batch)?;
        }
        Ok(scanner.at().position >= self.view.extent.size)
    }
}

/// Begins shortly before `from`. The index is only a hint (R6), so any doubt makes the scan begin at the first batch.
fn scan_from(view: &SegmentView, from: Offset) -> Result<BatchScanner<FileSource>, SegmentError> {
    view.segment.write_buffer()?;
    let file = view.segment.open_separately()?;
    if from > view.extent.base
        && let Ok(at) = view.segment.floor(&view.extent, &view.runs, Seek::Offset(from))
        && at.position < view.extent.size
    {
        let mut scanner = view.scan_file(Arc::clone(&file), at);
        if scanner.peek().is_ok() {
            return Ok(scanner);
        }
    }
    Ok(view.scan_file(file, BatchLocation::start(view.extent.base)))
}
