//! Two disks that appear as one, for a node whose journal has a disk of its own.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::{Disk, DiskFile};

/// A disk with one top-level directory on a second disk, where that directory has the same path.
///
/// Sizes are those of the main disk, and the root lists only its names. Nothing can be renamed from one disk to the other.
pub struct SplitDisk {
    main: Arc<dyn Disk>,
    journal: Arc<dyn Disk>,
    directory: &'static str,
}

impl SplitDisk {
    /// Sends `directory` and all paths below it to `journal`. Does no I/O.
    pub fn new(main: Arc<dyn Disk>, journal: Arc<dyn Disk>, directory: &'static str) -> Self {
        Self { main, journal, directory }
    }

    fn disk_of(&self, path: &Path) -> &dyn Disk {
        if path.starts_with(self.directory) { &*self.journal } else { &*self.main }
    }
}

impl Disk for SplitDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk_of(path).create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk_of(path).open(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk_of(path).exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if from.starts_with(self.directory) != to.starts_with(self.directory) {
            return Err(io::ErrorKind::CrossesDevices.into());
        }
        self.disk_of(from).rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk_of(path).remove_file(path)
    }

    fn finish_removals(&self) {
        self.main.finish_removals();
        self.journal.finish_removals();
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk_of(path).create_dir_all(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk_of(path).remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk_of(path).list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk_of(path).sync_dir(path)
    }

    fn open_files_max(&self) -> usize {
        self.main.open_files_max()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.main.free_bytes()
    }

    fn free_inodes(&self) -> io::Result<Option<u64>> {
        self.main.free_inodes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.main.total_bytes()
    }

    fn boot_id(&self) -> io::Result<String> {
        self.main.boot_id()
    }

    /// Names both mounts, because a remount of either can lose unsynced writes.
    fn mount_id(&self) -> io::Result<Option<String>> {
        let both = self.main.mount_id()?.zip(self.journal.mount_id()?);
        Ok(both.map(|(main, journal)| format!("{main} and {journal}")))
    }

    fn is_simulated(&self) -> bool {
        self.main.is_simulated()
    }

    fn sync_delay(&self) -> Option<Duration> {
        self.journal.sync_delay()
    }

    fn journal_disk(&self) -> Option<&Arc<dyn Disk>> {
        Some(&self.journal)
    }
}
