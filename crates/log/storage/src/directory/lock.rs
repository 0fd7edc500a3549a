//! Lock that prevents two processes from using the same data directory.
//!
//! The lock is an `flock` on an open file, so the kernel releases it when the process exits, even after a
//! crash. The file itself is never deleted. It contains the pid of the lock holder, so that a process that
//! cannot get the lock can name the holder in its error message.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::error::DirectoryError;
use super::layout::LOCK;

/// A held lock, released on drop.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    _file: File,
}

impl DirectoryLock {
    /// Locks the directory at `root`, which must exist.
    pub(super) fn take(root: &Path) -> Result<Self, DirectoryError> {
        let failed = |source: io::Error| DirectoryError::from_io(root, source);
        let mut options = OpenOptions::new();
        // Do not truncate the file, because it contains the pid of the current lock holder.
        let file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(root.join(LOCK))
            .map_err(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(DirectoryError::Locked { path: root.to_path_buf(), pid: holder(&file) });
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        let pid = format!("{}\n", std::process::id());
        file.write_all_at(pid.as_bytes(), 0).and_then(|()| file.set_len(pid.len() as u64)).map_err(failed)?;
        Ok(Self { _file: file })
    }
}

/// Returns the pid of the process that has locked the directory at `root`, or 0 if its pid is unknown.
/// Returns `None` if the directory is not locked.
pub fn locked_by(root: &Path) -> Option<u32> {
    let file = File::open(root.join(LOCK)).ok()?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Some(holder(&file).unwrap_or(0)),
        // Closing the file releases the shared lock.
        Ok(()) | Err(_) => None,
    }
}

/// Reads the pid from the lock file. Returns `None` if the lock holder has not written its pid yet.
fn holder(file: &File) -> Option<u32> {
    let mut text = [0; 16];
    let length = file.read_at(&mut text, 0).ok()?;
    std::str::from_utf8(&text[..length]).ok()?.lines().next()?.parse().ok()
}
