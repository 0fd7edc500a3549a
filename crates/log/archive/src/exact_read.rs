//! Serves a reader with small fetches whose block or index has left the memory. An exact read downloads only the batches of
//! one fetch, so it needs no index, and no memory while the reader pauses.
//!
//! A part of a block has no checksum. So each batch has to match its own, the manifest's epoch, and the offsets of both its
//! neighbours. Anything else, such as damage or a gap that compaction has left, is for a read of the whole block to judge.

use std::sync::Arc;

use highwater_records::{Batch, BatchHeader, split_compacted_batches};
use highwater_storage::segment::LogSlices;
use highwater_types::{Offset, Term};

use crate::bookmarks::Bookmark;
use crate::cache::{Found, Need};
use crate::parts::{INDEX_OFFSETS, Span, exact_offsets};
use crate::{Archive, ObjectRecord, Read};

/// A larger fetch takes whole blocks, and so many that a lost index matters little.
const SMALL_FETCH_BYTES: usize = 256 << 10;

impl Archive {
    /// Notes where the reader goes on after a read of blocks.
    pub(crate) fn leave_bookmark(
        &self,
        object: &ObjectRecord,
        part: &Found,
        from: Offset,
        read: &LogSlices,
        bytes_max: usize,
    ) {
        self.forget_previous_read(&object.key, from);
        if bytes_max >= SMALL_FETCH_BYTES || read.next_offset >= object.next_offset() {
            return;
        }
        let block = part.span.blocks.iter().find(|block| block.next >= read.next_offset);
        let Some((block, last)) = block.zip(read.slices.last()) else { return };
        // The slices of a read point into its part.
        let passed_bytes = last.as_ptr_range().end.addr() - part.bytes.as_ptr().addr();
        let position = part.span.positions.start + passed_bytes as u64;
        let bookmark = Bookmark::new(object, block, position, from, bytes_max as u64);
        self.cache.bookmarks.lock().insert(&object.key, read.next_offset, bookmark);
    }

    /// Reads at an offset whose block is not in memory. Returns `None` if the reader should ask for blocks.
    pub(crate) fn read_exactly(
        self: &Arc<Self>,
        objects: &[ObjectRecord],
        from: Offset,
        bytes_max: usize,
    ) -> Result<Option<LogSlices>, Read> {
        let object = &objects[0];
        let key = object.key.as_str();
        let Some(mut bookmark) = self.bookmark(key, from, bytes_max) else { return Ok(None) };
        let offsets = exact_offsets(from);
        if let Some(part) = self.cache.find(key, offsets.start)? {
            if let Some(read) = checked_batches(&part, object, from, bytes_max) {
                self.cache.hold(&part.span);
                if bytes_max > 0 {
                    self.pass(objects, &part, &read, bookmark);
                }
                return Ok(Some(read));
            }
            self.cache.discard(&part.span);
            // The first download only tells the size of the batch.
            let is_first = part.span.bytes() == BatchHeader::PEEK_LEN as u64;
            match BatchHeader::peek_size(&part.bytes) {
                Ok(bytes) if is_first && begins_at(&part.bytes, from) => {
                    bookmark.batch_bytes = Some(bytes as u64)
                }
                _ => {
                    self.cache.bookmarks.lock().remove(key, from);
                    return Ok(None);
                }
            }
        }
        self.cache.bookmarks.lock().insert(key, from, bookmark);
        let positions = bookmark.positions(object.file.size);
        let span = Span { key: key.into(), offsets, positions, blocks: Vec::new(), reserved_bytes: 0 };
        Err(self.cache.ask(self, Arc::new(span), Need::Now).into())
    }

    /// Returns the reader's bookmark if it should read exactly.
    fn bookmark(&self, key: &str, from: Offset, bytes_max: usize) -> Option<Bookmark> {
        let mut bookmark = self.cache.bookmarks.lock().get(key, from)?;
        self.forget_previous_read(key, from);
        let has_index =
            self.cache.span_after(key, INDEX_OFFSETS.start).is_some_and(|span| span.offsets == INDEX_OFFSETS);
        let has_lost_nothing = bookmark.is_between_blocks && has_index;
        if has_lost_nothing || bookmark.debt_bytes == 0 || bytes_max >= SMALL_FETCH_BYTES {
            self.cache.bookmarks.lock().remove(key, from);
            return None;
        }
        if bytes_max > 0 {
            bookmark.fetch_bytes = bytes_max as u64;
        }
        bookmark.is_between_blocks = false;
        Some(bookmark)
    }

    /// Moves the reader past an exact read, possibly into the next object.
    fn pass(&self, objects: &[ObjectRecord], part: &Found, read: &LogSlices, mut bookmark: Bookmark) {
        let object = &objects[0];
        let start = bookmark.position;
        let read_bytes = read.bytes as u64;
        bookmark.advance(read.base_offset, read_bytes, &part.bytes[read.bytes..]);
        self.cache.paces.lock().count(objects, start..bookmark.position);
        let is_at_end = bookmark.position >= object.file.size;
        // A fetch may put back a batch that exceeds its limit.
        if read_bytes <= bookmark.fetch_bytes || is_at_end {
            self.cache.finish(&object.key, part.span.offsets.end);
        }
        let mut next_object = Some(object);
        if is_at_end {
            bookmark.position = 0;
            next_object = objects.get(1);
        }
        if let Some(next_object) = next_object {
            self.cache.bookmarks.lock().insert(&next_object.key, read.next_offset, bookmark);
        }
    }

    /// A read at `from` shows that the reader will not repeat the one before.
    fn forget_previous_read(&self, key: &str, from: Offset) {
        let Some(bookmark) = self.cache.bookmarks.lock().get(key, from) else { return };
        self.cache.bookmarks.lock().remove(key, bookmark.previous);
        self.cache.finish(key, exact_offsets(bookmark.previous).end);
    }
}

/// Reads up to the first batch that is cut off or doubtful. Returns `None` if that leaves nothing.
fn checked_batches(part: &Found, object: &ObjectRecord, from: Offset, bytes_max: usize) -> Option<LogSlices> {
    let mut next = from;
    let mut checked_bytes = 0;
    for batch in split_compacted_batches(part.bytes.clone()).map_while(Result::ok) {
        if batch.base_offset() != next || !is_intact(&batch, object) {
            break;
        }
        next = batch.next_offset();
        let end = checked_bytes + batch.size_in_bytes();
        if next != object.next_offset() && !begins_at(&part.bytes[end..], next) {
            break;
        }
        checked_bytes = end;
    }
    let mut read = LogSlices::empty(from);
    read.fill_from(&part.bytes.slice(..checked_bytes), from, bytes_max).ok()?;
    (!read.is_empty()).then_some(read)
}

fn is_intact(batch: &Batch, object: &ObjectRecord) -> bool {
    // The checksum of a batch does not cover its epoch.
    let Ok(term) = u64::try_from(batch.partition_leader_epoch().0).map(Term) else { return false };
    object.term_at(batch.base_offset()) == Some(term) && batch.verify().is_ok()
}

/// A batch begins with its base offset.
fn begins_at(bytes: &[u8], offset: Offset) -> bool {
    bytes.starts_with(&offset.0.to_be_bytes())
}
