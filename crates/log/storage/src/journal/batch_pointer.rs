//! What the journal stores instead of a record batch that is already durable in its segment.
//!
//! ```text
//!  0         8          16            24    28    32, little-endian
//!  ├─segment─┼─position─┼─next_offset─┼─len─┼─crc─┤
//! ```

use std::io;
use std::path::PathBuf;

use bytes::{Buf, BufMut, Bytes};
use highwater_records::{Batch, StampedBatch};
use highwater_types::{FilePosition, Offset, RaftGroupId};

use super::checksum;
use crate::disk::Disk;
use crate::layout;
use crate::segment::log_file_name;

const LEN: usize = 32;

/// The place and the checksum of a record batch in a segment's file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchPointer {
    /// Base offset of the segment.
    pub segment: Offset,
    /// Start of the batch in the segment's file.
    pub position: FilePosition,
    /// Offset after the batch's last record.
    pub next_offset: Offset,
    /// Size of the batch, in bytes.
    pub len: u32,
    /// CRC32C of the whole batch. Its own checksum leaves out its offset and epoch (R5).
    pub crc: u32,
}

impl BatchPointer {
    pub(super) fn to(batch: &StampedBatch, segment: Offset, position: FilePosition) -> Self {
        Self {
            segment,
            position,
            next_offset: batch.next_offset(),
            len: u32::try_from(batch.size_in_bytes()).expect("limits keep a batch below 4 GiB"),
            crc: checksum::append_batch(0, batch),
        }
    }

    /// Returns the position after the batch.
    pub(crate) fn end(&self) -> FilePosition {
        FilePosition(self.position.0.saturating_add(self.len.into()))
    }

    /// Reads the batch. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be read, or no longer has the batch.
    pub(crate) fn read(&self, disk: &dyn Disk, group: RaftGroupId) -> io::Result<StampedBatch> {
        let path = self.path(group);
        let lost = || {
            let message = format!("{} no longer has the batch at position {}", path.display(), self.position);
            io::Error::new(io::ErrorKind::InvalidData, message)
        };
        let file = disk.open(&path)?;
        if file.len()? < self.end().0 {
            return Err(lost());
        }
        let mut bytes = vec![0; self.len as usize];
        file.read_exact_at(&mut bytes, self.position.0)?;
        if crc32c::crc32c(&bytes) != self.crc {
            return Err(lost());
        }
        Batch::parse(bytes.into()).map(StampedBatch::from_batch).map_err(|_| lost())
    }

    /// Returns whether an error of [`BatchPointer::read`] means that the batch is gone. After any other, a later attempt
    /// may succeed.
    pub(crate) fn is_loss(error: &io::Error) -> bool {
        matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::NotFound)
    }

    /// Nothing can stand in for the marker of a transaction, because it decides what other records mean. The journal
    /// therefore keeps such a batch itself. Only version 0.4.0 wrote pointers to them.
    pub(crate) fn may_be_marker(&self) -> bool {
        self.len as usize == Batch::MARKER_BYTES
    }

    /// Returns what the file has in the batch's place, or zeros if it ends earlier. Blocks on disk I/O.
    pub(crate) fn remains(&self, disk: &dyn Disk, group: RaftGroupId) -> Vec<u8> {
        let mut bytes = vec![0; self.len as usize];
        let _ = disk.open(&self.path(group)).and_then(|file| file.read_exact_at(&mut bytes, self.position.0));
        bytes
    }

    fn path(&self, group: RaftGroupId) -> PathBuf {
        layout::group_directory(group).join(log_file_name(self.segment))
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(LEN);
        out.put_i64_le(self.segment.0);
        out.put_u64_le(self.position.0);
        out.put_i64_le(self.next_offset.0);
        out.put_u32_le(self.len);
        out.put_u32_le(self.crc);
        out.into()
    }

    pub(super) fn decode(mut payload: &[u8]) -> Option<Self> {
        if payload.len() != LEN {
            return None;
        }
        let pointer = Self {
            segment: Offset(payload.get_i64_le()),
            position: FilePosition(payload.get_u64_le()),
            next_offset: Offset(payload.get_i64_le()),
            len: payload.get_u32_le(),
            crc: payload.get_u32_le(),
        };
        (Offset::ZERO..pointer.next_offset).contains(&pointer.segment).then_some(pointer)
    }
}
