//! The file that stores a [`RaftLogSnapshot`]. It is in the group's directory and is named `{index}.state`,
//! where `index` is the index of the snapshot's last entry, padded to 20 digits.
//!
//! Files are named by index rather than by offset, because two snapshots can have the same offset, and a file
//! listed in a checkpoint must never be overwritten.
//!
//! A file is valid only if a checkpoint or a journal frame lists it with its length and checksum. Any other
//! file is a leftover from a crash.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use highwater_types::RaftIndex;
use highwater_types::limits::PEER_SNAPSHOT_BYTES_MAX;

use super::checkpoint_section::SnapshotRecord;
use super::snapshot::RaftLogSnapshot;
use crate::disk::Disk;
use crate::entry::LogId;
use crate::journal::frame::Install;

/// Identifies a snapshot file and its contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    /// Last entry included in the snapshot.
    pub(crate) last: LogId,
    /// Length of the file, in bytes.
    pub(crate) length: u64,
    /// CRC32C of the whole file.
    pub(crate) crc: u32,
}

impl From<&SnapshotRecord> for SnapshotFile {
    fn from(record: &SnapshotRecord) -> Self {
        Self { last: record.last.into(), length: record.length, crc: record.crc }
    }
}

impl From<Install> for SnapshotFile {
    fn from(install: Install) -> Self {
        Self { last: install.last, length: install.state_len, crc: install.state_crc }
    }
}

impl SnapshotFile {
    /// Describes the file that contains `bytes`, the encoded snapshot as of `last`.
    pub(crate) fn of(last: LogId, bytes: &[u8]) -> Self {
        Self { last, length: bytes.len() as u64, crc: crc32c::crc32c(bytes) }
    }

    pub(crate) fn path(&self, directory: &Path) -> PathBuf {
        path(directory, self.last.index)
    }

    /// Reads the file and verifies its length, checksum and last entry.
    ///
    /// # Errors
    /// Returns a description of the problem if the file is unreadable or has the wrong contents.
    pub(crate) fn read(&self, disk: &dyn Disk, directory: &Path) -> Result<(Bytes, RaftLogSnapshot), String> {
        let path = self.path(directory);
        let wrong = |what: &dyn std::fmt::Display| format!("{}: {what}", path.display());
        let file = disk.open(&path).map_err(|error| wrong(&error))?;
        let actual = file.len().map_err(|error| wrong(&error))?;
        if actual != self.length || actual > PEER_SNAPSHOT_BYTES_MAX as u64 {
            return Err(wrong(&format!("it has {actual} bytes instead of {}", self.length)));
        }
        let length = usize::try_from(actual).map_err(|error| wrong(&error))?;
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, 0).map_err(|error| wrong(&error))?;
        if crc32c::crc32c(&bytes) != self.crc {
            return Err(wrong(&"its checksum is wrong"));
        }
        let bytes = Bytes::from(bytes);
        let snapshot = RaftLogSnapshot::decode(&bytes).map_err(|error| wrong(&error))?;
        if snapshot.last != self.last {
            return Err(wrong(&format!("it is as of entry {}, not {}", snapshot.last, self.last)));
        }
        Ok((bytes, snapshot))
    }

    /// Writes and syncs the file, replacing any leftover file of the same name. The file is durable once its
    /// directory has been synced as well.
    pub(crate) fn write(&self, disk: &dyn Disk, directory: &Path, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(directory);
        let file = match disk.create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                disk.remove_file(&path)?;
                disk.create(&path)?
            }
            result => result?,
        };
        file.write_all_at(&mut [IoSlice::new(bytes)], 0)?;
        file.sync_data()
    }
}

/// Removes the file of the snapshot whose last entry is at `index`, if the file exists.
pub(crate) fn remove(disk: &dyn Disk, directory: &Path, index: RaftIndex) -> io::Result<()> {
    match disk.remove_file(&path(directory, index)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes all snapshot files whose entry index is not in `listed`.
pub(crate) fn remove_unlisted(
    disk: &dyn Disk,
    directory: &Path,
    listed: &BTreeSet<RaftIndex>,
) -> io::Result<()> {
    let names = match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    for index in names.iter().filter_map(|name| parse(name)).filter(|index| !listed.contains(index)) {
        remove(disk, directory, index)?;
    }
    Ok(())
}

fn path(directory: &Path, index: RaftIndex) -> PathBuf {
    directory.join(format!("{:020}.state", index.0))
}

/// Parses the entry index from the name of a snapshot file. Returns `None` for any other file.
fn parse(name: &str) -> Option<RaftIndex> {
    let digits = name.strip_suffix(".state")?;
    let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok().map(RaftIndex))?
}
