//! The machine's disk: files under a root directory.
//!
//! Handles what POSIX leaves to the caller: short writes, interrupted calls, and durable names for new
//! directories. A failed sync is reported and never retried.

mod file;
mod gradual_delete;
mod mapped_files;
mod mapping;
mod open_files;
mod writeback;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use rustix::fs::{Mode, OFlags};

use super::blocking::assert_may_block;
use super::error::failed;
use super::path::{components, parent};
use super::{Disk, DiskFile, sigbus};
use crate::os;
use file::RealFile;
use gradual_delete::GradualDelete;
use open_files::SpareDescriptors;
use writeback::{CacheJob, OpenFile, Writeback};

pub use mapped_files::FilePart;
pub use open_files::raise_open_files_max;

/// The files below a root directory on the machine's disk. Clones refer to the same files.
#[derive(Debug, Clone)]
pub struct RealDisk {
    root: Arc<Root>,
}

/// State shared by the disk, its files and its mappings.
#[derive(Debug)]
struct Root {
    path: PathBuf,
    /// Directory for markers of unreadable segments. Set by [`RealDisk::mark_unreadable_segments`].
    quarantine: OnceLock<OwnedFd>,
    /// Thread for early writeback, started on first use. `None` if it failed to start.
    writeback: OnceLock<Option<Writeback>>,
    /// Likewise for freeing large files.
    gradual_delete: OnceLock<Option<GradualDelete>>,
    descriptors: SpareDescriptors,
    /// Whether the file system has ever reported a free inode. Those without a limit may always report none.
    counts_inodes: AtomicBool,
}

impl Root {
    /// Passes a job for a range of the file to the writeback thread.
    fn in_background(&self, file: &Arc<OpenFile>, range: &Range<u64>, job: CacheJob) {
        if let Some(writeback) = self.writeback.get_or_init(|| Writeback::start().ok()) {
            writeback.request(file, range, job);
        }
    }
}

impl RealDisk {
    /// Creates a handle for the files under `root`, a directory that need not exist yet. Does no I/O.
    pub fn new(root: PathBuf) -> Self {
        Self {
            root: Arc::new(Root {
                path: root,
                quarantine: OnceLock::new(),
                writeback: OnceLock::new(),
                gradual_delete: OnceLock::new(),
                descriptors: SpareDescriptors::default(),
                counts_inodes: AtomicBool::new(false),
            }),
        }
    }

    /// Returns the root directory.
    pub fn root(&self) -> &Path {
        &self.root.path
    }

    /// Installs a SIGBUS handler, which runs when a mapped page cannot be read. The handler prints a message
    /// with the file's path and the position to standard error, creates an empty marker file in `directory`
    /// (see [`sigbus::marker_name`]), and exits with
    /// [`DISK_FAILED`](highwater_types::exit_code::DISK_FAILED). Creates `directory` if it does not exist.
    /// For files mapped before this call, the handler prints the message but creates no marker.
    pub fn mark_unreadable_segments(&self, directory: &Path) -> io::Result<()> {
        self.create_dir_all(directory)?;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let descriptor = rustix::fs::open(self.resolve("open", directory)?, flags, Mode::empty())
            .map_err(|error| failed("open", directory, error))?;
        // If a directory is already set, keep it, because mappings may be using its descriptor.
        let _ = self.root.quarantine.set(descriptor);
        sigbus::install()
    }

    /// Returns the full path, including the root. Fails if `path` is invalid.
    fn resolve(&self, operation: &'static str, path: &Path) -> io::Result<PathBuf> {
        assert_may_block(operation);
        components(path).map_err(|error| failed(operation, path, error))?;
        // `join` with an empty path would append a slash, which would show up in error messages.
        Ok(if path.as_os_str().is_empty() { self.root.path.clone() } else { self.root.path.join(path) })
    }

    fn open_with(
        &self,
        operation: &'static str,
        path: &Path,
        options: &OpenOptions,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let full = self.resolve(operation, path)?;
        let file = self.root.descriptors.open(|| options.open(&full));
        let file = file.map_err(|error| failed(operation, path, error))?;
        Ok(Arc::new(RealFile::new(file, path.to_path_buf(), Arc::clone(&self.root))))
    }

    /// Creates the root and any missing parents. They are durable on return.
    fn create_root(&self) -> io::Result<()> {
        let mut missing: Vec<&Path> = Vec::new();
        let mut at = self.root.path.as_path();
        while !at.as_os_str().is_empty() && !at.is_dir() {
            missing.push(at);
            at = at.parent().unwrap_or(Path::new(""));
        }
        for directory in missing.iter().rev() {
            make_directory(directory).map_err(|error| failed("create directory", directory, error))?;
            let above = directory_above(directory);
            sync_directory(above).map_err(|error| failed("sync directory", above, error))?;
        }
        Ok(())
    }

    /// Makes the root's name durable. An earlier process may have created the root without syncing its
    /// parent.
    fn sync_root_name(&self) -> io::Result<()> {
        let above = directory_above(&self.root.path);
        match sync_directory(above) {
            // Ignore this error, because there is nothing to sync: a user without access to the parent
            // directory cannot have created the root in it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            result => result.map_err(|error| failed("sync directory", above, error)),
        }
    }
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open_with("create", path, OpenOptions::new().read(true).write(true).create_new(true))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let unwritable = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
        };
        match self.open_with("open", path, OpenOptions::new().read(true).write(true)) {
            // Fall back to read-only, so that a read-only directory can be inspected. Writes to the file will
            // fail.
            Err(error) if unwritable(&error) => self.open_with("open", path, OpenOptions::new().read(true)),
            result => result,
        }
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let full = self.resolve("look up", path)?;
        full.try_exists().map_err(|error| failed("look up", path, error))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (source, target) = (self.resolve("rename", from)?, self.resolve("rename to", to)?);
        fs::rename(source, target).map_err(|error| failed("rename", from, error))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let full = self.resolve("remove", path)?;
        // An open file keeps its blocks when it loses its name.
        let file =
            OpenOptions::new().read(true).write(true).open(&full).ok().filter(gradual_delete::is_worthwhile);
        fs::remove_file(full).map_err(|error| failed("remove", path, error))?;
        if let Some(file) = file
            && let Some(thread) = self.root.gradual_delete.get_or_init(|| GradualDelete::start().ok())
        {
            thread.request(file);
        }
        Ok(())
    }

    fn finish_removals(&self) {
        if let Some(Some(thread)) = self.root.gradual_delete.get() {
            thread.finish();
        }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let names = components(path).map_err(|error| failed("create directory", path, error))?;
        self.create_root()?;
        if names.is_empty() {
            return self.sync_root_name();
        }
        let mut made = PathBuf::new();
        for name in names {
            made.push(name);
            make_directory(&self.resolve("create directory", &made)?)
                .map_err(|error| failed("create directory", &made, error))?;
            // Sync the names of existing directories as well, because an earlier process may have died right
            // after creating them.
            self.sync_dir(parent(&made))?;
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let full = self.resolve("remove directory", path)?;
        fs::remove_dir_all(full).map_err(|error| failed("remove directory", path, error))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let full = self.resolve("list", path)?;
        let mut names = self
            .root
            .descriptors
            .open(|| fs::read_dir(&full))
            .and_then(|entries| {
                entries
                    .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                    .collect::<io::Result<Vec<_>>>()
            })
            .map_err(|error| failed("list", path, error))?;
        names.sort_unstable();
        Ok(names)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let full = self.resolve("sync directory", path)?;
        let synced =
            self.root.descriptors.open(|| File::open(&full)).and_then(|directory| directory.sync_all());
        synced.map_err(|error| failed("sync directory", path, error))
    }

    fn open_files_max(&self) -> usize {
        open_files::open_files_max()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        assert_may_block("measure");
        let usage = rustix::fs::statvfs(&self.root.path)
            .map_err(|error| failed("measure the free space of", &self.root.path, error))?;
        Ok(usage.f_bavail.saturating_mul(usage.f_frsize))
    }

    fn free_inodes(&self) -> io::Result<Option<u64>> {
        assert_may_block("measure");
        let usage = rustix::fs::statvfs(&self.root.path)
            .map_err(|error| failed("count the free inodes of", &self.root.path, error))?;
        let is_counted = usage.f_files > 0 && usage.f_favail > 0;
        let was_counted = self.root.counts_inodes.fetch_or(is_counted, Ordering::Relaxed);
        Ok((is_counted || was_counted).then_some(usage.f_favail))
    }

    fn total_bytes(&self) -> io::Result<u64> {
        assert_may_block("measure");
        let usage = rustix::fs::statvfs(&self.root.path)
            .map_err(|error| failed("measure the size of", &self.root.path, error))?;
        let reserved = usage.f_bfree.saturating_sub(usage.f_bavail);
        Ok(usage.f_blocks.saturating_sub(reserved).saturating_mul(usage.f_frsize))
    }

    fn boot_id(&self) -> io::Result<String> {
        os::boot_id()
    }

    fn mount_id(&self) -> io::Result<Option<String>> {
        os::mount_id(&self.root.path).map_err(|error| failed("identify the mount of", &self.root.path, error))
    }

    fn is_simulated(&self) -> bool {
        false
    }
}

/// Returns the parent directory of `path`, or `.` if `path` has only one component.
fn directory_above(path: &Path) -> &Path {
    match path.parent() {
        Some(above) if !above.as_os_str().is_empty() => above,
        _ => Path::new("."),
    }
}

/// Creates a directory if it does not exist. Other users of the machine cannot access it, regardless of the
/// umask.
fn make_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        result => result,
    }
}

/// Makes the names in a directory durable.
fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
