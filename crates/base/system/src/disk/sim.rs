//! An in-memory disk that can lose data in the same ways as a real one. A seed determines what is lost.
//!
//! For each file, the disk tracks the durable contents and the page cache. For the directory tree, it tracks
//! the durable names and the pending changes. Occasionally, it writes back a page early, as real kernels do.
//!
//! On power loss ([`SimDisk::crash`]), each unsynced 4096-byte page is independently kept, lost or torn. A
//! torn page keeps only some of its 512-byte sectors. File lengths and names can be lost in the same way. A
//! process crash ([`SimDisk::kill`]) loses no written data. All random choices depend only on the seed, so
//! runs are reproducible.
//!
//! The disk never sleeps, never accesses the machine's disk, and has no other source of randomness.

mod content;
mod control;
mod faults;
mod file;
mod namespace;
mod random;
mod state;
mod write_hook;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rustix::io::Errno;

use super::error::failed;
use super::path::components;
use super::{Disk, DiskFile};
use file::{Handle, SimFile};
use namespace::Namespace;
use state::State;

/// A simulated disk. Clones refer to the same disk.
///
/// A handle from [`SimDisk::new`] survives crashes. A handle from [`SimDisk::for_process`] belongs to one
/// simulated process. Once the process is dead, all operations on the handle fail, as do those on files and
/// mappings that the process had open.
#[derive(Debug, Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    /// Process that owns this handle, if any.
    process: Option<u64>,
}

impl SimDisk {
    /// Creates an empty disk with unlimited capacity.
    pub fn new(seed: u64) -> Self {
        Self { state: Arc::new(Mutex::new(State::new(seed))), process: None }
    }

    /// Locks the state and splits the path into names, for a read-only operation.
    fn read<'p>(
        &self,
        operation: &'static str,
        path: &'p Path,
    ) -> io::Result<(MutexGuard<'_, State>, Vec<&'p str>)> {
        let state = self.state.lock();
        state.check_alive(self.process).map_err(|error| failed(operation, path, error))?;
        let path = components(path).map_err(|error| failed(operation, path, error))?;
        Ok((state, path))
    }

    /// Runs and counts an operation that modifies the directory tree.
    fn change<T>(
        &self,
        operation: &'static str,
        path: &Path,
        change: impl FnOnce(&mut Namespace, &[&str]) -> io::Result<T>,
    ) -> io::Result<T> {
        let (mut state, names) = self.read(operation, path)?;
        state.operations += 1;
        state.has_orphans = true;
        change(&mut state.names, &names).map_err(|error| failed(operation, path, error))
    }

    fn handle(&self, state: &mut State, inode: namespace::Inode, path: &Path) -> Arc<dyn DiskFile> {
        Arc::new(SimFile(Handle::new(self.clone(), state, inode, path.to_path_buf())))
    }
}

impl Disk for SimDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let (mut state, names) = self.read("create", path)?;
        state.operations += 1;
        if state.free_inodes() == Some(0) {
            return Err(failed("create", path, io::Error::from(Errno::NOSPC)));
        }
        let inode = state.names.create_file(&names).map_err(|error| failed("create", path, error))?;
        Ok(self.handle(&mut state, inode, path))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let (mut state, names) = self.read("open", path)?;
        let inode = state.names.find_file(&names).map_err(|error| failed("open", path, error))?;
        Ok(self.handle(&mut state, inode, path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let (state, names) = self.read("look up", path)?;
        Ok(state.names.find(&names).is_ok())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let target = components(to).map_err(|error| failed("rename to", to, error))?;
        self.change("rename", from, |names, from| names.rename(from, &target))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change("remove", path, Namespace::remove_file)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change("create directory", path, Namespace::create_directories)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change("remove directory", path, Namespace::remove_directories)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let (state, names) = self.read("list", path)?;
        state.names.list(&names).map_err(|error| failed("list", path, error))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let operation = "sync directory";
        let (mut state, names) = self.read(operation, path)?;
        state.operations += 1;
        // After a failed sync, changes stay pending, as in a journaling file system.
        state.faults.take_sync(path).map_err(|error| failed(operation, path, error))?;
        state.names.sync_directory(&names).map_err(|error| failed(operation, path, error))?;
        state.forget_unreachable();
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let (state, _) = self.read("measure the free space of", Path::new(""))?;
        Ok(state.free_bytes())
    }

    fn free_inodes(&self) -> io::Result<Option<u64>> {
        let (state, _) = self.read("count the free inodes of", Path::new(""))?;
        Ok(state.free_inodes())
    }

    fn total_bytes(&self) -> io::Result<u64> {
        let (state, _) = self.read("measure the size of", Path::new(""))?;
        Ok(state.total_bytes())
    }

    fn boot_id(&self) -> io::Result<String> {
        let (state, _) = self.read("read the boot id of", Path::new(""))?;
        Ok(format!("simulated-{}-{}", state.seed, state.boot))
    }

    fn mount_id(&self) -> io::Result<Option<String>> {
        let (state, _) = self.read("identify the mount of", Path::new(""))?;
        Ok(Some(state.mount.to_string()))
    }

    fn is_simulated(&self) -> bool {
        true
    }

    fn sync_delay(&self) -> Option<Duration> {
        self.state.lock().draw_sync_delay()
    }
}
