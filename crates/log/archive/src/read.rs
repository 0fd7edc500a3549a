//! Reads records from objects, by offset and by time. Every batch is checked before a reader gets it.

use std::ops::Range;
use std::sync::Arc;

use highwater_storage::history::{Block, BlockIndex};
use highwater_storage::segment::LogSlices;
use highwater_types::{Offset, TimestampMs};

use crate::cache::{ADVANCE_ONE_IN, Found, Need};
use crate::object::{checked_block, decode_index};
use crate::parts::{INDEX_OFFSETS, Span};
use crate::{Archive, ArchiveError, Download, FormatError, ObjectRecord};

/// A new reader gets no more at once, because it may ask for many partitions and read only a few.
const FIRST_PART_BYTES: u64 = 256 << 10;
/// Reading ahead takes about this many concurrent requests. Stores charge money or CPU time for each.
const PARTS_PER_WINDOW: u64 = 5;
/// Limits the work of one read if objects are small.
const OBJECTS_AHEAD_MAX: usize = 32;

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
    /// A `bytes_max` of 0 is for a caller that only wants to know what to wait for.
    pub fn try_read(self: &Arc<Self>, objects: &[ObjectRecord], from: Offset, bytes_max: usize) -> Read {
        if objects.is_empty() {
            return Read::Done(Ok(LogSlices::empty(from)));
        }
        self.read_part(objects, from, bytes_max).map_or_else(|unread| unread, |read| Read::Done(Ok(read)))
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
        self.loss_of(object).map_or(Ok(()), Err)
    }

    /// Returns the first record at or after `from` whose timestamp is at or after `time` (R9). Cancel-safe.
    pub async fn offset_for_time(
        &self,
        objects: &[ObjectRecord],
        time: TimestampMs,
        from: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, ArchiveError> {
        for object in objects {
            if object.max_timestamp() < time {
                continue;
            }
            let damaged = |reason| self.damaged(&object.key, reason);
            let index = self.download_index(object).await?;
            let blocks: Vec<_> =
                index.blocks_from(from).iter().filter(|block| block.max_timestamp >= time).collect();
            for block in blocks {
                let bytes = self.get(&object.key, Some(block.start..block.end)).await?;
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
        let bytes = self.get(&object.key, Some(index_range(object))).await?;
        decode_index(&object.file, &bytes).map_err(|reason| self.damaged(&object.key, reason))
    }

    fn read_part(
        self: &Arc<Self>,
        objects: &[ObjectRecord],
        from: Offset,
        bytes_max: usize,
    ) -> Result<LogSlices, Read> {
        let object = &objects[0];
        self.cache.finish(&object.key, from);
        let Some(part) = self.cache.find(&object.key, from)? else {
            if let Some(read) = self.read_exactly(objects, from, bytes_max)? {
                return Ok(read);
            }
            return Err(self.ask(object, from, bytes_max as u64)?.into());
        };
        let span = &part.span;
        let read = read_blocks(&part, from, bytes_max).map_err(|reason| self.damaged_part(span, reason))?;
        self.cache.hold(span);
        if bytes_max == 0 {
            return Ok(read);
        }
        // A fetch may put back a batch that exceeds its limit. Only the next read of the object shows that it did not.
        if read.bytes <= bytes_max || read.next_offset >= object.next_offset() {
            self.cache.finish(&object.key, read.next_offset);
        }
        self.leave_bookmark(object, &part, from, &read, bytes_max);
        let reached = position_of(span, read.next_offset);
        let recent_bytes = self.cache.paces.lock().count(objects, position_of(span, from)..reached);
        let window_bytes = self.cache.window_bytes(recent_bytes);
        // A smaller window would bring less in each round trip than the reader gets by asking.
        if window_bytes >= self.asked_bytes(bytes_max as u64, recent_bytes).min(object.file.size) {
            self.read_ahead(objects, read.next_offset, reached, window_bytes);
        }
        Ok(read)
    }

    /// Asks for the records of one read, or first for their index.
    fn ask(self: &Arc<Self>, object: &ObjectRecord, from: Offset, bytes_max: u64) -> Result<Download, Read> {
        let Some((index, need)) = self.index(object)? else {
            let span = index_span(object, FIRST_PART_BYTES.min(object.file.size));
            return Ok(self.cache.ask(self, span, Need::Now));
        };
        let position = index.blocks_from(from).first().map_or(0, |block| block.start);
        let recent_bytes = self.cache.paces.lock().reader_bytes(&object.key, position);
        let span = self
            .span(&object.key, &index, from, self.asked_bytes(bytes_max, recent_bytes))
            .ok_or_else(|| self.damaged(&object.key, FormatError::Part("index")))?;
        Ok(self.cache.ask(self, span, need))
    }

    /// Returns the size of a part that the next read takes whole, so that it needs no memory while the reader pauses.
    fn asked_bytes(&self, bytes_max: u64, recent_bytes: u64) -> u64 {
        let bytes = match bytes_max {
            0 => recent_bytes / ADVANCE_ONE_IN,
            _ => bytes_max.min(recent_bytes.max(FIRST_PART_BYTES)),
        };
        bytes.min(self.cache.asked_bytes_max())
    }

    /// Starts the parts that end within the window. It begins at `next`, which is at `position` of the first object.
    fn read_ahead(self: &Arc<Self>, objects: &[ObjectRecord], next: Offset, position: u64, window_bytes: u64) {
        let mut end = position + window_bytes;
        for object in objects.iter().take(OBJECTS_AHEAD_MAX) {
            self.read_ahead_in(object, next, end, window_bytes / PARTS_PER_WINDOW);
            let Some(rest) = end.checked_sub(index_range(object).end) else { return };
            end = rest;
        }
    }

    /// Starts the missing parts from `next` up to the position `end`. A failure is left for the reader to find.
    fn read_ahead_in(
        self: &Arc<Self>,
        object: &ObjectRecord,
        mut next: Offset,
        end: u64,
        part_bytes: u64,
    ) -> Option<()> {
        while next < object.next_offset() {
            let known = self.cache.span_after(&object.key, next).filter(|span| span.offsets.contains(&next));
            if let Some(span) = known {
                if span.positions.end >= end {
                    return None;
                }
                next = span.offsets.end;
                continue;
            }
            self.cache.start(self, &index_span(object, 0), Need::Soon)?;
            let (index, _) = self.index(object).ok()??;
            let span =
                self.span(&object.key, &index, next, part_bytes).filter(|span| span.positions.end <= end)?;
            self.cache.start(self, &span, Need::Soon)?;
            next = span.offsets.end;
        }
        Some(())
    }

    /// Chooses the block that has `from`, and further ones up to `bytes_max` or the next part in memory.
    fn span(&self, key: &str, index: &BlockIndex, from: Offset, bytes_max: u64) -> Option<Arc<Span>> {
        let all = index.blocks_from(Offset::ZERO);
        let rest = index.blocks_from(from);
        let first = all.iter().rev().nth(rest.len()).map_or(Offset::ZERO, |before| before.next);
        let start = rest.first()?.start;
        let known = self.cache.span_after(key, from).map_or(u64::MAX, |span| span.positions.start);
        let end = known.min(start.saturating_add(bytes_max));
        let blocks = rest[..rest.partition_point(|block| block.end <= end).max(1)].to_vec();
        let last = *blocks.last()?;
        Some(Arc::new(Span {
            key: key.into(),
            offsets: first..last.next,
            positions: start..last.end,
            blocks,
            reserved_bytes: 0,
        }))
    }

    /// Returns the index unless it has to be asked for, and the need with which to ask for records.
    fn index(&self, object: &ObjectRecord) -> Result<Option<(BlockIndex, Need)>, Read> {
        let Some(part) = self.cache.find(&object.key, INDEX_OFFSETS.start)? else { return Ok(None) };
        let index =
            decode_index(&object.file, &part.bytes).map_err(|reason| self.damaged_part(&part.span, reason))?;
        self.cache.use_index(&part.span);
        Ok(Some((index, if part.is_wanted { Need::Reserved } else { Need::Now })))
    }

    fn damaged_part(&self, span: &Span, reason: FormatError) -> ArchiveError {
        self.cache.distrust(span);
        self.damaged(&span.key, reason)
    }
}

/// Stops before a damaged block, unless it is the first.
fn read_blocks(part: &Found, from: Offset, bytes_max: usize) -> Result<LogSlices, FormatError> {
    let mut out = LogSlices::empty(from);
    for block in part.span.blocks.iter().filter(|block| block.next > from) {
        let bytes = match checked_block(&part.bytes, part.span.positions.start, block) {
            Err(_) if !out.is_empty() => break,
            checked => checked?,
        };
        if out.fill_from(&bytes, from, bytes_max)? {
            break;
        }
    }
    Ok(out)
}

/// Returns the start of the block that has `offset`, or the end of the span.
fn position_of(span: &Span, offset: Offset) -> u64 {
    span.blocks.iter().find(|block| block.next > offset).map_or(span.positions.end, |block| block.start)
}

fn index_range(object: &ObjectRecord) -> Range<u64> {
    object.file.size..object.file.size.saturating_add(object.index_bytes.into())
}

fn index_span(object: &ObjectRecord, reserved_bytes: u64) -> Arc<Span> {
    Arc::new(Span {
        key: object.key.as_str().into(),
        offsets: INDEX_OFFSETS,
        positions: index_range(object),
        blocks: Vec::new(),
        reserved_bytes,
    })
}
