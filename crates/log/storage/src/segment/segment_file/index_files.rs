//! Loads, rebuilds and writes a segment's index files.
//!
//! The index is loaded on first use. If entries are missing or wrong, it is rebuilt from the batches. A bad
//! index therefore never makes a read return wrong data (R6). Syncing the segment writes the index to its
//! files.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_types::{Offset, TimestampMs};

use super::{INDEX, LOG, Segment, TIME_INDEX};
use crate::FreeSpace;
use crate::disk::{DiskFile, blocking_in_place, is_no_space};
use crate::segment::batch_scanner::{BatchLocation, BatchScanner};
use crate::segment::byte_source::FileSource;
use crate::segment::disk_space::no_space;
use crate::segment::error::SegmentError;
use crate::segment::extent::Extent;
use crate::segment::index_entry::{OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES};
use crate::segment::run_table::Run;
use crate::segment::sparse_index::{BLOCK_ENTRIES, Found, Seek, SparseIndex};

impl Segment {
    /// Runs `look` on the index, loading or rebuilding it first if necessary.
    pub(crate) fn with_index<T>(
        self: &Arc<Self>,
        extent: &Extent,
        runs: &[Run],
        look: impl FnOnce(&mut SparseIndex) -> T,
    ) -> Result<T, SegmentError> {
        let mut index = self.index.lock();
        if index.is_none() {
            *index = Some(blocking_in_place(|| self.load_index(extent, runs))?);
        }
        let index = index.get_or_insert_with(|| SparseIndex::empty(self.base));
        let found = look(index);
        self.index_entries.store(index.len(), Ordering::Release);
        Ok(found)
    }

    /// Returns where a scan must start to find what it seeks. May block on disk I/O.
    pub(crate) fn floor(
        self: &Arc<Self>,
        extent: &Extent,
        runs: &[Run],
        seek: Seek,
    ) -> Result<BatchLocation, SegmentError> {
        // Appends need the index too, so it is not locked while a block is read.
        let mut missing = None;
        let note = |number| {
            missing = Some(number);
            None
        };
        let at = self.with_index(extent, runs, |index| index.floor(seek, note))?;
        let Some(missing) = missing else { return Ok(at) };
        let block = self.read_index_block(missing);
        self.with_index(extent, runs, |index| index.floor(seek, |number| block.filter(|_| number == missing)))
    }

    /// Like [`Segment::floor`], but waits neither for the disk nor for a lock. The location may be an earlier one.
    pub(crate) fn floor_in_memory(&self, seek: Seek) -> Option<BatchLocation> {
        Some(self.index.try_lock()?.as_mut()?.floor(seek, |_| None))
    }

    /// Like [`Segment::floor`], but returns `None` instead of waiting for the disk or for a lock.
    pub(crate) fn try_floor(&self, offset: Offset) -> Option<BatchLocation> {
        let block = match self.index.try_lock()?.as_ref()?.find(Seek::Offset(offset)) {
            Found::Batch(at) => return Some(at),
            Found::InBlock(block) => block,
        };
        let (file, mut bytes) =
            (self.resident.try_lock()?.index_file.clone()?, [0; BLOCK_ENTRIES * OFFSET_ENTRY_BYTES]);
        let position = (block.number * bytes.len()) as u64;
        file.try_read_exact_at(&mut bytes, position).then(|| block.floor(self.base, offset, &bytes))?
    }

    /// Reads a block from both index files. Lookups also work without it, so an error is not worth reporting.
    fn read_index_block(&self, number: usize) -> Option<[Vec<u8>; 2]> {
        let read = |file: io::Result<Arc<dyn DiskFile>>, entry_bytes: usize| {
            let mut bytes = vec![0; BLOCK_ENTRIES * entry_bytes];
            let position = (number * bytes.len()) as u64;
            file.ok()?.read_exact_at(&mut bytes, position).ok()?;
            Some(bytes)
        };
        let index_file = self.resident.lock().index_file.get_or_insert_default().clone();
        let offsets = read(index_file.open(&*self.disk, &self.path(INDEX)), OFFSET_ENTRY_BYTES)?;
        Some([offsets, read(self.disk.open(&self.path(TIME_INDEX)), TIME_ENTRY_BYTES)?])
    }

    /// Returns the number of index entries. At least this many are durable after the next sync.
    pub(crate) fn index_entries(&self) -> u32 {
        self.index_entries.load(Ordering::Acquire)
    }

    /// Rebuilds an index that contradicts the batches. Reads the whole segment.
    pub(crate) fn rebuild_index(self: &Arc<Self>, extent: &Extent, runs: &[Run]) -> Result<(), SegmentError> {
        tracing::warn!(file = %self.path(INDEX).display(), "an index contradicts its segment and is rebuilt");
        self.make_index(extent, runs)
    }

    /// Builds the index from the batches, which requires reading the whole segment. Ignores the index files,
    /// which the next sync replaces.
    pub(crate) fn make_index(self: &Arc<Self>, extent: &Extent, runs: &[Run]) -> Result<(), SegmentError> {
        let mut index = self.index.lock();
        let mut rebuilt = SparseIndex::replacing(self.base);
        self.scan_into(&mut rebuilt, extent, runs)?;
        self.index_entries.store(rebuilt.len(), Ordering::Release);
        *index = Some(rebuilt);
        Ok(())
    }

    /// Loads the index from its files and adds entries for the batches after the last indexed one.
    fn load_index(self: &Arc<Self>, extent: &Extent, runs: &[Run]) -> Result<SparseIndex, SegmentError> {
        // The index has at most one entry per batch, so do not read more than that, even from a longer file.
        let entries_max = extent.size / highwater_records::BatchHeader::LEN as u64 + 1;
        let offset = self.read_index_file(INDEX, entries_max * OFFSET_ENTRY_BYTES as u64)?;
        let time = self.read_index_file(TIME_INDEX, entries_max * TIME_ENTRY_BYTES as u64)?;
        let mut index = SparseIndex::from_files(extent, runs, &offset, &time);
        // An earlier process may have written more entries than it has synced.
        self.is_index_unsynced.fetch_or(index.len() > self.index_entries(), Ordering::AcqRel);
        let missing = match self.scan_into(&mut index, extent, runs) {
            Ok(added) => added,
            Err(SegmentError::Corrupt { .. }) if index.last().0 != BatchLocation::start(self.base) => {
                // Either the last entry is wrong or a batch is corrupt. Only a scan from the start can tell
                // which.
                index = SparseIndex::replacing(self.base);
                self.scan_into(&mut index, extent, runs)?
            }
            Err(error) => return Err(error),
        };
        if missing > 0 {
            let file = self.path(INDEX);
            tracing::warn!(file = %file.display(), entries = missing, "an index lacked entries and was completed");
        }
        Ok(index)
    }

    /// Scans the batches after the last indexed one and adds index entries for them. Verifies every batch it
    /// reads. Returns the number of entries added.
    fn scan_into(
        self: &Arc<Self>,
        index: &mut SparseIndex,
        extent: &Extent,
        runs: &[Run],
    ) -> Result<usize, SegmentError> {
        self.write_buffer()?;
        let (at, mut newest) = index.last();
        let source = FileSource::new(self.file()?, extent.size);
        let mut scanner =
            BatchScanner::new(source, self.path(LOG), extent.size, Some(extent.next), runs.to_vec(), at);
        let (mut indexed_at, mut added) = (at.position, 0);
        while let Some(batch) = scanner.next()? {
            scanner.verify_checksum(&batch)?;
            if batch.at.position - indexed_at >= self.index_interval_bytes {
                index.push(batch.at, newest);
                indexed_at = batch.at.position;
                added += 1;
            }
            newest = newest.max(batch.header.max_timestamp).max(TimestampMs::NONE);
        }
        Ok(added)
    }

    /// Reads at most `bytes_max` bytes of an index file. Returns nothing if the file is missing or
    /// unreadable.
    fn read_index_file(&self, extension: &str, bytes_max: u64) -> Result<Vec<u8>, SegmentError> {
        let path = self.path(extension);
        let read = || -> io::Result<Vec<u8>> {
            let file = self.disk.open(&path)?;
            let length = file.len()?.min(bytes_max);
            let mut bytes = vec![0; usize::try_from(length).map_err(|_| io::ErrorKind::InvalidInput)?];
            file.read_exact_at(&mut bytes, 0)?;
            Ok(bytes)
        };
        match read() {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {
                Ok(Vec::new())
            }
            // An unreadable index is treated like a missing one.
            Err(source) => {
                tracing::warn!(file = %path.display(), %source, "an index cannot be read and will be rebuilt");
                Ok(Vec::new())
            }
            Ok(bytes) => Ok(bytes),
        }
    }

    /// Writes the entries that are not in the files yet. Returns whether a file had to be created.
    pub(super) fn write_index(&self) -> Result<bool, SegmentError> {
        let mut guard = self.index.lock();
        let Some(index) = guard.as_mut().filter(|index| !index.is_persisted()) else {
            return Ok(false);
        };
        let pending = index.pending();
        let mut created = false;
        self.is_index_unsynced.store(true, Ordering::Release);
        for (extension, bytes, entry) in
            [(INDEX, &pending.offset, OFFSET_ENTRY_BYTES), (TIME_INDEX, &pending.time, TIME_ENTRY_BYTES)]
        {
            let path = self.path(extension);
            let after = (pending.after * entry) as u64;
            let write = || {
                let (file, new) = match self.disk.open(&path) {
                    Ok(file) => (file, false),
                    Err(error) if error.kind() == io::ErrorKind::NotFound && bytes.is_empty() => {
                        return Ok(false);
                    }
                    Err(error) if error.kind() == io::ErrorKind::NotFound => (self.disk.create(&path)?, true),
                    Err(error) => return Err(error),
                };
                if pending.cut {
                    file.set_len(after)?;
                }
                file.write_all_at(&mut [IoSlice::new(bytes)], after)?;
                Ok(new)
            };
            let written = write().map_err(|source| match is_no_space(&source) {
                // Nothing is lost: the next sync tries to write the missing entries again.
                true => no_space(&*self.disk, bytes.len() as u64, FreeSpace::All),
                false => SegmentError::io("write", &path, source),
            });
            created |= written?;
        }
        index.mark_persisted(&pending);
        Ok(created)
    }

    /// Makes what [`Segment::write_index`] has written durable. Must not run concurrently with it.
    pub(super) fn sync_index(&self) -> Result<(), SegmentError> {
        if !self.is_index_unsynced.load(Ordering::Acquire) {
            return Ok(());
        }
        for path in [INDEX, TIME_INDEX].map(|extension| self.path(extension)) {
            match self.disk.open(&path) {
                Ok(file) => file.sync_data().map_err(|source| SegmentError::io("sync", path, source))?,
                // An index without entries has no files.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(source) => return Err(SegmentError::io("open", path, source)),
            }
        }
        self.is_index_unsynced.store(false, Ordering::Release);
        Ok(())
    }
}
