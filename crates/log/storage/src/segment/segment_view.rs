//! A snapshot of one segment, which readers use without holding a lock.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_records::{Batch, StampedBatch};
use highwater_types::{Offset, RaftIndex, Term};

use super::batch_scanner::{BatchLocation, BatchScanner, ScannedBatch};
use super::byte_source::{FilePart, FileSource, MappedSource, SegmentSource, Wait};
use super::error::{Damage, SegmentError};
use super::extent::Extent;
use super::log_slices::LogSlices;
use super::run_table::Run;
use super::segment_file::{LOG, Segment};
use super::sparse_index::Seek;
use super::write_buffer::Buffered;
use crate::disk::{DiskFile, Mapping};

/// A worker itself reads only this far from the end of a segment, because it then has to compute the checksums. That
/// takes less than a millisecond. Consumers and followers that keep up stay within it.
const RECENT_BYTES_MAX: u64 = 2 << 20;
/// A read of this size is probably one of many in a row. Smaller ones are covered by the kernel's read-ahead.
const REPLAY_BYTES_MIN: u64 = 128 << 10;
/// On a slow disk, more would hold up other reads and the journal's syncs.
const READ_AHEAD_BYTES_MAX: u64 = 4 << 20;

/// A snapshot of one segment. It covers only written data, which never changes.
pub(crate) struct SegmentView {
    pub(crate) segment: Arc<Segment>,
    pub(crate) extent: Extent,
    pub(crate) runs: Vec<Run>,
    pub(crate) wait: Wait,
}

/// A scan of a view. It reads through the mapping or, if the segment is marked corrupt, with pread.
pub(crate) struct ViewScan {
    pub(crate) scanner: BatchScanner<SegmentSource>,
    /// `None` if the segment is marked corrupt, or if the scan begins in the write buffer.
    mapping: Option<Arc<dyn Mapping>>,
    buffered: Buffered,
}

impl ViewScan {
    /// Returns the bytes of a scanned batch, from the write buffer, as a slice of the mapping, or as a copy.
    fn slice(&mut self, batch: &ScannedBatch) -> Result<Bytes, SegmentError> {
        match (self.buffered.at(batch.at.position), &self.mapping) {
            (Some(buffered), _) => Ok(buffered.bytes.clone()),
            (None, Some(mapping)) => Ok(Arc::clone(mapping).slice(batch.at.position..batch.end())),
            (None, None) => self.scanner.copy(batch),
        }
    }

    /// Verifies the checksum of a scanned batch and returns the batch.
    pub(crate) fn checked_batch(&mut self, batch: &ScannedBatch) -> Result<Batch, SegmentError> {
        self.scanner.verify_checksum(batch)?;
        let bytes = self.slice(batch)?;
        Batch::parse(bytes).map_err(|error| self.scanner.damaged_at(batch.at.position, error.into()))
    }
}

impl SegmentView {
    /// Starts a scan at the location that the index has for `seek`. If the batch header at that location
    /// contradicts the index, rebuilds the index. Returns an error if the header itself turns out to be
    /// corrupt.
    pub(crate) fn scan_from(&self, seek: Seek) -> Result<ViewScan, SegmentError> {
        let buffered = self.segment.buffer().batches();
        if let Some(at) = buffered.floor(seek).filter(|at| at.position < self.extent.size) {
            return Ok(self.scan(FilePart::Unneeded, None, buffered, at));
        }
        if self.wait == Wait::Never {
            let would_block =
                || SegmentError::io("read", self.segment.path(LOG), io::ErrorKind::WouldBlock.into());
            return self.scan_in_memory(seek, buffered).ok_or_else(would_block);
        }
        let is_damaged = self.segment.damage().is_set();
        let at = match self.segment.floor(&self.extent, &self.runs, seek) {
            // The index cannot be rebuilt from corrupt batches, so the scan starts at the first batch.
            Err(_) if is_damaged => BatchLocation::start(self.extent.base),
            found => found?,
        };
        let mut scan = self.scan_at(at)?;
        if is_damaged && at.position > 0 && scan.scanner.peek().is_err() {
            return self.scan_at(BatchLocation::start(self.extent.base));
        }
        if is_damaged || at.position == 0 || (at.position < self.extent.size && scan.scanner.peek().is_ok()) {
            return Ok(scan);
        }
        self.segment.rebuild_index(&self.extent, &self.runs)?;
        let at = self.segment.floor(&self.extent, &self.runs, seek)?;
        self.scan_at(at)
    }

    fn scan_in_memory(&self, seek: Seek, buffered: Buffered) -> Option<ViewScan> {
        let (size, sealed) = (buffered.written_of(self.extent.size), self.extent.sealed);
        let is_recent = |at: &BatchLocation| at.position < size && size - at.position <= RECENT_BYTES_MAX;
        let at = self.segment.floor_in_memory(seek).filter(is_recent)?;
        let mapping = self.segment.mapping_if_open(size, sealed)?;
        if self.segment.damage().is_set() || !mapping.is_in_memory(at.position..size) {
            return None;
        }
        let file = FilePart::Mapped(MappedSource::new(Arc::clone(&mapping), size, Wait::Never));
        let mut scan = self.scan(file, Some(mapping), buffered, at);
        // The index may be wrong, and rebuilding it needs the disk.
        scan.scanner.peek().ok()?;
        Some(scan)
    }

    /// Reads whole batches, starting with the one that contains `from`, up to `below`. The first batch is
    /// always included, regardless of its size. Verifies their checksums. If the segment is marked corrupt,
    /// the result ends before the corruption.
    pub(crate) fn read(
        &self,
        from: Offset,
        below: Offset,
        bytes_max: usize,
    ) -> Result<LogSlices, SegmentError> {
        let mut scan = self.scan_from(Seek::Offset(from))?;
        if scan.mapping.is_none() {
            return read_checked(&mut scan, from, below, bytes_max);
        }
        let mut out = LogSlices::empty(from);
        let (mut start, mut end) = (0, 0);
        while let Some(batch) = scan.scanner.peek()? {
            let (header, size) = (&batch.header, batch.header.size_in_bytes);
            if header.next_offset() <= from {
                scan.scanner.next()?;
                continue;
            }
            let fits = out.batches == 0 || out.bytes + size <= bytes_max;
            if header.next_offset() > below || !fits {
                break;
            }
            scan.scanner.next()?;
            scan.scanner.verify_checksum(&batch)?;
            match scan.buffered.at(batch.at.position) {
                Some(buffered) => out.slices.push(buffered.bytes.clone()),
                None if out.is_empty() => (start, end) = (batch.at.position, batch.end()),
                None => end = batch.end(),
            }
            out.count(header);
        }
        if let Some(mapping) = scan.mapping.filter(|_| start < end) {
            self.read_ahead(&*mapping, start..end, scan.buffered.written_of(self.extent.size));
            out.slices.insert(0, mapping.slice(start..end));
        }
        Ok(out)
    }

    /// Lets the disk read the next two ranges of this size while the client handles `read`. The kernel's own window is
    /// usually smaller than one fetch.
    fn read_ahead(&self, mapping: &dyn Mapping, read: Range<u64>, file_bytes: u64) {
        let bytes = read.end - read.start;
        let next = read.end..file_bytes.min(read.end + READ_AHEAD_BYTES_MAX.min(2 * bytes));
        if bytes >= REPLAY_BYTES_MIN
            && !next.is_empty()
            && !mapping.is_in_memory(next.end - 1..next.end)
            && let Some(file) = self.segment.file_if_open()
        {
            file.read_ahead(next);
        }
    }

    /// Calls `take` with each batch, starting with batch number `ordinal`, until `take` returns `false`.
    /// Verifies checksums.
    pub(crate) fn batches_from(
        &self,
        ordinal: u32,
        mut take: impl FnMut(u32, StampedBatch) -> bool,
    ) -> Result<(), SegmentError> {
        let mut scan = self.scan_from(Seek::Ordinal(ordinal))?;
        while let Some(batch) = scan.scanner.next()? {
            if batch.at.ordinal < ordinal {
                continue;
            }
            let stamped = StampedBatch::from_batch(scan.checked_batch(&batch)?);
            if !take(batch.at.ordinal, stamped) {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns the Raft index and term of the batch with this number in the segment, counted from 0.
    pub(crate) fn entry_at(&self, ordinal: u32) -> Option<(RaftIndex, Term)> {
        let after = self.runs.partition_point(|run| run.ordinal <= ordinal);
        let run = self.runs[..after].last().filter(|run| ordinal - run.ordinal < run.batches)?;
        Some((RaftIndex(run.first_index.0 + u64::from(ordinal - run.ordinal)), run.term))
    }

    /// Creates a scan of the segment's batches in `file`, starting at `at`. The scan reads with pread.
    pub(crate) fn scan_file(&self, file: Arc<dyn DiskFile>, at: BatchLocation) -> BatchScanner<FileSource> {
        let Extent { size, next, .. } = self.extent;
        let source = FileSource::new(file, size);
        BatchScanner::new(source, self.segment.log_path(), size, Some(next), self.runs.clone(), at)
    }

    /// Creates an error that reports corruption at this position in the log file.
    pub(crate) fn damaged_at(&self, position: u64, damage: Damage) -> SegmentError {
        SegmentError::Corrupt {
            file: self.segment.path(LOG),
            position: highwater_types::FilePosition(position),
            damage,
        }
    }

    fn scan_at(&self, at: BatchLocation) -> Result<ViewScan, SegmentError> {
        let buffered = self.segment.buffer().batches();
        let size = buffered.written_of(self.extent.size);
        let (file, mapping) = if self.segment.damage().is_set() {
            (FilePart::Read(FileSource::new(self.segment.file()?, size)), None)
        } else {
            let mapping = self.segment.mapping(size, self.extent.sealed)?;
            (FilePart::Mapped(MappedSource::new(Arc::clone(&mapping), size, Wait::ForDisk)), Some(mapping))
        };
        Ok(self.scan(file, mapping, buffered, at))
    }

    fn scan(
        &self,
        file: FilePart,
        mapping: Option<Arc<dyn Mapping>>,
        buffered: Buffered,
        at: BatchLocation,
    ) -> ViewScan {
        let (Extent { size, next, .. }, source) =
            (self.extent, SegmentSource { file, buffered: buffered.clone() });
        let scanner =
            BatchScanner::new(source, self.segment.log_path(), size, Some(next), self.runs.clone(), at);
        ViewScan { scanner, mapping, buffered }
    }
}

/// Like [`SegmentView::read`], for a scan without a mapping.
fn read_checked(
    scan: &mut ViewScan,
    from: Offset,
    below: Offset,
    bytes_max: usize,
) -> Result<LogSlices, SegmentError> {
    let mut out = LogSlices::empty(from);
    loop {
        let next = scan.scanner.peek();
        let batch = match next {
            Ok(Some(batch)) => batch,
            Ok(None) => return Ok(out),
            Err(_) if !out.is_empty() => return Ok(out),
            Err(error) => return Err(error),
        };
        let (header, size) = (&batch.header, batch.header.size_in_bytes);
        let is_before = header.next_offset() <= from;
        if !is_before && (header.next_offset() > below || (!out.is_empty() && out.bytes + size > bytes_max)) {
            return Ok(out);
        }
        scan.scanner.next()?;
        if is_before {
            continue;
        }
        match scan.scanner.verify_checksum(&batch).and_then(|()| scan.slice(&batch)) {
            Ok(bytes) => {
                out.count(header);
                out.slices.push(bytes);
            }
            Err(_) if !out.is_empty() => return Ok(out),
            Err(error) => return Err(error),
        }
    }
}
