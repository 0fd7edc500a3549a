//! Writes history files, one after the other. After an error the writer must be dropped, which deletes its unfinished file.
//! A failed sync is therefore never repeated (R2).

use std::io::{self, IoSlice};
use std::sync::Arc;

use highwater_records::{Batch, EncodedRecord};
use highwater_types::Offset;

use super::HistoryError;
use super::block_index::BlockIndex;
use super::file::HistoryFile;
use super::folder::{Folder, INDEX, LOG};
use super::manifest::FileRecord;
use crate::disk::DiskFile;
use crate::segment::{SegmentError, check_free};
use crate::{FreeSpace, RaftLog};

/// A pass rewrites a whole file to remove one record, and a repair fetches a whole file.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Each write is flushed to the device at once, so that the final sync does not hold up the journal.
const WRITE_BYTES: usize = 1 << 20;

pub(super) struct Writer {
    folder: Arc<Folder>,
    /// The size at which the caller should finish a file.
    pub(super) file_bytes: u64,
    open: Option<OpenFile>,
}

struct OpenFile {
    file: HistoryFile,
    handle: Arc<dyn DiskFile>,
    index: BlockIndex,
    unwritten: Vec<u8>,
}

impl Writer {
    pub(super) fn new(log: &RaftLog) -> Self {
        let segment_bytes = log.options().segments.unwrap_or_default().segment_bytes;
        Self {
            folder: Arc::clone(&log.history().folder),
            file_bytes: segment_bytes.min(FILE_BYTES_MAX),
            open: None,
        }
    }

    /// Returns the size of the unfinished file.
    pub(super) fn size(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.file.record.size)
    }

    /// Returns whether the caller should finish the file.
    pub(super) fn is_full(&self) -> bool {
        self.size() >= self.file_bytes
    }

    /// Appends those records of a batch that `keeps` accepts.
    pub(super) fn append(
        &mut self,
        batch: Batch,
        keeps: impl Fn(&EncodedRecord<'_>) -> bool,
    ) -> Result<(), HistoryError> {
        let mut first = FileRecord::default();
        let record = self.open.as_mut().map_or(&mut first, |open| &mut open.file.record);
        let kept = record.push_filtered(batch, keeps)?;
        if kept.is_empty() {
            return Ok(());
        }
        let open = match &mut self.open {
            Some(open) => open,
            none => none.insert(OpenFile::create(&self.folder, first)?),
        };
        for batch in &kept {
            open.index.push(batch);
            open.unwritten.extend_from_slice(batch.bytes());
        }
        if open.unwritten.len() >= WRITE_BYTES {
            open.flush(&self.folder)?;
        }
        Ok(())
    }

    /// Makes the file, its index and their names durable. Returns `None` if no record was kept since the last call.
    pub(super) fn finish(&mut self) -> Result<Option<Arc<HistoryFile>>, HistoryError> {
        let Some(mut open) = self.open.take() else { return Ok(None) };
        let folder = &self.folder;
        open.flush(folder)?;
        let index = open.index.encode();
        let index_file = folder.create(open.file.name(), INDEX)?;
        let sync = || -> io::Result<()> {
            index_file.write_all_at(&mut [IoSlice::new(&index)], 0)?;
            open.handle.sync_data()?;
            index_file.sync_data()?;
            folder.disk.sync_dir(&folder.directory())
        };
        sync().map_err(|source| SegmentError::io("finish", open.file.path(), source))?;
        open.file.record.index_crc = crc32c::crc32c(&index);
        Ok(Some(Arc::new(open.file)))
    }
}

impl OpenFile {
    fn create(folder: &Arc<Folder>, record: FileRecord) -> Result<Self, HistoryError> {
        let name = folder.new_name(Offset(record.base))?;
        let record = FileRecord { number: name.number, ..record };
        let handle = folder.create(name, LOG)?;
        let file = HistoryFile::new(Arc::clone(folder), record);
        Ok(Self { file, handle, index: BlockIndex::default(), unwritten: Vec::new() })
    }

    fn flush(&mut self, folder: &Folder) -> Result<(), SegmentError> {
        let failed = |source| SegmentError::io("write", self.file.path(), source);
        let needed = self.unwritten.len() as u64;
        if needed == 0 {
            return Ok(());
        }
        check_free(&*folder.disk, &self.file.path(), needed, FreeSpace::AboveReserve)?;
        let end = self.file.record.size;
        let start = end - needed;
        self.handle.write_all_at(&mut [IoSlice::new(&self.unwritten)], start).map_err(failed)?;
        self.handle.start_writeback(start..end);
        self.unwritten.clear();
        Ok(())
    }
}
