//! Keeps a recent time that the nodes agreed on. After a restart, a clock that shows an earlier time is known to be
//! wrong.
//!
//! The file is overwritten in place. It is synced, because clocks are most often wrong after a power cut.
//!
//! ```text
//! 0                       8         12       16
//! │ ms since the Unix epoch │ version │ CRC32C │      little-endian
//! ```

use std::io::{self, IoSlice};
use std::path::Path;

use highwater_types::TimestampMs;

use super::layout::TIME;
use crate::disk::Disk;

const VERSION: u32 = 1;
const FILE_BYTES: usize = 16;

/// Writes the file. Blocks on disk I/O.
pub fn save(disk: &dyn Disk, time: TimestampMs) -> io::Result<()> {
    let file = disk.open(Path::new(TIME)).or_else(|_| disk.create(Path::new(TIME)))?;
    file.write_all_at(&mut [IoSlice::new(&encode(time))], 0)?;
    file.sync_data().and_then(|()| disk.sync_dir(Path::new("")))
}

pub(crate) fn load(disk: &dyn Disk) -> Option<TimestampMs> {
    let mut bytes = [0; FILE_BYTES];
    disk.open(Path::new(TIME)).ok()?.read_exact_at(&mut bytes, 0).ok()?;
    Some(TimestampMs(i64::from_le_bytes(*bytes.first_chunk()?))).filter(|time| encode(*time) == bytes)
}

fn encode(time: TimestampMs) -> Vec<u8> {
    let mut bytes = [&time.0.to_le_bytes()[..], &VERSION.to_le_bytes()].concat();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    assert_eq!(bytes.len(), FILE_BYTES, "the file has one size");
    bytes
}
