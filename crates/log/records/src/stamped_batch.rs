//! A batch that the leader has stamped with its base offset in the log and the leader epoch.
//!
//! ```text
//! byte  0             8         12             16
//!       +-------------+---------+--------------+==========================
//!       | base offset | length  | leader epoch | magic, CRC, … to the end
//!       +-------------+---------+--------------+==========================
//!       '---------------- head ----------------'---- body, shared --------'
//! ```
//!
//! Stamping writes a new 16-byte head. The body stays in the receive buffer, and the checksum remains valid
//! because it does not cover the head. Stamping therefore takes the same time for any batch size.

use bytes::{Bytes, BytesMut};
use highwater_types::{LeaderEpoch, Offset};

use crate::batch::{Batch, BatchBytes};
use crate::error::RecordsError;
use crate::header::{BatchHeader, field};

/// A batch stamped with its base offset in the log and the leader epoch. Clones are cheap and share the body.
pub type StampedBatch = Batch<HeadAndBody>;

/// Bytes of a stamped batch, in two parts.
#[derive(Clone, PartialEq, Eq)]
pub struct HeadAndBody {
    head: [u8; StampedBatch::HEAD_LEN],
    body: Bytes,
}

impl BatchBytes for HeadAndBody {
    fn slice_from(&self, position: usize) -> Bytes {
        self.body.slice(position - StampedBatch::HEAD_LEN..)
    }
}

impl Batch {
    /// Stamps the batch with its base offset and the leader's epoch. Does not copy the body.
    ///
    /// # Panics
    /// Panics if `base_offset` is negative or the last offset overflows.
    pub fn stamp(self, base_offset: Offset, epoch: LeaderEpoch) -> StampedBatch {
        let header = BatchHeader { base_offset, partition_leader_epoch: epoch, ..self.header };
        assert!(
            header.has_valid_offsets(),
            "a log stamps offsets from 0 up, without overflow: {base_offset} for {} records",
            header.record_count
        );
        StampedBatch::from_batch(Self { header, ..self })
    }
}

impl StampedBatch {
    /// Length of the head in bytes.
    pub const HEAD_LEN: usize = field::MAGIC;

    /// Converts a batch read from a log, keeping the offset and epoch in its header.
    pub fn from_batch(batch: Batch) -> Self {
        let mut head = [0; Self::HEAD_LEN];
        head.copy_from_slice(&batch.header.to_bytes()[..Self::HEAD_LEN]);
        let body = batch.bytes.slice(Self::HEAD_LEN..);
        Self { header: batch.header, bytes: HeadAndBody { head, body } }
    }

    /// Reassembles a batch from the result of [`StampedBatch::parts`]. Performs the same checks as
    /// [`Batch::parse`]. Does not copy the body.
    pub fn from_parts(head: [u8; Self::HEAD_LEN], body: Bytes) -> Result<Self, RecordsError> {
        const BODY_HEADER_LEN: usize = BatchHeader::LEN - StampedBatch::HEAD_LEN;
        let available = Self::HEAD_LEN + body.len();
        let Some(body_header) = body.first_chunk::<BODY_HEADER_LEN>() else {
            return Err(RecordsError::HeaderTruncated { available, needed: BatchHeader::LEN });
        };
        let mut raw = [0; BatchHeader::LEN];
        raw[..Self::HEAD_LEN].copy_from_slice(&head);
        raw[Self::HEAD_LEN..].copy_from_slice(body_header);
        let header = BatchHeader::parse(&raw)?;
        header.check_size(available)?;
        Ok(Self { header, bytes: HeadAndBody { head, body } })
    }

    /// Returns the head and the body (for example, for a vectored write).
    pub fn parts(&self) -> (&[u8; Self::HEAD_LEN], &Bytes) {
        (&self.bytes.head, &self.bytes.body)
    }

    /// Copies the whole batch into one contiguous buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(self.size_in_bytes());
        bytes.extend_from_slice(&self.bytes.head);
        bytes.extend_from_slice(&self.bytes.body);
        bytes.freeze()
    }

    /// Copies the whole batch into a [`Batch`], keeping its stamped offset and epoch.
    pub fn to_batch(&self) -> Batch {
        Batch { header: self.header, bytes: self.to_bytes() }
    }
}
