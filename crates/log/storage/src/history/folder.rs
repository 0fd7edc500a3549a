//! Names, creates and removes the files in a partition's folder `history`.
//!
//! A file is named `{first offset}.{number}.log`, and its index `….blocks`. Kafka's tools read the offset before the first
//! dot. The number tells a file from the one that it replaces.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_types::{Offset, RaftGroupId};
use parking_lot::Mutex;

use super::HistoryError;
use crate::disk::{Disk, DiskFile};
use crate::layout;
use crate::segment::SegmentError;

pub(super) const LOG: &str = "log";
pub(super) const INDEX: &str = "blocks";

pub(crate) struct Folder {
    pub(super) disk: Arc<dyn Disk>,
    group: RaftGroupId,
    /// `None` once the replica is removed: the folder may then belong to its successor. Locked while a name changes.
    next_number: Mutex<Option<u64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileName {
    pub(super) base: Offset,
    pub(super) number: u64,
}

impl Folder {
    pub(crate) fn new(disk: Arc<dyn Disk>, group: RaftGroupId) -> Self {
        Self { disk, group, next_number: Mutex::new(Some(0)) }
    }

    pub(super) fn directory(&self) -> PathBuf {
        layout::group_directory(self.group).join("history")
    }

    pub(super) fn path(&self, name: FileName, extension: &str) -> PathBuf {
        self.directory().join(format!("{:020}.{}.{extension}", name.base.0, name.number))
    }

    pub(crate) fn list(&self) -> io::Result<Vec<FileName>> {
        let parse = |name: &String| {
            let (stem, _extension) = name.rsplit_once('.')?;
            let (base, number) = stem.split_once('.')?;
            Some(FileName { base: Offset(base.parse().ok()?), number: number.parse().ok()? })
        };
        match self.disk.list(&self.directory()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            names => Ok(names?.iter().filter_map(parse).collect()),
        }
    }

    pub(super) fn number_after(&self, used: impl Iterator<Item = FileName>) {
        *self.next_number.lock() = Some(used.map(|name| name.number.saturating_add(1)).max().unwrap_or(0));
    }

    pub(super) fn new_name(&self, base: Offset) -> Result<FileName, HistoryError> {
        let mut next_number = self.next_number.lock();
        let number = next_number.ok_or(HistoryError::Outdated)?;
        *next_number = Some(number + 1);
        Ok(FileName { base, number })
    }

    pub(super) fn create(&self, name: FileName, extension: &str) -> Result<Arc<dyn DiskFile>, HistoryError> {
        let next_number = self.next_number.lock();
        if next_number.is_none() {
            return Err(HistoryError::Outdated);
        }
        let path = self.path(name, extension);
        let created = self.disk.create_dir_all(&self.directory()).and_then(|()| self.disk.create(&path));
        Ok(created.map_err(|source| SegmentError::io("create", path, source))?)
    }

    pub(super) fn remove(&self, name: FileName) -> Result<(), SegmentError> {
        let next_number = self.next_number.lock();
        if next_number.is_none() {
            return Ok(());
        }
        for path in [LOG, INDEX].map(|extension| self.path(name, extension)) {
            match self.disk.remove_file(&path) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    return Err(SegmentError::io("remove", path, source));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Syncs this folder, if it exists, and that of the segments.
    pub(super) fn sync_with_parent(&self) -> Result<(), SegmentError> {
        [self.directory(), layout::group_directory(self.group)].into_iter().try_for_each(|path| {
            match self.disk.sync_dir(&path) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    Err(SegmentError::io("sync", path, source))
                }
                _ => Ok(()),
            }
        })
    }

    pub(super) fn unless_closed<T>(&self, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let next_number = self.next_number.lock();
        next_number.map_or_else(|| Err(io::Error::other("the replica has been removed")), |_| change())
    }

    pub(super) fn close(&self) {
        *self.next_number.lock() = None;
    }
}
