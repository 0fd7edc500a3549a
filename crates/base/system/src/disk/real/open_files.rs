//! Raises the open file limit, and keeps a reserve of descriptors for when the process reaches it.
//!
//! Connections, other components and other processes can use up all descriptors. The journal and checkpoints
//! must be able to open files even then, because an error would look like a disk failure.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::disk::is_out_of_descriptors;

/// Number of spare descriptors. Enough for a commit and a checkpoint that run concurrently.
const KEPT: usize = 16;
/// Used if there is no hard limit, as on macOS, which starts a process with 256 and may refuse more than this (`OPEN_MAX`).
const FILES_WITHOUT_HARD_LIMIT: u64 = 10_240;

/// Raises the process's open file limit to its hard limit. If a sandbox forbids this, logs a warning and
/// leaves the limit unchanged.
pub fn raise_open_files_max() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(FILES_WITHOUT_HARD_LIMIT);
    if current.is_none_or(|current| current >= wanted) {
        return;
    }
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }) {
        tracing::warn!(%error, current, maximum, "the limit of open files cannot be raised");
    }
}

/// Returns the process's open file limit.
pub(super) fn open_files_max() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// A reserve of open descriptors. If opening a file fails because the process has run out of descriptors, one
/// from the reserve is closed and the open is retried.
#[derive(Debug, Default)]
pub(super) struct SpareDescriptors(Mutex<Vec<OwnedFd>>);

impl SpareDescriptors {
    /// Runs `open`. Each time this fails for lack of descriptors, closes one from the reserve and retries.
    pub(super) fn open<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let mut opened = open();
        while opened.as_ref().is_err_and(is_out_of_descriptors) && self.0.lock().pop().is_some() {
            opened = open();
        }
        if opened.is_ok() {
            self.keep();
        }
        opened
    }

    /// Refills the reserve as far as possible.
    fn keep(&self) {
        let mut kept = self.0.lock();
        while kept.len() < KEPT {
            let Ok(file) = File::open("/dev/null") else { return };
            kept.push(file.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rustix::io::Errno;

    use super::*;

    #[test]
    fn an_open_without_free_descriptors_uses_a_spare_one() {
        let kept = SpareDescriptors::default();
        kept.open(|| Ok(())).unwrap();
        let refusals = Cell::new(3);
        let open = || {
            let left = refusals.get();
            refusals.set(left - 1);
            if left > 0 { Err(Errno::MFILE.into()) } else { Ok(kept.0.lock().len()) }
        };
        assert_eq!(kept.open(open).unwrap(), KEPT - 3);
        assert_eq!(kept.0.lock().len(), KEPT, "filled up again");
        assert!(is_out_of_descriptors(&kept.open(|| Err::<(), _>(Errno::MFILE.into())).unwrap_err()));
        assert!(kept.0.lock().is_empty(), "all were tried");
    }
}
