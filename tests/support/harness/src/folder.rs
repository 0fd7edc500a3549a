//! A temporary directory that shows its logs when a test fails.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_launcher::log_tail;
use tempfile::TempDir;

use crate::LOG_LINES;

/// A temporary directory, removed on drop. If a panic drops it, it first prints the end of each `*.log` file in it and in
/// its direct subdirectories. Segments have the same extension, but lie deeper.
#[derive(Debug)]
pub struct Folder(TempDir);

impl Folder {
    /// Creates an empty directory.
    pub fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    /// Returns the directory's absolute path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    fn logs(&self) -> Vec<PathBuf> {
        let mut paths = entries(self.path());
        let below: Vec<PathBuf> = paths.iter().flat_map(|path| entries(path)).collect();
        paths.extend(below);
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
        paths.sort();
        paths
    }
}

impl Default for Folder {
    fn default() -> Self {
        Self::new()
    }
}

impl From<TempDir> for Folder {
    fn from(directory: TempDir) -> Self {
        Self(directory)
    }
}

impl Drop for Folder {
    #[allow(clippy::print_stderr, reason = "libtest shows this with the failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            for log in self.logs() {
                eprintln!("the end of {}:\n{}\n", log.display(), log_tail(&log, LOG_LINES));
            }
        }
    }
}

/// Returns nothing if `path` is not a readable directory.
fn entries(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return Vec::new() };
    entries.flatten().map(|entry| entry.path()).collect()
}
