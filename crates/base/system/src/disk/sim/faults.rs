//! Faults injected into a simulated disk.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

/// Injected faults. Files are identified by the path at which they were opened.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// Number of syncs until one fails. 1 means that the next sync fails.
    pub(super) failing_sync: Option<u64>,
    /// Files and directories whose next sync fails.
    pub(super) syncs: Vec<PathBuf>,
    /// Unreadable ranges.
    pub(super) reads: Vec<(PathBuf, Range<u64>)>,
    /// Unwritable files.
    pub(super) writes: Vec<PathBuf>,
}

impl Faults {
    /// Returns an error if this sync must fail. Each injected failure occurs only once.
    pub(super) fn take_sync(&mut self, path: &Path) -> io::Result<()> {
        if let Some(left) = self.failing_sync {
            self.failing_sync = (left > 1).then(|| left - 1);
            if left <= 1 {
                return Err(Errno::IO.into());
            }
        }
        match self.syncs.iter().position(|failing| failing == path) {
            Some(index) => {
                self.syncs.swap_remove(index);
                Err(Errno::IO.into())
            }
            None => Ok(()),
        }
    }

    /// Returns an error if the range is unreadable.
    pub(super) fn check_read(&self, path: &Path, range: &Range<u64>) -> io::Result<()> {
        let overlaps = |bad: &Range<u64>| bad.start < range.end && range.start < bad.end;
        match self.reads.iter().any(|(failing, bad)| failing == path && overlaps(bad)) {
            true => Err(Errno::IO.into()),
            false => Ok(()),
        }
    }

    /// Returns an error if the file is unwritable.
    pub(super) fn check_write(&self, path: &Path) -> io::Result<()> {
        match self.writes.iter().any(|failing| failing == path) {
            true => Err(Errno::IO.into()),
            false => Ok(()),
        }
    }
}
