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

/// Scrub of one segment. Verifies each batch's checksum and checks its header against the previous batch and
/// the run table.
pub struct SegmentScrub {
    log: Arc<SegmentedLog>,
    view: SegmentView,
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
    /// Starts a scrub of the first segment at or after `from` that has batches and is not marked corrupt.
    /// Returns `None` if there is no such segment.
    pub fn scrub(self: &Arc<Self>, from: Offset) -> Option<SegmentScrub> {
        let published = self.published.read();
        let is_due = |segment: &&super::segmented_log::PublishedSegment| {
            segment.extent.base >= from && segment.extent.size > 0 && !segment.segment.damage().is_set()
        };
        let view = published.view(published.segments.iter().find(is_due)?);
        Some(SegmentScrub { log: Arc::clone(self), view, scanner: None })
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

    /// Verifies about `bytes_max` bytes of batches, but at least one batch. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the disk fails. Corruption is not an error. If the segment has been removed,
    /// the scrub finishes without an error.
    pub fn step(&mut self, bytes_max: u64) -> Result<ScrubStep, SegmentError> {
        let before = self.scanner.as_ref().map_or(0, |scanner| scanner.at().position);
        let walked = self.walk(before.saturating_add(bytes_max));
        let after = self.scanner.as_ref().map_or(0, |scanner| scanner.at().position);
        let bytes = after.saturating_sub(before);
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

    fn walk(&mut self, until: u64) -> Result<bool, SegmentError> {
        // The descriptor would keep a deleted file, with records that were to be erased, for up to minutes.
        if self.log.is_detached(&self.view) {
            return Ok(true);
        }
        let scanner = match &mut self.scanner {
            Some(scanner) => scanner,
            none => {
                let file = self.view.segment.open_separately()?;
                none.insert(self.view.scan_file(file, BatchLocation::start(self.view.extent.base)))
            }
        };
        while scanner.at().position < until {
            let Some(batch) = scanner.next()? else { return Ok(true) };
            scanner.verify_checksum(&batch)?;
        }
        Ok(scanner.at().position >= self.view.extent.size)
    }
}
