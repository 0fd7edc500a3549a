//! How a node tells other nodes and programs that its disk is full, which only the node itself decides.
//!
//! Released programs take a disk for full if no more than the reserve is free. A full node therefore never reports more,
//! whatever it lacks.

use crate::limits::DISK_RESERVE_BYTES;

/// Returns the free space that a node reports.
pub fn free_bytes(measured_bytes: u64, is_full: bool) -> u64 {
    if is_full { measured_bytes.min(DISK_RESERVE_BYTES) } else { measured_bytes }
}

/// Returns whether a report says that the disk is full. A disk that could not be measured has the size 0.
pub fn is_full(total_bytes: u64, free_bytes: u64) -> bool {
    total_bytes > 0 && free_bytes <= DISK_RESERVE_BYTES
}
