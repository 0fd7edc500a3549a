//! Lets scans access a segment's data, through either a memory mapping or pread.
//!
//! Normal reads use the mapping, which avoids copying. Recovery, index rebuilds and verification use pread,
//! which reports a bad sector as an error instead of a signal.
//!
//! Both access the file through one window at a time, so memory use does not grow with the segment.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::write_buffer::Buffered;
use crate::disk::{DiskFile, Mapping};

/// Size of the read window, in bytes. The window grows if a request is larger.
const WINDOW_BYTES: usize = 128 << 10;
/// The window for a single batch. With the default interval of the index, it reaches the batch's header.
const SMALL_WINDOW_BYTES: usize = 5 << 10;

/// Random access to the first `size` bytes of a segment's file.
pub(crate) trait ByteSource {
    /// Returns `length` bytes starting at position `at`. They must all be within the first `size` bytes.
    fn bytes(&mut self, at: u64, length: usize) -> io::Result<&[u8]>;
}

/// Whether a read may wait for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The read fails unless all that it needs is in memory. For async workers.
    Never,
    ForDisk,
}

/// Reads through a mapping.
pub(crate) struct MappedSource {
    mapping: Arc<dyn Mapping>,
    size: u64,
    wait: Wait,
    window: Bytes,
    window_at: u64,
}

impl MappedSource {
    /// Creates a source for the first `size` bytes of a mapping. With [`Wait::Never`], the caller has checked that the
    /// bytes are in memory.
    pub(crate) fn new(mapping: Arc<dyn Mapping>, size: u64, wait: Wait) -> Self {
        assert!(size <= mapping.len(), "a mapping of {} bytes does not cover {size}", mapping.len());
        Self { mapping, size, wait, window: Bytes::new(), window_at: 0 }
    }
}

impl ByteSource for MappedSource {
    fn bytes(&mut self, at: u64, length: usize) -> io::Result<&[u8]> {
        if !covers(self.window_at, self.window.len(), at, length) {
            let end = window_end(at, length, WINDOW_BYTES, self.size)?;
            if self.wait == Wait::ForDisk {
                // A bad sector is then an error. Touching its page would raise SIGBUS (R7).
                self.mapping.populate(at..end)?;
            }
            self.window = Arc::clone(&self.mapping).slice(at..end);
            self.window_at = at;
        }
        Ok(within(&self.window, self.window_at, at, length))
    }
}

/// Reads from a file with pread.
pub(crate) struct FileSource {
    file: Arc<dyn DiskFile>,
    size: u64,
    wait: Wait,
    window: Vec<u8>,
    window_at: u64,
}

impl FileSource {
    /// Creates a source for the first `size` bytes of a file.
    pub(crate) fn new(file: Arc<dyn DiskFile>, size: u64) -> Self {
        Self { file, size, wait: Wait::ForDisk, window: Vec::new(), window_at: 0 }
    }

    /// Creates a source that fails instead of waiting for the disk.
    pub(crate) fn of_page_cache(file: Arc<dyn DiskFile>, size: u64) -> Self {
        Self { wait: Wait::Never, ..Self::new(file, size) }
    }

    fn fill(&mut self, at: u64, bytes: usize) -> io::Result<()> {
        self.window.clear();
        self.window.resize(bytes, 0);
        self.window_at = at;
        let read = match self.wait {
            Wait::ForDisk => self.file.read_exact_at(&mut self.window, at),
            Wait::Never if self.file.try_read_exact_at(&mut self.window, at) => Ok(()),
            Wait::Never => Err(io::ErrorKind::WouldBlock.into()),
        };
        if read.is_err() {
            self.window.clear();
        }
        read
    }
}

impl ByteSource for FileSource {
    fn bytes(&mut self, at: u64, length: usize) -> io::Result<&[u8]> {
        if !covers(self.window_at, self.window.len(), at, length) {
            let window_bytes = if self.wait == Wait::Never { SMALL_WINDOW_BYTES } else { WINDOW_BYTES };
            let end = window_end(at, length, window_bytes, self.size)?;
            // This conversion cannot fail: `end - at` is at most the window size or `length`, whichever is
            // larger, and callers limit `length`.
            let bytes = usize::try_from(end - at).map_err(|_| io::ErrorKind::InvalidInput)?;
            // A bad sector makes the whole window unreadable, even if it comes after the requested bytes. Retry
            // with only these bytes.
            if self.fill(at, bytes).is_err() {
                self.fill(at, length)?;
            }
        }
        Ok(within(&self.window, self.window_at, at, length))
    }
}

/// Reads a segment from its file, and from its write buffer.
pub(crate) struct SegmentSource {
    pub(super) file: FilePart,
    pub(super) buffered: Buffered,
}

/// How a [`SegmentSource`] reads the file.
pub(super) enum FilePart {
    /// The scan begins in the buffer.
    Unneeded,
    /// For a segment without known corruption.
    Mapped(MappedSource),
    /// For a segment marked corrupt.
    Read(FileSource),
}

impl ByteSource for SegmentSource {
    fn bytes(&mut self, at: u64, length: usize) -> io::Result<&[u8]> {
        let missing = || io::ErrorKind::UnexpectedEof.into();
        match (self.buffered.at(at), &mut self.file) {
            (Some(batch), _) if covers(batch.at.position, batch.bytes.len(), at, length) => {
                Ok(within(&batch.bytes, batch.at.position, at, length))
            }
            (Some(_), _) | (None, FilePart::Unneeded) => Err(missing()),
            (None, FilePart::Mapped(source)) => source.bytes(at, length),
            (None, FilePart::Read(source)) => source.bytes(at, length),
        }
    }
}

fn covers(window_at: u64, window: usize, at: u64, length: usize) -> bool {
    window_at <= at && at + length as u64 <= window_at + window as u64
}

fn window_end(at: u64, length: usize, window_bytes: usize, size: u64) -> io::Result<u64> {
    let needed = at.saturating_add(length as u64);
    if needed > size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(needed.max(size.min(at.saturating_add(window_bytes as u64))))
}

fn within(window: &[u8], window_at: u64, at: u64, length: usize) -> &[u8] {
    // The cast is lossless: the caller has checked that the window covers the range.
    let from = (at - window_at) as usize;
    &window[from..from + length]
}
