//! Lets async workers read small parts of an index file without a switch to another thread.
//!
//! A worker must not open a file (R22), so a thread that has read one leaves it open. Only the files that were opened
//! last stay open, because a node has thousands.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use highwater_types::limits::{CACHED_FILES_MAX, OPEN_FILES_PER_CACHED_FILE};
use parking_lot::Mutex;

use super::{Disk, DiskFile};

/// The open files, oldest first. All nodes of a process share them, as they share the limit on descriptors.
static OPEN: Mutex<VecDeque<Weak<Slot>>> = Mutex::new(VecDeque::new());

type Slot = Mutex<Option<Arc<dyn DiskFile>>>;

/// A file that may still be open from an earlier read. It may have been replaced since, so the reader must verify what
/// it gets. Dropping it closes the file.
#[derive(Default, Clone)]
pub struct CachedFile(Arc<Slot>);

impl CachedFile {
    /// Opens the file anew, and keeps it open. Blocks on disk I/O.
    pub fn open(&self, disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = disk.open(path)?;
        let earlier = self.0.lock().replace(Arc::clone(&file));
        if earlier.is_none() {
            let files_max = CACHED_FILES_MAX.min(disk.open_files_max() / OPEN_FILES_PER_CACHED_FILE);
            self.admit(files_max);
        }
        Ok(file)
    }

    /// Like [`DiskFile::try_read_exact_at`]. Also returns `false` if the file is not open.
    pub fn try_read_exact_at(&self, out: &mut [u8], position: u64) -> bool {
        let file = self.0.lock().clone();
        file.is_some_and(|file| file.try_read_exact_at(out, position))
    }

    fn admit(&self, files_max: usize) {
        let mut open = OPEN.lock();
        if open.len() >= files_max {
            open.retain(|slot| slot.strong_count() > 0);
        }
        open.push_back(Arc::downgrade(&self.0));
        let surplus = open.len().saturating_sub(files_max);
        let oldest: Vec<_> = open.drain(..surplus).filter_map(|slot| slot.upgrade()).collect();
        drop(open);
        for slot in oldest {
            // Closed without the lock, because closing a deleted file frees its blocks.
            let file = slot.lock().take();
            drop(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    #[test]
    fn only_the_files_that_were_opened_last_stay_open() {
        let (disk, path) = (SimDisk::new(1), Path::new("index"));
        disk.create(path).unwrap().set_len(1).unwrap();
        let is_open = |file: &CachedFile| file.try_read_exact_at(&mut [0], 0);
        let files: Vec<_> = (0..=CACHED_FILES_MAX).map(|_| CachedFile::default()).collect();
        assert!(!is_open(&files[0]));
        for file in &files {
            file.open(&disk, path).unwrap();
        }
        assert!(!is_open(&files[0]) && is_open(&files[CACHED_FILES_MAX]));
    }
}
