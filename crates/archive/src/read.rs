//! Reads records from objects, by offset and by time. Every block is checked before a reader gets it.

use std::ops::Range;
use std::sync::Arc;

use highwater_storage::history::{Block, BlockIndex};
use highwater_storage::segment::LogSlices;
use highwater_types::{Offset, TimestampMs};

use crate::cache::Need;
use crate::object::{checked_block, decode_index};
use crate::{Archive, ArchiveError, Download, FormatError, ObjectRecord};

/// One request gets the blocks that begin within this many bytes. S3 then spends about as long sending as seeking.
const PART_BYTES: u64 = 4 << 20;
/// Nobody waits for a part that is read ahead, so it can be larger. Stores charge money or CPU time for each request.
const LARGE_PART_BYTES: u64 = 4 * PART_BYTES;
/// A smaller read is a lookup, after which the reader will probably not go on.
const READ_AHEAD_BYTES_MIN: usize = 16 << 10;

/// The outcome of a read that does not wait for the bucket.
#[derive(Debug)]
pub enum Read {
    /// At least one batch, unless no object ends after the offset.
    Done(Result<LogSlices, ArchiveError>),
    /// Read again afterwards.
    Waiting(Download),
}

impl From<Download> for Read {
    fn from(download: Download) -> Self {
        Self::Waiting(download)
    }
}

impl From<ArchiveError> for Read {
    fn from(error: ArchiveError) -> Self {
        Self::Done(Err(error))
    }
}

impl Archive {
    /// Reads the batches that end after `from`, up to `bytes_max` but at least one. `objects` are those that end after `from`.
    pub fn try_read(self: &Arc<Self>, objects: &[ObjectRecord], from: Offset, bytes_max: usize) -> Read {
        let Some(first) = objects.first() else { return Read::Done(Ok(LogSlices::empty(from))) };
        let read =
            self.read_part(first, from, bytes_max).map_or_else(|unread| unread, |read| Read::Done(Ok(read)));
        if bytes_max >= READ_AHEAD_BYTES_MIN && !matches!(read, Read::Done(Err(_))) {
            self.read_ahead(objects, from);
        }
        read
    }

    /// Like [`Archive::try_read`], but waits. Cancel-safe.
    pub async fn read(
        self: &Arc<Self>,
        objects: &[ObjectRecord],
        from: Offset,
        bytes_max: usize,
    ) -> Result<LogSlices, ArchiveError> {
        loop {
            match self.try_read(objects, from, bytes_max) {
                Read::Done(read) => return read,
                Read::Waiting(download) => download.wait().await,
            }
        }
    }

    /// Checks that an object is still there, and that nobody has found it damaged. Downloads only its index.
    pub async fn check(&self, object: &ObjectRecord) -> Result<(), ArchiveError> {
        self.download_index(object).await?;
        self.losses().into_iter().find(|loss| loss.lost_object() == Some(&object.key)).map_or(Ok(()), Err)
    }

    /// Returns the first record at or after `from` whose timestamp is at or after `time` (R9). Cancel-safe.
    pub async fn offset_for_time(
        &self,
        objects: &[ObjectRecord],
        time: TimestampMs,
        from: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ArchiveError> {
        for object in objects {
            if object.file.max_timestamp < time.0 {
                continue;
            }
            let damaged = |reason| self.damaged(&object.key, reason);
            let index = self.download_index(object).await?;
            let blocks: Vec<_> =
                index.blocks_from(from).iter().filter(|block| block.max_timestamp >= time).collect();
            for block in blocks {
                let bytes =
                    self.get(&object.key, Some(block.start..block.end), block.end - block.start).await?;
                let found = checked_block(&bytes, block.start, block)
                    .and_then(|bytes| Ok(Block::find_time(bytes, time, from)?));
                if let Some(found) = found.map_err(damaged)? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    async fn download_index(&self, object: &ObjectRecord) -> Result<BlockIndex, ArchiveError> {
        let bytes = self.get(&object.key, Some(index_range(object)), 0).await?;
        decode_index(&object.file, &bytes).map_err(|reason| self.damaged(&object.key, reason))
    }

    fn read_part(
        self: &Arc<Self>,
        object: &ObjectRecord,
        from: Offset,
        bytes_max: usize,
    ) -> Result<LogSlices, Read> {
        let (index, key) = (self.index(object)?, &object.key);
        let (range, blocks) = parts_from(&index, from, self.part_bytes(key, &index, from))
            .next()
            .ok_or_else(|| self.damaged(key, FormatError::Part("index")))?;
        let bytes = self.cache.get(self, key, range.clone(), Need::Now)??;
        let mut out = LogSlices::empty(from);
        for block in blocks.iter().filter(|block| block.next > from) {
            let is_full = match checked_block(&bytes, range.start, block) {
                Err(_) if !out.is_empty() => break,
                checked => checked.and_then(|block| Ok(out.fill_from(&block, from, bytes_max)?)),
            };
            if is_full.map_err(|reason| self.damaged_part(key, &range, reason))? {
                break;
            }
        }
        if blocks.last().is_some_and(|last| last.next == out.next_offset) {
            self.cache.finish(key, &range);
        }
        Ok(out)
    }

    /// Returns the size of the part from which a reader gets the record at `from`.
    fn part_bytes(&self, key: &str, index: &BlockIndex, from: Offset) -> u64 {
        let is_read_ahead = parts_from(index, from, LARGE_PART_BYTES)
            .next()
            .is_some_and(|(range, _)| self.cache.has(key, &range));
        if is_read_ahead { LARGE_PART_BYTES } else { PART_BYTES }
    }

    /// Downloads the two parts after the reader's. They are small until the next large one begins.
    fn read_ahead(self: &Arc<Self>, objects: &[ObjectRecord], mut next: Offset) -> Option<()> {
        for is_ahead in [false, true, true] {
            let object = objects.iter().find(|object| object.file.next > next.0)?;
            let index = self.index(object).ok()?;
            let (large, _) = parts_from(&index, next, LARGE_PART_BYTES).next()?;
            let begins_large = is_ahead && index.blocks_from(next).first()?.start == large.start;
            let bytes =
                if begins_large { LARGE_PART_BYTES } else { self.part_bytes(&object.key, &index, next) };
            let (range, blocks) = parts_from(&index, next, bytes).next()?;
            drop(self.cache.get(self, &object.key, range, Need::Soon));
            next = blocks.last()?.next;
        }
        Some(())
    }

    fn index(self: &Arc<Self>, object: &ObjectRecord) -> Result<BlockIndex, Read> {
        let bytes = self.cache.get(self, &object.key, index_range(object), Need::Index)??;
        Ok(decode_index(&object.file, &bytes)
            .map_err(|reason| self.damaged_part(&object.key, &index_range(object), reason))?)
    }

    fn damaged_part(&self, key: &str, range: &Range<u64>, reason: FormatError) -> ArchiveError {
        self.cache.distrust(key, range);
        self.damaged(key, reason)
    }
}

fn index_range(object: &ObjectRecord) -> Range<u64> {
    object.file.size..object.file.size.saturating_add(object.index_bytes.into())
}

/// Returns the parts that end after `from`. All readers cut an object at the same places.
fn parts_from(
    index: &BlockIndex,
    from: Offset,
    part_bytes: u64,
) -> impl Iterator<Item = (Range<u64>, &[Block])> {
    let parts = index
        .blocks_from(Offset::ZERO)
        .chunk_by(move |one, next| one.start / part_bytes == next.start / part_bytes);
    parts.filter_map(move |blocks| {
        Some((blocks.first()?.start..blocks.last().filter(|last| last.next > from)?.end, blocks))
    })
}
