//! Keeps how far the scrub has come, so that a pass over a large disk outlasts restarts.
//!
//! The file is overwritten in place and never synced. If it is lost, the scrub only begins anew.
//!
//! ```text
//! 0       20       28    36          44        48       52
//! │ group │ offset │ end │ passed_at │ version │ CRC32C │      little-endian
//! ```

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;

use bytes::{Buf, BufMut};
use highwater_types::{Offset, PartitionId, RaftGroupId, TimestampMs};

use super::layout::SCRUB;
use crate::disk::Disk;

const VERSION: u32 = 1;
const FILE_BYTES: usize = 52;

/// How far the scrub has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScrubProgress {
    /// The current partition, and the offsets that are left in it. `None` between two passes.
    pub position: Option<(PartitionId, Range<Offset>)>,
    /// When the last complete pass ended, or else when the first one began.
    pub passed_at: TimestampMs,
}

impl ScrubProgress {
    /// Returns `None` if the file is missing or damaged. Blocks on disk I/O.
    pub fn load(disk: &dyn Disk) -> Option<Self> {
        let mut bytes = [0; FILE_BYTES];
        disk.open(Path::new(SCRUB)).ok()?.read_exact_at(&mut bytes, 0).ok()?;
        let (group, mut rest) = bytes.split_first_chunk()?;
        let offsets = Offset(rest.get_i64_le())..Offset(rest.get_i64_le());
        let position = match RaftGroupId::from_bytes(*group) {
            RaftGroupId::Partition(partition) => Some((partition, offsets)),
            RaftGroupId::Metadata => None,
        };
        Some(Self { position, passed_at: TimestampMs(rest.get_i64_le()) }).filter(|read| read.encode() == bytes)
    }

    /// Writes the file. Blocks on disk I/O.
    pub fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        let file = disk.open(Path::new(SCRUB)).or_else(|_| disk.create(Path::new(SCRUB)))?;
        file.write_all_at(&mut [IoSlice::new(&self.encode())], 0)
    }

    fn encode(&self) -> Vec<u8> {
        let (group, offsets) = match self.position.clone() {
            Some((partition, offsets)) => (RaftGroupId::Partition(partition), offsets),
            None => (RaftGroupId::Metadata, Offset::ZERO..Offset::ZERO),
        };
        let mut bytes = group.to_bytes().to_vec();
        for number in [offsets.start.0, offsets.end.0, self.passed_at.0] {
            bytes.put_i64_le(number);
        }
        bytes.put_u32_le(VERSION);
        bytes.put_u32_le(crc32c::crc32c(&bytes));
        assert_eq!(bytes.len(), FILE_BYTES, "the file has one size");
        bytes
    }
}
