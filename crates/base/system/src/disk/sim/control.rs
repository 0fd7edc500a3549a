//! Test controls for a simulated disk: power loss, faults, corruption and inspection.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::write_hook::WriteHook;
use super::{Namespace, SimDisk};
use crate::disk::error::failed;
use crate::disk::path::components;

/// Power loss and process crashes.
impl SimDisk {
    /// Returns a handle for one simulated process. The next [`SimDisk::crash`] or [`SimDisk::kill`] makes the
    /// handle fail. Leftover tasks of the dead process therefore cannot modify the disk while the next process
    /// uses it.
    #[must_use]
    pub fn for_process(&self) -> Self {
        let process = Some(self.state.lock().process);
        Self { state: self.state.clone(), process }
    }

    /// Simulates a power loss and a reboot. Any data that is not durable may be lost. All open files and
    /// mappings become invalid, and the boot id changes. Cancels any power loss scheduled with
    /// [`SimDisk::crash_after_ops`].
    pub fn crash(&self) {
        self.state.lock().lose_power();
    }

    /// Shuts down the file system and remounts it. Loses data in the same way as [`SimDisk::crash`], but keeps
    /// the boot id.
    pub fn remount(&self) {
        self.state.lock().lose_page_cache();
    }

    /// Replaces all files with those of `source`, and reboots. As with a snapshot of a block device, the copy may
    /// lack any data that is not durable. `source` does not change.
    pub fn copy_from(&self, source: &Self) {
        let (names, nodes) = {
            let source = source.state.lock();
            (source.names.clone(), source.nodes.clone())
        };
        let mut state = self.state.lock();
        state.names = names;
        state.nodes = nodes;
        state.lose_power();
    }

    /// Kills the process. Its open files and mappings become invalid. Its writes are kept, even those that are
    /// not durable.
    pub fn kill(&self) {
        self.state.lock().end_process();
    }

    /// Schedules a power loss after `count` more mutating operations. After the power loss, every operation
    /// fails until [`SimDisk::crash`] is called.
    pub fn crash_after_ops(&self, count: u64) {
        let mut state = self.state.lock();
        state.cut_at = Some(state.operations + count);
    }

    /// Returns whether the power is off due to [`SimDisk::crash_after_ops`].
    pub fn is_power_cut(&self) -> bool {
        self.state.lock().is_cut()
    }

    /// Returns whether [`SimDisk::crash_after_ops`] has scheduled a power loss. Remains `true` after the power
    /// loss, until [`SimDisk::crash`] is called.
    pub fn is_cut_ordered(&self) -> bool {
        self.state.lock().cut_at.is_some()
    }

    /// Returns the number of mutating operations attempted so far, such as writes, syncs and name changes.
    pub fn op_count(&self) -> u64 {
        self.state.lock().operations
    }

    /// Returns the number of bytes that the page cache has been asked to free.
    pub fn uncached_bytes(&self) -> u64 {
        self.state.lock().uncached_bytes
    }

    /// Returns the range that the page cache was last asked to read ahead.
    pub fn last_read_ahead(&self) -> Option<Range<u64>> {
        self.state.lock().last_read_ahead.clone()
    }
}

/// Fault injection. A fault for a path affects every file that was created or opened at that path, even after
/// the file has been renamed.
impl SimDisk {
    /// Limits the total space used by all files. Writes and allocations that would exceed the limit fail with
    /// `StorageFull`. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// Limits the number of files. Creating another one fails with `StorageFull`. `None` removes the limit.
    pub fn set_inodes_max(&self, files: Option<u64>) {
        self.state.lock().inodes_max = files;
    }

    /// Returns the total space used by all files, in bytes. This is what [`SimDisk::set_capacity`] limits.
    pub fn owned_bytes(&self) -> u64 {
        self.state.lock().owned_bytes()
    }

    /// Sets the range from which the duration of each journal sync is drawn, in milliseconds. If the range is
    /// empty, syncs take no time.
    pub fn set_sync_delay(&self, milliseconds: Range<u64>) {
        self.state.lock().sync_delay_ms = milliseconds;
    }

    /// Makes the `nth` sync from now fail with `EIO`, where 1 is the next one. Directory syncs count too. A
    /// failed file sync marks the file's dirty pages as clean, so the file's next sync succeeds without making
    /// them durable.
    pub fn fail_sync(&self, nth: u64) {
        self.state.lock().faults.failing_sync = Some(nth);
    }

    /// Makes the next sync of this file or directory fail. See [`SimDisk::fail_sync`].
    pub fn fail_sync_of(&self, path: impl AsRef<Path>) {
        self.state.lock().faults.syncs.push(path.as_ref().to_path_buf());
    }

    /// Makes reads that overlap the range fail with `EIO` until [`SimDisk::clear_faults`] is called. On a real
    /// disk, reading the range through a mapping would raise SIGBUS. The simulated disk panics instead.
    pub fn fail_read(&self, path: impl AsRef<Path>, range: Range<u64>) {
        self.state.lock().faults.reads.push((path.as_ref().to_path_buf(), range));
    }

    /// Makes writes and allocations for the file fail with `EIO` until [`SimDisk::clear_faults`] is called. A
    /// failed write may still write part of its data.
    pub fn fail_write(&self, path: impl AsRef<Path>) {
        self.state.lock().faults.writes.push(path.as_ref().to_path_buf());
    }

    /// Clears all injected faults. The capacity limit and any scheduled power loss stay in effect.
    pub fn clear_faults(&self) {
        self.state.lock().faults = Default::default();
    }
}

/// Simulated concurrency without threads.
impl SimDisk {
    /// Calls `run` once, right before the next file write, as if from another thread. `run` may use the disk.
    /// Replaces any earlier hook that has not run yet.
    pub fn before_next_write(&self, run: impl FnOnce() + Send + 'static) {
        self.state.lock().write_hook = WriteHook(Some(Box::new(run)));
    }
}

/// Methods that corrupt both the page cache and the durable data. They work even while the power is off, and do
/// not count as operations.
impl SimDisk {
    /// Flips one bit of the byte at `position`. `bit` must be less than 8.
    pub fn flip_bit(&self, path: impl AsRef<Path>, position: u64, bit: u8) -> io::Result<()> {
        let bytes = self.read_cached(&path)?;
        let index = usize::try_from(position).unwrap_or(usize::MAX);
        let byte =
            bytes.get(index).ok_or_else(|| failed("damage", path.as_ref(), io::ErrorKind::UnexpectedEof))?;
        self.overwrite(path, position, &[byte ^ 1 << bit])
    }

    /// Overwrites data, extending the file if necessary.
    pub fn overwrite(&self, path: impl AsRef<Path>, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.inspect(path.as_ref(), Namespace::find_file, |content| content.overwrite(bytes, position))
    }

    /// Truncates the file or extends it with zeros. Makes any unsynced data in the file durable.
    pub fn truncate(&self, path: impl AsRef<Path>, length: u64) -> io::Result<()> {
        self.inspect(path.as_ref(), Namespace::find_file, |content| content.truncate(length))
    }
}

/// Inspection. These methods do not count as operations and also work while the power is off.
impl SimDisk {
    /// Returns the file's contents as seen by a process.
    pub fn read_cached(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        self.inspect(path.as_ref(), Namespace::find_file, |content| content.cached_bytes())
    }

    /// Returns the durable contents of the file at `path`, ignoring unsynced renames and removals.
    pub fn read_durable(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        self.inspect(path.as_ref(), Namespace::find_durable_file, |content| content.durable_bytes())
    }

    /// Returns the paths of all files visible to a process, sorted.
    pub fn files(&self) -> Vec<String> {
        self.state.lock().names.files(false)
    }

    /// Returns the paths of all files with durable names, sorted.
    pub fn durable_files(&self) -> Vec<String> {
        self.state.lock().names.files(true)
    }

    fn inspect<T>(
        &self,
        path: &Path,
        find: impl FnOnce(&Namespace, &[&str]) -> io::Result<super::namespace::Inode>,
        look: impl FnOnce(&mut super::content::Content) -> T,
    ) -> io::Result<T> {
        let mut state = self.state.lock();
        let inode = components(path)
            .and_then(|names| find(&state.names, &names))
            .map_err(|error| failed("inspect", path, error))?;
        Ok(look(&mut state.nodes.entry(inode).or_default().content))
    }
}
