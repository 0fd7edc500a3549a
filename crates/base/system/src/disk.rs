//! The disk as seen by the storage engine: a tree of files under one root, in which nothing is durable until it
//! is synced. There are two implementations, [`RealDisk`] and [`SimDisk`], which pass the same conformance
//! tests. A [`SplitDisk`] joins two of them.
//!
//! Guarantees:
//! - A completed write is in the page cache. It survives a process crash, but not a power loss.
//! - [`DiskFile::sync_data`] makes a file's contents and length durable.
//! - A file's *name* is durable only after [`Disk::sync_dir`] on its directory.
//! - After a power loss, any subset of the unsynced pages may have survived, regardless of write order.
//! - After a failed sync, the state of the data it covered is unknown. The caller must not sync the file again
//!   and must exit the process.
//!
//! Errors keep their original kind and include the operation and the path. Use [`is_transient`],
//! [`is_no_space`] and [`os_error`] to inspect them.
//!
//! Paths are relative to the root, use `/` as the separator, never contain `..`, and are at most 255 bytes
//! long.

mod blocking;
mod cached_file;
mod disk_mutex;
pub(crate) mod error;
mod path;
mod real;
pub mod sigbus;
mod sim;
mod split;
mod sync_pool;
mod threads;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use blocking::{blocking, blocking_in_place};
pub use cached_file::CachedFile;
pub use disk_mutex::DiskMutex;
pub use error::{
    is_device_failure, is_no_space, is_out_of_descriptors, is_transient, os_error, without_context,
};
pub use real::{FilePart, RealDisk, raise_open_files_max};
pub use sim::SimDisk;
pub use split::SplitDisk;
pub use sync_pool::SyncPool;
pub use threads::{DiskQueue, DiskThreads};

/// A tree of files under one root.
pub trait Disk: Send + Sync + 'static {
    /// Creates an empty file and opens it for reading and writing. Fails if the file exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Returns whether a file or directory exists at `path`.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Renames a file, replacing any existing file at `to`. The change is durable after `sync_dir` on both
    /// directories.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Unlinks a file. Open handles and mappings remain readable. If the disk has plenty of room, the space of a large file
    /// becomes free within the next minutes.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Frees the space of all removed files that nobody reads. Blocks on disk I/O.
    fn finish_removals(&self) {}
    /// Creates a directory and any missing parents. Their names are durable on return.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its contents.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Lists the names in a directory, sorted. The empty path is the root.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Makes the names in a directory durable. The empty path is the root.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the process's limit on open files, which all its components share.
    fn open_files_max(&self) -> usize {
        usize::MAX
    }

    /// Returns the free disk space in bytes.
    fn free_bytes(&self) -> io::Result<u64>;
    /// Returns how many more files and directories fit on the disk, or `None` if it has no such limit.
    fn free_inodes(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// Returns the size of the file system in bytes, without the free blocks that are reserved for others. The share that
    /// is not free is then the one that `df` shows.
    fn total_bytes(&self) -> io::Result<u64>;
    /// Returns the id of the machine's current boot. It changes on reboot or power loss, but not when the
    /// process restarts. Unsynced writes from an earlier boot may have been lost.
    fn boot_id(&self) -> io::Result<String>;
    /// Returns the id of the current mount of the file system. It changes on remount, but not when the
    /// process restarts. Unsynced writes from an earlier mount may have been lost. Returns `None` if the
    /// system has no reliable id.
    fn mount_id(&self) -> io::Result<Option<String>>;
    /// Returns whether the disk is simulated. Calls to a real disk may block, so async code must run them on
    /// separate threads.
    fn is_simulated(&self) -> bool;
    /// Returns the simulated duration of the next journal sync. `None` means no simulated delay.
    fn sync_delay(&self) -> Option<Duration> {
        None
    }

    /// Returns the disk with the journal, if that is another one. It has its own free space.
    fn journal_disk(&self) -> Option<&Arc<dyn Disk>> {
        None
    }
}

/// An open file. All methods may be called concurrently.
pub trait DiskFile: Send + Sync + 'static {
    /// Returns the file's length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `out` with the data at `position`. Fails with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, out: &mut [u8], position: u64) -> io::Result<()>;
    /// Like [`DiskFile::read_exact_at`], for async workers. Returns `false` instead of waiting for the device, after any
    /// error, and always if the file system cannot tell.
    fn try_read_exact_at(&self, _out: &mut [u8], _position: u64) -> bool {
        false
    }

    /// Writes `parts` back to back, starting at `position`. On failure, any part of the data may have been
    /// written.
    fn write_all_at(&self, parts: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Allocates the blocks of a range without changing the file's length. Fails with `StorageFull` if the disk is full.
    /// Some file systems, and systems other than Linux, reserve nothing.
    ///
    /// Leave out what is allocated already: XFS needs free space for the whole range.
    fn allocate(&self, range: Range<u64>) -> io::Result<()>;
    /// Truncates the file or extends it with zeros. Frees any blocks allocated beyond `length`. Must not be
    /// called while a reader holds a slice that extends beyond `length`.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Makes the file's contents and length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Starts writing this range to the device in the background, which shortens the next sync. Best effort.
    /// Never blocks. If the background write fails, the next sync fails too.
    fn start_writeback(&self, _: Range<u64>) {}
    /// Like [`DiskFile::start_writeback`], and then frees the range's pages that are on the device and not mapped. The
    /// range must never be written again.
    fn drop_from_cache(&self, _: Range<u64>) {}
    /// Starts reading this range into the page cache in the background. Best effort. Never blocks.
    fn read_ahead(&self, _: Range<u64>) {}
    /// Maps the first `length` bytes for reading. `length` may exceed the file's size, but data past the end
    /// of the file must not be read.
    fn map(&self, length: u64) -> io::Result<Arc<dyn Mapping>>;
}

/// A read-only mapping of a prefix of a file. Later writes to the file show up in the mapping, so callers must
/// read only ranges that are completely written and never change again.
pub trait Mapping: Send + Sync + 'static {
    /// Returns the number of mapped bytes.
    fn len(&self) -> u64;
    /// Returns whether the mapping is empty.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a slice, which keeps the mapping alive. On a real disk, this does not copy any data.
    ///
    /// # Panics
    /// Panics if the range is out of bounds.
    fn slice(self: Arc<Self>, range: Range<u64>) -> Bytes;
    /// Returns whether the whole range is in memory, so that accessing it does not block. Might return `false` even if it
    /// is.
    ///
    /// # Panics
    /// Panics if the range is out of bounds.
    fn is_in_memory(&self, _: Range<u64>) -> bool {
        false
    }

    /// Reads the range into memory. Blocks on disk I/O. Returns an error if a page is unreadable, whereas
    /// accessing it through a slice would raise SIGBUS. Before Linux 5.14, this only starts the read and does
    /// not detect unreadable pages.
    ///
    /// # Panics
    /// Panics if the range is out of bounds.
    fn populate(&self, range: Range<u64>) -> io::Result<()>;
}
