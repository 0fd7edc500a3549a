//! Keeps a recent time that the node trusted. After a restart, a clock that shows an earlier time is known to be wrong,
//! and one that shows a much later time may be.
//!
//! The file is overwritten in place. It is synced, because clocks are most often wrong after a power cut.
//!
//! ```text
//! 0              8         12       16             24        28       32
//! │ trusted time │ version │ CRC32C │ machine time │ version │ CRC32C │      ms since the Unix epoch, little-endian
//! ```

use std::io::{self, IoSlice};
use std::path::Path;

use highwater_types::TimestampMs;

use super::layout::TIME;
use crate::disk::Disk;

const VERSION: u32 = 1;
const FIELD_BYTES: usize = 16;

/// The clocks of a node's previous process, shortly before it ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastTime {
    /// The time by which it deleted data.
    pub trusted: TimestampMs,
    /// The time of its machine.
    pub machine: TimestampMs,
}

/// Writes the file. Blocks on disk I/O.
pub fn save(disk: &dyn Disk, time: LastTime) -> io::Result<()> {
    let file = disk.open(Path::new(TIME)).or_else(|_| disk.create(Path::new(TIME)))?;
    file.write_all_at(&mut [IoSlice::new(&encode(time.trusted)), IoSlice::new(&encode(time.machine))], 0)?;
    file.sync_data().and_then(|()| disk.sync_dir(Path::new("")))
}

pub(crate) fn load(disk: &dyn Disk) -> Option<LastTime> {
    let trusted = load_field(disk, 0)?;
    // Up to version 0.6.0, the file ends here.
    Some(LastTime { trusted, machine: load_field(disk, FIELD_BYTES).unwrap_or(trusted) })
}

fn load_field(disk: &dyn Disk, position: usize) -> Option<TimestampMs> {
    let mut bytes = [0; FIELD_BYTES];
    disk.open(Path::new(TIME)).ok()?.read_exact_at(&mut bytes, position as u64).ok()?;
    Some(TimestampMs(i64::from_le_bytes(*bytes.first_chunk()?))).filter(|time| encode(*time) == bytes)
}

fn encode(time: TimestampMs) -> Vec<u8> {
    let mut bytes = [&time.0.to_le_bytes()[..], &VERSION.to_le_bytes()].concat();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    assert_eq!(bytes.len(), FIELD_BYTES, "the next field has a fixed position");
    bytes
}
