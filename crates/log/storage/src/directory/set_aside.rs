//! Bounds and measures the data that a node has given up, and moved to `quarantine/`.
//!
//! A majority had all of it at that time, so it is kept only for a person to look at. There is at most one such copy, and
//! it never keeps the node from storing records.

use std::io;
use std::path::{Path, PathBuf};

use super::layout::QUARANTINE;
use super::replace_incarnation::is_old_data;
use crate::disk::Disk;

/// Returns the total size. Files that cannot be measured do not count. Blocks on disk I/O.
pub fn size_bytes(disk: &dyn Disk) -> u64 {
    copies(disk).map(|(disk, path)| size_of_tree(disk, &path)).sum()
}

/// Deletes all of it. Blocks on disk I/O.
pub fn delete(disk: &dyn Disk) -> io::Result<()> {
    copies(disk).try_for_each(|(disk, path)| {
        tracing::warn!(path = %path.display(), "data that was set aside earlier is deleted, to make room");
        disk.remove_dir_all(&path)
    })
}

/// A journal with a disk of its own is set aside there.
fn copies(disk: &dyn Disk) -> impl Iterator<Item = (&dyn Disk, PathBuf)> {
    let disks = std::iter::once(disk).chain(disk.journal_disk().map(|journal| &**journal));
    disks.flat_map(|disk| {
        let names = disk.list(Path::new(QUARANTINE)).unwrap_or_default().into_iter();
        names.filter(|name| is_old_data(name)).map(move |name| (disk, Path::new(QUARANTINE).join(name)))
    })
}

fn size_of_tree(disk: &dyn Disk, path: &Path) -> u64 {
    match disk.list(path) {
        Ok(names) => names.iter().map(|name| size_of_tree(disk, &path.join(name))).sum(),
        Err(_) => disk.open(path).and_then(|file| file.len()).unwrap_or(0),
    }
}
