//! Knows which records a pass removes: those that a newer record supersedes, or only those before an eraser.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_records::{Batch, EncodedRecord, RecordsError};
use highwater_types::Offset;

use super::KeyMap;

/// What an eraser takes in memory beside its key.
const ENTRY_BYTES: usize = 64;

/// What a pass has learnt from a range of offsets.
pub enum PassMap {
    /// Each record supersedes the older ones of its key. The pass also removes aborted transactions.
    Compaction(KeyMap),
    /// Only erasers do. They cancel records of any transaction, so the pass needs no outcomes.
    Erasure(Erasers),
}

/// The newest eraser of each key within a range of offsets.
pub struct Erasers {
    newest: BTreeMap<Box<[u8]>, Offset>,
    offsets: Range<Offset>,
    bytes_left: usize,
}

impl PassMap {
    /// Begins the map of an erasure. It takes at least one eraser, however small `bytes_max` is.
    pub fn of_erasers(offsets: Range<Offset>, bytes_max: usize) -> Self {
        Self::Erasure(Erasers { newest: BTreeMap::new(), offsets, bytes_left: bytes_max })
    }

    /// Returns whether this is the map of a compaction.
    pub fn compacts(&self) -> bool {
        matches!(self, Self::Compaction(_))
    }

    /// Returns the offsets that the map covers. They end earlier than requested once the map is full.
    pub fn offsets(&self) -> Range<Offset> {
        match self {
            Self::Compaction(keys) => keys.offsets(),
            Self::Erasure(erasers) => erasers.offsets.clone(),
        }
    }

    /// Covers no offset from `end` on. None of them may have been added.
    pub fn end_at(&mut self, end: Offset) {
        match self {
            Self::Compaction(keys) => keys.end_at(end),
            Self::Erasure(erasers) => erasers.offsets.end = erasers.offsets.end.min(end),
        }
    }

    /// Adds a batch, which must follow the earlier ones. Ignores the records outside [`PassMap::offsets`].
    ///
    /// # Errors
    /// Returns an error if the batch cannot be decoded.
    pub fn add(&mut self, batch: &Batch) -> Result<(), RecordsError> {
        match self {
            Self::Compaction(keys) => keys.add(&batch.unpack()?.records()?),
            Self::Erasure(erasers) if batch.is_eraser() => {
                batch.unpack()?.records()?.iter().for_each(|record| erasers.add(record));
            }
            Self::Erasure(_) => {}
        }
        Ok(())
    }

    /// Returns whether the complete map is known to remove no record.
    pub fn removes_nothing(&self) -> bool {
        match self {
            Self::Compaction(keys) => keys.offsets().is_empty(),
            Self::Erasure(erasers) => erasers.newest.is_empty(),
        }
    }

    /// Returns whether a newer record in the map cancels this one. Compaction spares an eraser until it drops it as a
    /// tombstone, because the bucket or another replica may still have the records that it hides (C6).
    pub fn removes(&self, record: &EncodedRecord<'_>) -> bool {
        match self {
            Self::Compaction(keys) => !record.is_eraser && keys.supersedes(record),
            Self::Erasure(erasers) => {
                record.key.and_then(|key| erasers.newest.get(key)).is_some_and(|eraser| record.offset < *eraser)
            }
        }
    }

    /// Returns whether a batch can be dropped without a look at its records.
    pub fn removes_all(&self, batch: &Batch) -> bool {
        let offsets = batch.base_offset()..batch.next_offset();
        !batch.is_eraser() && matches!(self, Self::Compaction(keys) if keys.supersedes_all(offsets))
    }
}

impl Erasers {
    fn add(&mut self, eraser: &EncodedRecord<'_>) {
        let Some(key) = eraser.key.filter(|_| self.offsets.contains(&eraser.offset)) else { return };
        self.newest.insert(key.into(), eraser.offset);
        self.bytes_left = self.bytes_left.saturating_sub(key.len() + ENTRY_BYTES);
        if self.bytes_left == 0 {
            self.offsets.end = eraser.offset.next();
        }
    }
}
