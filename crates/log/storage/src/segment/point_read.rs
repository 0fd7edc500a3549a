//! Reads one small batch from anywhere in the log on an async worker, if the page cache has it.
//!
//! A key's history consists of such reads. Each takes a few microseconds, and a switch to another thread ten times as
//! long. They copy the batch, because the first access to a page of a mapping costs more than that.

use highwater_types::Offset;

use super::batch_scanner::BatchScanner;
use super::byte_source::FileSource;
use super::log_slices::LogSlices;
use super::segmented_log::SegmentedLog;
use super::sparse_index::Seek;

/// A worker reads no further from the index's entry. Larger batches are better sliced from the mapping.
const SCANNED_BYTES_MAX: u64 = 64 << 10;

impl SegmentedLog {
    /// Like [`read`](Self::read), for only the batch that contains `from`. Returns `None` instead of waiting for the
    /// disk, after any error, and if the batch is in the write buffer.
    #[must_use]
    pub fn try_read_one(&self, from: Offset, below: Offset) -> Option<LogSlices> {
        let view = self.published.read().view_of(from).ok()??;
        let buffered = view.segment.buffer().batches();
        if view.segment.damage().is_set() || buffered.floor(Seek::Offset(from)).is_some() {
            return None;
        }
        let (start, extent) = (view.segment.try_floor(from)?, view.extent);
        let source = FileSource::of_page_cache(view.segment.file_if_open()?, buffered.written_of(extent.size));
        let mut scanner = BatchScanner::new(
            source,
            view.segment.log_path(),
            extent.size,
            Some(extent.next),
            view.runs,
            start,
        );
        let batch = loop {
            let batch =
                scanner.next().ok()?.filter(|batch| batch.end() - start.position <= SCANNED_BYTES_MAX)?;
            if batch.header.next_offset() > from {
                break batch;
            }
        };
        if batch.header.next_offset() > below {
            return None;
        }
        // The copy comes first, so that the checksum needs no further read.
        let bytes = scanner.copy(&batch).ok()?;
        scanner.verify_checksum(&batch).ok()?;
        let mut read = LogSlices::empty(from);
        read.count(&batch.header);
        read.slices.push(bytes);
        Some(read)
    }
}
