//! Lists the batches in a segment file, for `highwater inspect`.

use std::path::Path;
use std::sync::Arc;

use highwater_records::{BatchHeader, Compression};
use highwater_types::{FilePosition, LeaderEpoch, Offset, ProducerId, TimestampMs};

use super::batch_scanner::{BatchLocation, BatchScanner};
use super::byte_source::FileSource;
use super::error::{Damage, SegmentError};
use super::segment_file::base_of_log_file;
use super::verify::Finding;
use crate::disk::Disk;

/// A batch in a segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentBatch {
    /// Position of the batch in the file.
    pub position: FilePosition,
    /// Size of the batch, including its header, in bytes.
    pub size_in_bytes: usize,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Number of records.
    pub record_count: i32,
    /// Epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// Id of the idempotent producer, or [`ProducerId::NONE`].
    pub producer_id: ProducerId,
    /// Largest timestamp of any record.
    pub max_timestamp: TimestampMs,
    /// Compression codec of the records.
    pub compression: Compression,
    /// Whether the batch's checksum is valid.
    pub checksum_is_right: bool,
}

/// Iterates over the batches in a segment file, which it reads with pread. Also returns batches with a wrong
/// checksum. If corruption hides the start of the next batch, the iterator reports the corruption and ends.
pub struct SegmentBatches {
    scanner: Option<BatchScanner<FileSource>>,
}

impl SegmentBatches {
    /// Opens the `.log` file at `path` and iterates over the batches in its first `size` bytes. If `size` is
    /// `None`, iterates over the whole file.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path, size: Option<FilePosition>) -> Result<Self, SegmentError> {
        let Some(base) = base_of_log_file(path) else {
            return Err(SegmentError::Corrupt {
                file: path.to_path_buf(),
                position: FilePosition::ZERO,
                damage: Damage::Name,
            });
        };
        let file = disk.open(path).map_err(|source| SegmentError::io("open", path, source))?;
        let length = file.len().map_err(|source| SegmentError::io("measure", path, source))?;
        let size = size.map_or(length, |size| size.0.min(length));
        let source = FileSource::new(file, size);
        let scanner =
            BatchScanner::new(source, path.to_path_buf(), size, None, Vec::new(), BatchLocation::start(base));
        Ok(Self { scanner: Some(scanner) })
    }

    fn advance(&mut self) -> Result<Option<SegmentBatch>, SegmentError> {
        let Some(scanner) = &mut self.scanner else {
            return Ok(None);
        };
        let Some(batch) = scanner.next()? else {
            return Ok(None);
        };
        let checksum_is_right = match scanner.verify_checksum(&batch) {
            Ok(()) => true,
            Err(SegmentError::Corrupt { .. }) => false,
            Err(error) => return Err(error),
        };
        Ok(Some(SegmentBatch::new(FilePosition(batch.at.position), &batch.header, checksum_is_right)))
    }
}

impl Iterator for SegmentBatches {
    type Item = Result<SegmentBatch, Finding>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.advance() {
            Ok(batch) => batch.map(Ok),
            Err(error) => {
                self.scanner = None;
                Some(Err(error.into()))
            }
        }
    }
}

impl SegmentBatch {
    /// Describes the batch with this header.
    pub fn new(position: FilePosition, header: &BatchHeader, checksum_is_right: bool) -> Self {
        Self {
            position,
            size_in_bytes: header.size_in_bytes,
            base_offset: header.base_offset,
            record_count: header.record_count,
            leader_epoch: header.partition_leader_epoch,
            producer_id: header.producer_id,
            max_timestamp: header.max_timestamp,
            compression: header.compression(),
            checksum_is_right,
        }
    }
}
