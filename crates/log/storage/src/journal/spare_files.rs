//! Manages the journal's files. Each one is prepared as a zero-filled spare file, becomes the live file when
//! the previous one is full, and is recycled after a checkpoint.
//!
//! A file is written to its full length and synced before it receives any commit batches. Commits therefore do
//! not change file system metadata, which halves their latency. Only a busy disk [defers](Pace::Deferred) that.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_types::Gather as _;
use parking_lot::Mutex;

use super::current_file::CurrentFile;
use super::file_name::{self, FileKind};
use super::frame::{COMMIT_BATCH_HEADER_LEN, FIRST_COMMIT_BATCH_POSITION};
use super::options::JournalOptions;
use crate::disk::{Disk, DiskFile};

/// Size of each write of zeros, in bytes. The kernel caches each write in one large folio. When a small commit
/// is later written to that folio, ext4 visits all of the folio's blocks. This costs 3 µs per record with
/// writes of this size, but 19 µs with writes of 2 MiB.
const ZEROS_LEN: usize = 64 << 10;
/// A disk with free space for this many journals of the maximum size does not miss a few spare files.
const AMPLE_JOURNALS: u64 = 8;

/// Keeps a gentle pace below 64 MiB/s. Virtual disks answer a burst by holding up all writes.
const GENTLE_PAUSE: Duration = Duration::from_millis(4);

/// A sync of a few megabytes that takes this long waits for the disk's latency, and not for its rate. Small steps then
/// spare commits nothing, and producers would wait for dozens of syncs.
const SLOW_SYNC: Duration = Duration::from_millis(800);
/// Fills a file of 64 MiB with three slow syncs.
const SLOW_SYNC_GROWTH: u64 = 8;

/// How fast a file is filled with zeros. A concurrent commit waits for one of its syncs, which would take about 400 ms for a
/// whole file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Producers may soon need the file.
    Fast,
    /// Only an erasure needs the file.
    Gentle,
    /// The disk has no time for zeros, and large writes gain little from them. [`CurrentFile`] adds them for small ones.
    Deferred,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Spare {
    path: PathBuf,
    capacity: u64,
    /// Whether the file is known to contain only zeros.
    is_blank: bool,
    /// Whether the blocks of the file are known to have been written, and not only allocated.
    is_written: bool,
}

/// Tracks the journal's files. Only [`JournalFiles::read`] does I/O.
#[derive(Debug, Default)]
pub(super) struct JournalFiles {
    spares: VecDeque<Spare>,
    /// Capacity of each live file, by generation.
    live: BTreeMap<u64, u64>,
    last_spare_number: u64,
    /// Newest generation of an earlier process, which may have ended anywhere in its file.
    last_inherited: u64,
    /// Files before this generation are deleted instead of recycled.
    pub(super) erase_before: u64,
    /// All files before this generation are recycled or deleted.
    pub(super) erased_before: u64,
}

impl JournalFiles {
    /// Finds the spare files in `directory` and removes unfinished ones. `live` contains the generation and
    /// capacity of each live file.
    pub(super) fn read(disk: &dyn Disk, directory: &Path, live: &[(u64, u64)]) -> io::Result<Self> {
        let mut files = Self { live: live.iter().copied().gather(), ..Self::default() };
        files.last_inherited = files.live.keys().next_back().copied().unwrap_or(0);
        for name in disk.list(directory)? {
            let path = directory.join(&name);
            match file_name::classify(&name) {
                FileKind::Spare(number) => {
                    files.last_spare_number = files.last_spare_number.max(number);
                    files.spares.push_back(Spare {
                        capacity: disk.open(&path)?.len()?,
                        path,
                        is_blank: false,
                        is_written: false,
                    });
                }
                FileKind::Unfinished => disk.remove_file(&path)?,
                FileKind::Live(_) | FileKind::Foreign => {}
            }
        }
        Ok(files)
    }

    /// Returns the first spare file with a capacity of at least `needed` bytes, and removes it from the list.
    fn take_spare(&mut self, needed: u64) -> Option<Spare> {
        let fitting = self.spares.iter().position(|spare| spare.capacity >= needed)?;
        self.spares.remove(fitting)
    }

    pub(super) fn has_blank_spare(&self) -> bool {
        self.spares.iter().any(|spare| spare.is_blank)
    }

    /// Removes a recycled file from the list, and returns its path.
    pub(super) fn take_used_spare(&mut self) -> Option<PathBuf> {
        let used = self.spares.iter().position(|spare| !spare.is_blank)?;
        self.spares.remove(used).map(|spare| spare.path)
    }

    fn spare_bytes(&self) -> u64 {
        self.spares.iter().map(|spare| spare.capacity).sum()
    }

    /// Returns the number of bytes of commit batches that are guaranteed to fit in the spare files, assuming
    /// that `wasted` bytes remain unused at the end of each file. Ignores spare files smaller than
    /// `file_bytes`.
    pub(super) fn spare_room(&self, file_bytes: u64, wasted: u64) -> u64 {
        let unusable = FIRST_COMMIT_BATCH_POSITION + COMMIT_BATCH_HEADER_LEN as u64 + wasted;
        let usable = self.spares.iter().filter(|spare| spare.capacity >= file_bytes);
        usable.map(|spare| spare.capacity.saturating_sub(unusable)).sum()
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.live.values().sum()
    }

    /// Removes the files older than generation `first` from the list of live files, and returns their
    /// capacities by generation.
    fn take_live_before(&mut self, first: u64) -> BTreeMap<u64, u64> {
        let kept = self.live.split_off(&first);
        std::mem::replace(&mut self.live, kept)
    }

    fn next_spare_path(&mut self, directory: &Path) -> PathBuf {
        self.last_spare_number += 1;
        file_name::spare_path(directory, self.last_spare_number)
    }
}

/// Turns a spare file of at least `capacity` bytes into the live file of `generation`. If there is no such
/// spare file, prepares one first. The file's name is durable on return.
pub(super) fn take_file(
    disk: &dyn Disk,
    directory: &Path,
    files: &Mutex<JournalFiles>,
    generation: u64,
    capacity: u64,
    pace: Pace,
) -> io::Result<CurrentFile> {
    let mut spare = files.lock().take_spare(capacity);
    if spare.is_none() {
        prepare_spare(disk, directory, files, capacity, pace)?;
        spare = files.lock().take_spare(capacity);
    }
    let spare = spare.expect("a spare file of this capacity was just prepared");
    let path = file_name::live_path(directory, generation);
    disk.rename(&spare.path, &path)?;
    disk.sync_dir(directory)?;
    // The file's full capacity counts toward the size of the live files, even while the file is empty.
    files.lock().live.insert(generation, spare.capacity);
    let mut file = CurrentFile::new(disk.open(&path)?, spare.capacity);
    if !spare.is_written {
        file.prepared = 0;
    }
    Ok(file)
}

/// Turns all journal files older than generation `first` into spare files. Deletes a file instead if it is
/// smaller than `options.file_bytes`, or if there are enough spare files.
pub(super) fn recycle_before(
    disk: &dyn Disk,
    directory: &Path,
    files: &Mutex<JournalFiles>,
    first: u64,
    options: &JournalOptions,
) -> io::Result<()> {
    let file_bytes = options.file_bytes;
    let spare_bytes_max = spare_bytes_max(disk, options);
    let unneeded = files.lock().take_live_before(first);
    let erase_before = files.lock().erase_before;
    let erases = unneeded.keys().any(|generation| *generation < erase_before);
    for (generation, capacity) in unneeded {
        let path = file_name::live_path(directory, generation);
        let spare_bytes = files.lock().spare_bytes();
        if generation >= erase_before && capacity >= file_bytes && spare_bytes + capacity <= spare_bytes_max {
            let spare = files.lock().next_spare_path(directory);
            disk.rename(&path, &spare)?;
            let is_written = generation > files.lock().last_inherited;
            files.lock().spares.push_back(Spare { path: spare, capacity, is_blank: false, is_written });
        } else {
            disk.remove_file(&path)?;
        }
    }
    if erases {
        disk.sync_dir(directory)?;
    }
    files.lock().erased_before = first;
    Ok(())
}

/// A few files last until the next checkpoint. But if many partitions are busy, a checkpoint takes as long as filling
/// several more. Deleting those would mean writing them full of zeros again, so they stay unless space is short.
fn spare_bytes_max(disk: &dyn Disk, options: &JournalOptions) -> u64 {
    let least = options.checkpoint_bytes + options.file_bytes;
    let has_space = disk.free_bytes().is_ok_and(|free| free / AMPLE_JOURNALS >= options.bytes_max);
    if has_space { least.max(options.bytes_max / 2) } else { least }
}

/// Prepares a spare file of `capacity` bytes, filled with zeros. The file and its name are durable on return.
///
/// # Errors
/// Returns an error if the disk is full or fails. In that case, the unfinished file is removed.
pub(super) fn prepare_spare(
    disk: &dyn Disk,
    directory: &Path,
    files: &Mutex<JournalFiles>,
    capacity: u64,
    pace: Pace,
) -> io::Result<()> {
    let path = files.lock().next_spare_path(directory);
    let unfinished = file_name::unfinished_path(&path);
    let prepared = fill_with_zeros(disk, &unfinished, capacity, pace)
        .and_then(|()| disk.rename(&unfinished, &path))
        .and_then(|()| disk.sync_dir(directory));
    if let Err(error) = prepared {
        // Ignore a failure to remove the file, because the next start removes it.
        let _ = disk.remove_file(&unfinished);
        return Err(error);
    }
    files.lock().spares.push_back(Spare { path, capacity, is_blank: true, is_written: pace != Pace::Deferred });
    Ok(())
}

fn fill_with_zeros(disk: &dyn Disk, path: &Path, capacity: u64, pace: Pace) -> io::Result<()> {
    let file: Arc<dyn DiskFile> = disk.create(path)?;
    file.allocate(0..capacity)?;
    let zeros = vec![0; ZEROS_LEN];
    let mut bytes_per_sync = match pace {
        Pace::Fast => 2 << 20,
        Pace::Gentle => 256 << 10,
        Pace::Deferred => return file.set_len(capacity).and_then(|()| file.sync_data()),
    };
    let mut position = 0;
    while position < capacity {
        let chunk = usize::try_from(capacity - position).map_or(ZEROS_LEN, |rest| rest.min(ZEROS_LEN));
        file.write_all_at(&mut [IoSlice::new(&zeros[..chunk])], position)?;
        position += chunk as u64;
        if position.is_multiple_of(bytes_per_sync) || position == capacity {
            let began = Instant::now();
            file.sync_data()?;
            if began.elapsed() >= SLOW_SYNC && !disk.is_simulated() {
                bytes_per_sync *= SLOW_SYNC_GROWTH;
            }
            if pace == Pace::Gentle && !disk.is_simulated() {
                std::thread::sleep(GENTLE_PAUSE);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    #[test]
    fn the_files_that_a_long_checkpoint_frees_are_kept_unless_space_is_short() {
        const FILE: u64 = 4096;
        let options = JournalOptions {
            file_bytes: FILE,
            checkpoint_bytes: 2 * FILE,
            bytes_max: 16 * FILE,
            ..JournalOptions::default()
        };
        for (capacity, kept) in [(1000 * FILE, 8), (100 * FILE, 3)] {
            let (disk, directory, files) = (SimDisk::new(1), Path::new("journal"), Mutex::default());
            disk.set_capacity(Some(capacity));
            disk.create_dir_all(directory).unwrap();
            for generation in 0..10 {
                take_file(&disk, directory, &files, generation, FILE, Pace::Fast).unwrap();
            }
            recycle_before(&disk, directory, &files, 10, &options).unwrap();
            assert_eq!(disk.list(directory).unwrap().len(), kept);
        }
    }
}
