//! Binary format of a segment's two index files.
//!
//! `.index` has one entry per `index.interval.bytes` of batches:
//! ```text
//! byte  0               4          8          12         16
//!       +---------------+----------+----------+----------+
//!       |relative offset|position  |ordinal   |CRC32C    |
//!       +---------------+----------+----------+----------+
//! ```
//! `.timeindex` has one entry per entry in `.index`:
//! ```text
//! byte  0                          8               12         16
//!       +--------------------------+---------------+----------+
//!       |largest timestamp before  |relative offset|CRC32C    |
//!       +--------------------------+---------------+----------+
//! ```
//! All integers are little-endian. An entry describes one batch: its base offset relative to the segment's
//! base offset, its position in the `.log` file, the number of preceding batches, and the largest timestamp
//! in those batches.
//!
//! The checksums form a chain. Each one continues the checksum of the previous entry, and the first one
//! continues the checksum of the segment's base offset (8 bytes). A valid entry therefore proves that all
//! entries before it are valid and that the file belongs to this segment.

use highwater_types::{Offset, TimestampMs};

use super::batch_scanner::BatchLocation;
use super::segment_file::{INDEX, TIME_INDEX};

/// Size of an entry in a `.index` file, in bytes.
pub(crate) const OFFSET_ENTRY_BYTES: usize = 16;
/// Size of an entry in a `.timeindex` file, in bytes.
pub(crate) const TIME_ENTRY_BYTES: usize = 16;

const _: () = assert!(OFFSET_ENTRY_BYTES == 3 * size_of::<u32>() + size_of::<u32>());
const _: () = assert!(TIME_ENTRY_BYTES == size_of::<i64>() + size_of::<u32>() + size_of::<u32>());

/// Index entry for a batch, with the fields from both index files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    /// Base offset of the batch, relative to the segment's base offset.
    pub(crate) relative_offset: u32,
    /// Position of the batch in the `.log` file.
    pub(crate) position: u32,
    /// Number of preceding batches in the segment.
    pub(crate) ordinal: u32,
    /// Largest timestamp in the preceding batches.
    pub(crate) newest_before: TimestampMs,
}

impl IndexEntry {
    /// Returns the location of the indexed batch. `base` is the base offset of the segment.
    pub(crate) fn floor(&self, base: Offset) -> BatchLocation {
        BatchLocation {
            offset: base.plus(i64::from(self.relative_offset)),
            position: u64::from(self.position),
            ordinal: self.ordinal,
        }
    }
}

/// Running checksums of both index files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexChain {
    offset_crc: u32,
    time_crc: u32,
}

impl IndexChain {
    /// Creates the checksum chain for an empty index.
    pub(crate) fn new(base: Offset) -> Self {
        let seed = crc32c::crc32c(&base.0.to_le_bytes());
        Self { offset_crc: seed, time_crc: seed }
    }

    /// Encodes the next entry for both files and advances the chain.
    pub(crate) fn encode(&mut self, entry: &IndexEntry) -> ([u8; OFFSET_ENTRY_BYTES], [u8; TIME_ENTRY_BYTES]) {
        let mut offset = [0; OFFSET_ENTRY_BYTES];
        offset[..4].copy_from_slice(&entry.relative_offset.to_le_bytes());
        offset[4..8].copy_from_slice(&entry.position.to_le_bytes());
        offset[8..12].copy_from_slice(&entry.ordinal.to_le_bytes());
        self.offset_crc = crc32c::crc32c_append(self.offset_crc, &offset[..12]);
        offset[12..].copy_from_slice(&self.offset_crc.to_le_bytes());
        let mut time = [0; TIME_ENTRY_BYTES];
        time[..8].copy_from_slice(&entry.newest_before.0.to_le_bytes());
        time[8..12].copy_from_slice(&entry.relative_offset.to_le_bytes());
        self.time_crc = crc32c::crc32c_append(self.time_crc, &time[..12]);
        time[12..].copy_from_slice(&self.time_crc.to_le_bytes());
        (offset, time)
    }

    /// Returns whether the last of these entries of a `.index` file is valid, if they are the next ones.
    pub(crate) fn continues_with(&self, entries: &[[u8; OFFSET_ENTRY_BYTES]]) -> bool {
        // One long checksum is much faster than many short ones.
        let fields: Vec<[u8; 12]> = entries.iter().map(|entry| std::array::from_fn(|at| entry[at])).collect();
        let computed = crc32c::crc32c_append(self.offset_crc, fields.as_flattened());
        entries.last().is_some_and(|last| u32_at(last, 12) == computed)
    }

    /// Decodes the next entry from both files and advances the chain. If one of the files has an invalid entry,
    /// returns that file's extension and leaves the chain unchanged.
    pub(crate) fn decode(
        &mut self,
        offset: &[u8; OFFSET_ENTRY_BYTES],
        time: &[u8; TIME_ENTRY_BYTES],
    ) -> Result<IndexEntry, &'static str> {
        let entry = IndexEntry {
            relative_offset: u32_at(offset, 0),
            position: u32_at(offset, 4),
            ordinal: u32_at(offset, 8),
            newest_before: TimestampMs(i64::from_le_bytes(std::array::from_fn(|byte| time[byte]))),
        };
        let mut next = *self;
        let (offset_due, time_due) = next.encode(&entry);
        if offset_due != *offset {
            return Err(INDEX);
        }
        if time_due != *time {
            return Err(TIME_INDEX);
        }
        *self = next;
        Ok(entry)
    }
}

/// Decodes an entry of a `.index` file without verifying it.
pub(crate) fn location_in(entry: &[u8; OFFSET_ENTRY_BYTES], base: Offset) -> BatchLocation {
    let (offset, position) = (base.plus(u32_at(entry, 0).into()), u32_at(entry, 4).into());
    BatchLocation { offset, position, ordinal: u32_at(entry, 8) }
}

fn u32_at(bytes: &[u8; 16], at: usize) -> u32 {
    u32::from_le_bytes(std::array::from_fn(|byte| bytes[at + byte]))
}
