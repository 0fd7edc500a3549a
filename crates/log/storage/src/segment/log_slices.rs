//! Result of a read: whole batches, as slices of the memory-mapped segment files.

use bytes::Bytes;
use highwater_records::{BatchHeader, RecordsError, StampedBatch, split_compacted_batches};
use highwater_types::{Offset, RaftIndex, Term};

/// Consecutive whole batches, as slices of the segment's memory mapping. The slices keep the mapping alive even
/// after retention has deleted the segment.
#[derive(Debug, Clone)]
pub struct LogSlices {
    /// Base offset of the first batch, or `next_offset` if there are no batches.
    pub base_offset: Offset,
    /// Offset after the last batch, where the next read continues.
    pub next_offset: Offset,
    /// Total size of the slices, in bytes.
    pub bytes: usize,
    /// Number of batches.
    pub batches: usize,
    /// Batches, in order. Each slice contains one or more whole batches.
    pub slices: Vec<Bytes>,
}

impl LogSlices {
    /// Creates an empty result for a read at `offset`.
    pub fn empty(offset: Offset) -> Self {
        Self { base_offset: offset, next_offset: offset, bytes: 0, batches: 0, slices: Vec::new() }
    }

    /// Returns whether there are no batches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.batches == 0
    }

    /// Adds the next batch to the offsets and totals. The caller adds the batch's bytes to `slices`.
    pub(crate) fn count(&mut self, header: &BatchHeader) {
        if self.is_empty() {
            self.base_offset = header.base_offset;
        }
        self.next_offset = header.next_offset();
        self.bytes += header.size_in_bytes;
        self.batches += 1;
    }

    /// Adds the batches in `bytes` that end after `from`, up to `bytes_max` but at least one. Returns whether the result is full.
    ///
    /// # Errors
    /// Returns an error unless the bytes are whole batches.
    pub fn fill_from(&mut self, bytes: &Bytes, from: Offset, bytes_max: usize) -> Result<bool, RecordsError> {
        let mut taken = 0..0;
        for batch in split_compacted_batches(bytes.clone()) {
            let header = *batch?.header();
            if !self.is_empty() && self.bytes + header.size_in_bytes > bytes_max {
                break;
            }
            taken.end += header.size_in_bytes;
            match header.next_offset() > from {
                true => self.count(&header),
                false => taken.start = taken.end,
            }
        }
        let is_full = taken.end < bytes.len() || self.bytes >= bytes_max;
        self.slices.extend((!taken.is_empty()).then(|| bytes.slice(taken)));
        Ok(is_full)
    }

    /// Adds the batches read from the next segment.
    pub(crate) fn extend(&mut self, more: Self) {
        if more.is_empty() {
            return;
        }
        if self.is_empty() {
            self.base_offset = more.base_offset;
        }
        self.next_offset = more.next_offset;
        self.bytes += more.bytes;
        self.batches += more.batches;
        self.slices.extend(more.slices);
    }
}

/// A batch with its Raft index and term.
#[derive(Debug, Clone)]
pub struct IndexedBatch {
    /// Raft index of the batch.
    pub index: RaftIndex,
    /// Term of the batch.
    pub term: Term,
    /// The batch, with its checksum verified.
    pub batch: StampedBatch,
}
