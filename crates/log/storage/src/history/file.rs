//! Reads a history file, which contains nothing but batches.
//!
//! Each read opens the file, uses `pread`, and verifies whole blocks. An idle history therefore needs no descriptor and hardly
//! any memory, and a slow reader never keeps the disk space of erased values.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use highwater_records::split_compacted_batches;
use highwater_types::{FilePosition, Offset, TimestampMs};

use super::HistoryManifest;
use super::block_index::{Block, BlockIndex};
use super::folder::{FileName, Folder, INDEX, LOG};
use super::manifest::FileRecord;
use crate::disk::{DiskFile, blocking_in_place, is_transient};
use crate::segment::{Damage, DamagedSegment, LogSlices, SegmentError};

pub(super) struct HistoryFile {
    pub(super) record: FileRecord,
    folder: Arc<Folder>,
    /// Until a history lists the file, dropping this value deletes it.
    is_kept: AtomicBool,
    /// Takes the place of a damaged index.
    rebuilt: OnceLock<BlockIndex>,
    /// Boxed, because hardly any file is damaged.
    damage: OnceLock<Box<FoundDamage>>,
}

struct FoundDamage {
    position: FilePosition,
    damage: Damage,
}

impl HistoryFile {
    pub(super) fn new(folder: Arc<Folder>, record: FileRecord) -> Self {
        Self {
            record,
            folder,
            is_kept: AtomicBool::new(false),
            rebuilt: OnceLock::new(),
            damage: OnceLock::new(),
        }
    }

    pub(super) fn keep(&self) {
        self.is_kept.store(true, Ordering::Relaxed);
    }

    pub(super) fn name(&self) -> FileName {
        FileName { base: Offset(self.record.base), number: self.record.number }
    }

    pub(super) fn offsets(&self) -> Range<Offset> {
        self.record.offsets()
    }

    /// Reads the batches that end after `from`, up to `bytes_max` but at least one. Ends before a damaged block.
    pub(super) fn read(&self, from: Offset, bytes_max: usize) -> Result<LogSlices, SegmentError> {
        let (file, index) = self.open()?;
        let mut out = LogSlices::empty(from);
        for block in index.blocks_from(from) {
            let bytes = match self.read_block(&*file, block) {
                Err(_) if !out.is_empty() => break,
                read => read?,
            };
            let filled = out.fill_from(&bytes, from, bytes_max);
            let is_full = filled.map_err(|error| self.damaged_at(block.start, error.into()))?;
            if is_full {
                break;
            }
        }
        Ok(out)
    }

    /// Returns the first record at or after `from` whose timestamp is at or after `time` (R9).
    pub(super) fn offset_for_time(
        &self,
        time: TimestampMs,
        from: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, SegmentError> {
        let (file, index) = self.open()?;
        for block in index.blocks_from(from).iter().filter(|block| block.max_timestamp >= time) {
            let found = Block::find_time(self.read_block(&*file, block)?, time, from);
            if let Some(found) = found.map_err(|error| self.damaged_at(block.start, error.into()))? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Describes the first damage that a read has found.
    pub(super) fn damage(&self) -> Option<DamagedSegment> {
        let found = self.damage.get()?;
        let Range { start: base, end: next } = self.offsets();
        Some(DamagedSegment {
            base,
            next,
            first_index: None,
            size_bytes: self.record.size,
            file: self.path(),
            position: found.position,
            damage: found.damage.clone(),
        })
    }

    pub(super) fn path(&self) -> PathBuf {
        self.folder.path(self.name(), LOG)
    }

    /// Opens the file and its index. Rebuilds a damaged index from the file (R6).
    fn open(&self) -> Result<(Arc<dyn DiskFile>, BlockIndex), SegmentError> {
        let open = |extension| self.folder.disk.open(&self.folder.path(self.name(), extension));
        let file = open(LOG).map_err(|source| self.unreadable(0, source))?;
        let expected = self.record.size;
        let actual = file.len().map_err(|source| self.unreadable(0, source))?;
        let decode = |bytes: &[u8]| BlockIndex::decode(bytes, self.record.index_crc, expected);
        let stored = match open(INDEX).and_then(|index| read_range(&*index, 0..index.len()?.min(expected))) {
            Err(source) if is_transient(&source) => return Err(self.unreadable(0, source)),
            read => read.ok().and_then(|bytes| decode(&bytes)),
        };
        if let Some(index) = stored.or_else(|| self.rebuilt.get().cloned()) {
            return Ok((file, index));
        }
        let bytes = read_range(&*file, 0..expected.min(actual)).map_err(|source| self.unreadable(0, source))?;
        let mut index = BlockIndex::default();
        split_compacted_batches(bytes).map_while(Result::ok).for_each(|batch| index.push(&batch));
        let index = decode(&index.encode()).ok_or_else(|| self.damaged_at(0, Damage::Block))?;
        Ok((file, self.rebuilt.get_or_init(|| index).clone()))
    }

    fn read_block(&self, file: &dyn DiskFile, block: &Block) -> Result<Bytes, SegmentError> {
        let bytes =
            read_range(file, block.start..block.end).map_err(|source| self.unreadable(block.start, source))?;
        if crc32c::crc32c(&bytes) == block.crc {
            Ok(bytes)
        } else {
            Err(self.damaged_at(block.start, Damage::Block))
        }
    }

    fn unreadable(&self, position: u64, source: io::Error) -> SegmentError {
        match source.kind() {
            _ if is_transient(&source) => SegmentError::io("read", self.path(), source),
            io::ErrorKind::NotFound => self.damaged_at(position, Damage::Missing),
            _ => self.damaged_at(position, Damage::Unreadable { reason: source.to_string() }),
        }
    }

    fn damaged_at(&self, position: u64, damage: Damage) -> SegmentError {
        let position = FilePosition(position);
        self.damage.get_or_init(|| Box::new(FoundDamage { position, damage: damage.clone() }));
        SegmentError::Corrupt { file: self.path(), position, damage }
    }
}

impl Drop for HistoryFile {
    fn drop(&mut self) {
        if !*self.is_kept.get_mut()
            && let Err(error) = blocking_in_place(|| self.folder.remove(self.name()))
        {
            tracing::warn!(%error, "an unfinished history file stays until the next start");
        }
    }
}

/// Reads all files of a manifest, and returns the first problem of each.
pub(crate) fn verify(folder: Folder, manifest: HistoryManifest) -> Vec<SegmentError> {
    let verify = |history: &Arc<HistoryFile>| {
        let (file, index) = history.open()?;
        index.blocks_from(Offset::ZERO).iter().try_for_each(|block| history.read_block(&*file, block).map(drop))
    };
    manifest.into_contents(&Arc::new(folder)).files.iter().filter_map(|file| verify(file).err()).collect()
}

fn read_range(file: &dyn DiskFile, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}
