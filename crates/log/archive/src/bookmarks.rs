//! Remembers where each reader with small fetches goes on, and decides how much an exact read downloads.
//!
//! A bookmark outlives the reader's block and index, because it takes only about 300 bytes.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use highwater_records::BatchHeader;
use highwater_storage::history::Block;
use highwater_types::Offset;

use crate::ObjectRecord;

/// A reader may waste one in this many bytes on lost blocks, and as much on batches that a download cuts off.
const WASTED_ONE_IN: u64 = 8;
/// Lets a reader of tiny batches begin with more than one for each request.
const FIRST_CREDIT_BYTES: u64 = 4 << 10;
/// A reader has two bookmarks, so a generation holds about 4,000 readers.
const GENERATION_MAX: usize = 8 << 10;

/// The key of an object, and the offset of a read.
type Place = (String, Offset);

/// Has two generations, so that only newer bookmarks end an old one, and a reader may pause for any time.
#[derive(Default)]
pub(crate) struct Bookmarks {
    young: BTreeMap<Place, Bookmark>,
    old: BTreeMap<Place, Bookmark>,
}

#[derive(Clone, Copy)]
pub(crate) struct Bookmark {
    /// Where the next batch starts.
    pub(crate) position: u64,
    /// The size of that batch, once its first bytes have been downloaded.
    pub(crate) batch_bytes: Option<u64>,
    /// The reader has just finished a block, so it can lose only the index.
    pub(crate) is_between_blocks: bool,
    /// The offset of the last read, which a fetch repeats if it had no room for the batch.
    pub(crate) previous: Offset,
    /// The limit of the last read.
    pub(crate) fetch_bytes: u64,
    /// What the reader has to read exactly before it risks another block.
    pub(crate) debt_bytes: u64,
    /// What a download may have beyond the next batch.
    credit_bytes: u64,
}

impl Bookmarks {
    pub(crate) fn get(&self, key: &str, offset: Offset) -> Option<Bookmark> {
        let place = (key.to_owned(), offset);
        self.young.get(&place).or_else(|| self.old.get(&place)).copied()
    }

    pub(crate) fn insert(&mut self, key: &str, offset: Offset, bookmark: Bookmark) {
        if self.young.len() >= GENERATION_MAX {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert((key.to_owned(), offset), bookmark);
    }

    pub(crate) fn remove(&mut self, key: &str, offset: Offset) {
        let place = (key.to_owned(), offset);
        self.young.remove(&place);
        self.old.remove(&place);
    }
}

impl Bookmark {
    /// Creates the bookmark of a reader that has read `block` up to `position`.
    pub(crate) fn new(
        object: &ObjectRecord,
        block: &Block,
        position: u64,
        previous: Offset,
        fetch_bytes: u64,
    ) -> Self {
        let debt_bytes = (block.end - block.start + u64::from(object.index_bytes)) * WASTED_ONE_IN;
        Self {
            position,
            batch_bytes: None,
            is_between_blocks: position == block.end,
            previous,
            fetch_bytes,
            debt_bytes,
            credit_bytes: FIRST_CREDIT_BYTES,
        }
    }

    /// Returns what to download: whole batches if all have the size of the first, and the beginning of the one after them.
    pub(crate) fn positions(&self, file_size: u64) -> Range<u64> {
        let bytes = self.batch_bytes.map_or(0, |batch_bytes| {
            (self.fetch_bytes.min(batch_bytes + self.credit_bytes) / batch_bytes).max(1) * batch_bytes
        });
        self.position..file_size.min(self.position + bytes + BatchHeader::PEEK_LEN as u64)
    }

    /// Moves past an exact read, which has left the `rest` of its download unused.
    pub(crate) fn advance(&mut self, from: Offset, read_bytes: u64, rest: &[u8]) {
        self.previous = from;
        self.position += read_bytes;
        self.batch_bytes = BatchHeader::peek_size(rest).ok().map(|bytes| bytes as u64);
        self.debt_bytes = self.debt_bytes.saturating_sub(read_bytes);
        self.credit_bytes = (self.credit_bytes + read_bytes / WASTED_ONE_IN).saturating_sub(rest.len() as u64);
    }
}
