//! The index of a history file, with one entry for each block of whole batches. All integers are little-endian.
//!
//! ```text
//!  0                8                  16                  24       28
//!  ├─ next offset ──┼── end position ──┼── max timestamp ──┼─ CRC ──┤
//! ```
//!
//! The CRC32C of a block also covers what a batch's own checksum leaves out (R5). The index depends only on the file's bytes,
//! so it can be rebuilt (R6). Its version is that of the checkpoint that lists the file.

use bytes::{Buf as _, BufMut as _, Bytes};
use highwater_records::{Batch, RecordsError, split_compacted_batches};
use highwater_types::{Offset, TimestampMs};

/// A block ends with the batch that reaches this size. Even the smallest read verifies a whole block.
const BLOCK_BYTES: u64 = 64 << 10;
const ENTRY_LEN: usize = 28;

/// Whole batches with one checksum.
#[derive(Debug, Clone, Copy)]
pub struct Block {
    /// Offset after the last record.
    pub next: Offset,
    /// Position in the file.
    pub start: u64,
    /// Position after the block.
    pub end: u64,
    /// Lets a lookup by time skip the block.
    pub max_timestamp: TimestampMs,
    /// CRC32C of all its bytes.
    pub crc: u32,
}

/// The blocks of a history file, or of an object in a bucket.
#[derive(Debug, Clone, Default)]
pub struct BlockIndex {
    blocks: Vec<Block>,
}

impl Block {
    /// Returns the first record in a block's bytes that is at or after `from`, and whose timestamp is at or after `time`.
    ///
    /// # Errors
    /// Returns an error if a batch cannot be decoded.
    pub fn find_time(
        bytes: Bytes,
        time: TimestampMs,
        from: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, RecordsError> {
        for batch in split_compacted_batches(bytes) {
            for record in batch?.records() {
                let record = record?;
                if record.offset >= from && record.timestamp >= time {
                    return Ok(Some((record.offset, record.timestamp)));
                }
            }
        }
        Ok(None)
    }
}

impl BlockIndex {
    /// Adds the file's next batch.
    pub fn push(&mut self, batch: &Batch) {
        let open = self.blocks.pop_if(|last| last.end - last.start < BLOCK_BYTES);
        let start = self.blocks.last().map_or(0, |last| last.end);
        self.blocks.push(Block {
            next: batch.next_offset(),
            start,
            end: open.map_or(start, |open| open.end) + batch.size_in_bytes() as u64,
            max_timestamp: open.map_or(TimestampMs::NONE, |open| open.max_timestamp).max(batch.max_timestamp()),
            crc: crc32c::crc32c_append(open.map_or(0, |open| open.crc), batch.bytes()),
        });
    }

    /// Returns the blocks that end after `offset`.
    pub fn blocks_from(&self, offset: Offset) -> &[Block] {
        &self.blocks[self.blocks.partition_point(|block| block.next <= offset)..]
    }

    /// Returns the entries, one after the other.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.blocks.len() * ENTRY_LEN);
        for block in &self.blocks {
            out.put_i64_le(block.next.0);
            out.put_u64_le(block.end);
            out.put_i64_le(block.max_timestamp.0);
            out.put_u32_le(block.crc);
        }
        out
    }

    /// Returns `None` unless the bytes have this checksum, and their blocks cover a file of this size.
    pub fn decode(bytes: &[u8], crc: u32, file_size: u64) -> Option<Self> {
        let mut blocks = Vec::with_capacity(bytes.len() / ENTRY_LEN);
        let mut start = 0;
        for entry in bytes.as_chunks::<ENTRY_LEN>().0 {
            let mut entry = &entry[..];
            let next = Offset(entry.get_i64_le());
            let end = entry.get_u64_le();
            if end <= start {
                return None;
            }
            blocks.push(Block {
                next,
                start,
                end,
                max_timestamp: TimestampMs(entry.get_i64_le()),
                crc: entry.get_u32_le(),
            });
            start = end;
        }
        (start == file_size && crc32c::crc32c(bytes) == crc).then_some(Self { blocks })
    }
}
