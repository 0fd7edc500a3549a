//! Splits a buffer, such as a fetch response or part of a segment, into consecutive batches.

use std::fmt;
use std::iter::FusedIterator;

use bytes::Bytes;

use crate::batch::Batch;
use crate::error::RecordsError;
use crate::header::BatchHeader;

/// Returns an iterator over the batches in `bytes`. The batches are slices of `bytes`, parsed but not
/// verified. Iteration ends after an error, because a corrupt length hides the start of the next batch.
pub fn split_batches(bytes: Bytes) -> Batches {
    Batches { rest: bytes, allows_gaps: false }
}

/// Like [`split_batches`], but accepts batches from which compaction has removed records.
pub fn split_compacted_batches(bytes: Bytes) -> Batches {
    Batches { rest: bytes, allows_gaps: true }
}

/// Iterator over consecutive batches: see [`split_batches`].
#[derive(Clone)]
pub struct Batches {
    rest: Bytes,
    allows_gaps: bool,
}

impl Batches {
    /// Returns the number of bytes that have not been split into batches yet, or 0 after an error.
    pub fn remaining_bytes(&self) -> usize {
        self.rest.len()
    }

    fn split_first(&mut self) -> Result<Batch, RecordsError> {
        let stated = BatchHeader::peek_size(&self.rest)?;
        let available = self.rest.len();
        if stated > available {
            return Err(RecordsError::BatchTruncated { stated, available });
        }
        let bytes = self.rest.split_to(stated);
        Ok(Batch { header: BatchHeader::parse_with(&bytes, self.allows_gaps)?, bytes })
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let batch = self.split_first();
        if batch.is_err() {
            self.rest.clear();
        }
        Some(batch)
    }
}

impl FusedIterator for Batches {}

impl fmt::Debug for Batches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batches").field("remaining_bytes", &self.rest.len()).finish()
    }
}
