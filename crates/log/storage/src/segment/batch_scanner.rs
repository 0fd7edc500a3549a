//! Scans the batches in one segment and checks the fields that their checksums do not cover (R5):
//! - Each batch starts where the previous one ends, in both position and offset.
//! - Each batch fits in the remaining data.
//! - Each batch has the leader epoch recorded in the run table, which maps Raft indexes to batches.
//!
//! A scan reads only headers. [`BatchScanner::verify_checksum`] reads a whole batch.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_records::{BatchHeader, RecordsError, field};
use highwater_types::{FilePosition, LeaderEpoch, Offset};

use super::byte_source::ByteSource;
use super::error::{Damage, SegmentError};
use super::run_table::Run;
use crate::disk::is_device_failure;

/// Chunk size for reading a batch to compute its checksum.
const BODY_CHUNK_BYTES: usize = 64 << 10;

/// Location of a batch in its segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchLocation {
    /// Base offset of the batch.
    pub(crate) offset: Offset,
    /// Position of the batch in the file.
    pub(crate) position: u64,
    /// Number of preceding batches in the segment.
    pub(crate) ordinal: u32,
}

impl BatchLocation {
    /// Returns the location of a segment's first batch. `base` is the segment's base offset.
    pub(crate) fn start(base: Offset) -> Self {
        Self { offset: base, position: 0, ordinal: 0 }
    }
}

/// A batch returned by the scan. Its position, length, offset and epoch have been checked, but its checksum has
/// not.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScannedBatch {
    /// Location of the batch in the segment.
    pub(crate) at: BatchLocation,
    /// Header of the batch.
    pub(crate) header: BatchHeader,
}

impl ScannedBatch {
    /// Returns the position after the batch.
    pub(crate) fn end(&self) -> u64 {
        self.at.position + self.header.size_in_bytes as u64
    }
}

/// A forward scan of a segment's batches.
pub(crate) struct BatchScanner<S> {
    source: S,
    file: Arc<Path>,
    /// Total size of the segment's batches, in bytes.
    size: u64,
    /// Offset after the last batch, if known.
    end_offset: Option<Offset>,
    /// Runs of the segment. Empty if there is no run table to check against.
    runs: Vec<Run>,
    at: BatchLocation,
    last_epoch: Option<LeaderEpoch>,
}

impl<S: ByteSource> BatchScanner<S> {
    /// Creates a scan that starts at `at` and ends at position `size`. `runs` contains the segment's runs, or
    /// is empty if there is no run table.
    pub(crate) fn new(
        source: S,
        file: impl Into<Arc<Path>>,
        size: u64,
        end_offset: Option<Offset>,
        runs: Vec<Run>,
        at: BatchLocation,
    ) -> Self {
        Self { source, file: file.into(), size, end_offset, runs, at, last_epoch: None }
    }

    /// Returns the location of the next batch.
    pub(crate) fn at(&self) -> BatchLocation {
        self.at
    }

    /// Returns the next batch and advances past it. Returns `None` at the end of the data.
    pub(crate) fn next(&mut self) -> Result<Option<ScannedBatch>, SegmentError> {
        let batch = self.peek()?;
        if let Some(batch) = &batch {
            self.last_epoch = Some(batch.header.partition_leader_epoch);
            self.at = BatchLocation {
                offset: batch.header.next_offset(),
                position: batch.end(),
                ordinal: self.at.ordinal + 1,
            };
        }
        Ok(batch)
    }

    /// Returns the next batch without advancing.
    pub(crate) fn peek(&mut self) -> Result<Option<ScannedBatch>, SegmentError> {
        let remaining = self.size.saturating_sub(self.at.position);
        if remaining == 0 {
            return match self.end_offset {
                Some(expected) if expected != self.at.offset => {
                    Err(self.damaged(Damage::EndOffset { expected, found: self.at.offset }))
                }
                _ => Ok(None),
            };
        }
        if remaining < BatchHeader::LEN as u64 {
            let available = usize::try_from(remaining).unwrap_or(BatchHeader::LEN);
            let cut = RecordsError::HeaderTruncated { available, needed: BatchHeader::LEN };
            return Err(self.damaged(cut.into()));
        }
        let header = match self.source.bytes(self.at.position, BatchHeader::LEN) {
            Ok(bytes) => BatchHeader::parse(bytes),
            Err(source) => return Err(self.unreadable(self.at.position, source)),
        };
        let header = header.map_err(|error| self.damaged(error.into()))?;
        self.check_frame(&header, remaining)?;
        Ok(Some(ScannedBatch { at: self.at, header }))
    }

    /// Verifies the checksum of a scanned batch, which requires reading the whole batch.
    pub(crate) fn verify_checksum(&mut self, batch: &ScannedBatch) -> Result<(), SegmentError> {
        let mut position = batch.at.position + field::ATTRIBUTES as u64;
        let end = batch.end();
        let mut computed = 0;
        while position < end {
            let length =
                usize::try_from(end - position).map_or(BODY_CHUNK_BYTES, |left| left.min(BODY_CHUNK_BYTES));
            match self.source.bytes(position, length) {
                Ok(bytes) => computed = crc32c::crc32c_append(computed, bytes),
                Err(source) => return Err(self.unreadable(batch.at.position, source)),
            }
            position += length as u64;
        }
        if computed == batch.header.crc {
            return Ok(());
        }
        let mismatch = RecordsError::ChecksumMismatch { stated: batch.header.crc, computed };
        Err(self.damaged_at(batch.at.position, mismatch.into()))
    }

    /// Reads the bytes of a scanned batch.
    pub(crate) fn copy(&mut self, batch: &ScannedBatch) -> Result<Bytes, SegmentError> {
        match self.source.bytes(batch.at.position, batch.header.size_in_bytes) {
            Ok(bytes) => Ok(Bytes::copy_from_slice(bytes)),
            Err(source) => Err(self.unreadable(batch.at.position, source)),
        }
    }

    /// Converts a read error. A bad sector or a truncated file means that this file is corrupt. Any other error
    /// means that the whole disk failed.
    fn unreadable(&self, position: u64, source: io::Error) -> SegmentError {
        if is_device_failure(&source) || source.kind() == io::ErrorKind::UnexpectedEof {
            return self.damaged_at(position, Damage::Unreadable { reason: source.to_string() });
        }
        SegmentError::io("read", &*self.file, source)
    }

    /// Creates an error that reports corruption at `position` in the file.
    pub(crate) fn damaged_at(&self, position: u64, damage: Damage) -> SegmentError {
        SegmentError::Corrupt { file: self.file.to_path_buf(), position: FilePosition(position), damage }
    }

    fn damaged(&self, damage: Damage) -> SegmentError {
        self.damaged_at(self.at.position, damage)
    }

    /// Checks the fields not covered by the checksum: position, length, offset and epoch.
    fn check_frame(&self, header: &BatchHeader, remaining: u64) -> Result<(), SegmentError> {
        if header.size_in_bytes as u64 > remaining {
            return Err(self.damaged(Damage::Length { stated: header.size_in_bytes, remaining }));
        }
        if header.base_offset != self.at.offset {
            let damage = Damage::BaseOffset { expected: self.at.offset, found: header.base_offset };
            return Err(self.damaged(damage));
        }
        let found = header.next_offset();
        if let Some(limit) = self.end_offset.filter(|limit| found > *limit) {
            return Err(self.damaged(Damage::NextOffset { limit, found }));
        }
        if self.runs.is_empty() { self.check_epoch_grows(header) } else { self.check_run(header) }
    }

    /// Checks that leader epochs never decrease. Used if there is no run table, because the exact epochs are
    /// then unknown.
    fn check_epoch_grows(&self, header: &BatchHeader) -> Result<(), SegmentError> {
        let found = header.partition_leader_epoch;
        match self.last_epoch.filter(|last| found < *last) {
            Some(expected) => Err(self.damaged(Damage::Epoch { expected, found })),
            None => Ok(()),
        }
    }

    /// Checks the batch against the run that contains its offset.
    fn check_run(&self, header: &BatchHeader) -> Result<(), SegmentError> {
        let after = self.runs.partition_point(|run| run.first_offset <= header.base_offset);
        let Some(run) = self.runs[..after].last() else {
            return Err(self.damaged(Damage::Manifest("no run covers the batch")));
        };
        if header.partition_leader_epoch != run.epoch() {
            let found = header.partition_leader_epoch;
            return Err(self.damaged(Damage::Epoch { expected: run.epoch(), found }));
        }
        if run.first_offset == header.base_offset && run.position.0 != self.at.position {
            return Err(self.damaged(Damage::Position { expected: run.position }));
        }
        match self.runs.get(after).map(|next| next.first_offset) {
            Some(limit) if header.next_offset() > limit => {
                Err(self.damaged(Damage::NextOffset { limit, found: header.next_offset() }))
            }
            _ => Ok(()),
        }
    }
}
