//! Fixtures: a fixed clock, deterministic randomness, and helpers for opening data directories.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_storage::directory::{DataDirectory, DirectoryError, DirectoryOptions};
use highwater_storage::disk::SimDisk;
use highwater_types::{Clock, NodeId, Random, TimestampMs};

pub(crate) const NODE: NodeId = NodeId(1);

/// A counter that serves as a random source. No value repeats, and the sequence is the same in every run.
#[derive(Default)]
pub(crate) struct Counter(pub(crate) AtomicU64);

impl Random for Counter {
    fn fill(&self, out: &mut [u8]) {
        out.fill(1 + self.0.fetch_add(1, Ordering::Relaxed) as u8);
    }
}

pub(crate) struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> TimestampMs {
        TimestampMs(1_760_000_000_000)
    }
}

pub(crate) fn options() -> DirectoryOptions {
    DirectoryOptions::new(NODE, None)
}

pub(crate) fn open(root: &Path) -> Result<DataDirectory, DirectoryError> {
    DataDirectory::open(root, &options(), &FixedClock, &Counter::default())
}

/// Opens the directory through a handle that fails once the simulated process is killed.
pub(crate) fn open_simulated(disk: &SimDisk) -> Result<DataDirectory, DirectoryError> {
    DataDirectory::open_on(
        Arc::new(disk.for_process()),
        Path::new("sim"),
        &options(),
        &FixedClock,
        &Counter::default(),
    )
}
