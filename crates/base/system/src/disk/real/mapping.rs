//! Read-only file mappings, and slices that keep them alive.
//!
//! Slices are sound only if users of the disk uphold these invariants:
//! - A slice covers only data that was written before the slice was created and is never written again.
//!   Segments guarantee this, because they are append-only and contain only committed batches.
//! - A mapped file is never truncated below the end of a slice.
//!
//! Accessing a page that the device cannot read raises SIGBUS (see [`sigbus`]).
#![expect(unsafe_code, reason = "slices and `mincore` need the address of a mapping")]

use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use memmap2::{MmapOptions, MmapRaw};

use super::Root;
use super::mapped_files::MappedRange;
use super::writeback::OpenFile;
use crate::disk::blocking::assert_may_block;
use crate::disk::{Mapping, sigbus};
use crate::os;

/// Number of pages about which the kernel is asked at a time.
const PAGES_AT_ONCE: usize = 512;

/// A mapping of a prefix of a file.
///
/// Fields are dropped in the order of their declaration, which matters here: the range must be removed from both
/// tables of mapped ranges before it is unmapped, because its addresses may then be reused.
#[derive(Debug)]
pub(super) struct RealMapping {
    _registration: sigbus::Registration,
    _range: MappedRange,
    memory: MmapRaw,
    length: usize,
    _root: Arc<Root>,
}

impl RealMapping {
    /// Maps the first `length` bytes of an open file. `length` may exceed the file's size.
    pub(super) fn new(open: &Arc<OpenFile>, length: u64, path: &Path, root: &Arc<Root>) -> io::Result<Self> {
        let length = usize::try_from(length).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        let memory = MmapOptions::new().len(length).map_raw_read_only(&open.file)?;
        let quarantine = root.quarantine.get().map(AsRawFd::as_raw_fd);
        let start = memory.as_ptr() as usize;
        let registration = sigbus::register(start, length, path, quarantine);
        let range = MappedRange::register(start, length, open);
        Ok(Self { _registration: registration, _range: range, memory, length, _root: Arc::clone(root) })
    }

    /// Converts `range` to indexes into the mapped memory and checks its bounds.
    fn indexes(&self, range: &Range<u64>) -> Range<usize> {
        assert!(
            range.start <= range.end && range.end <= self.length as u64,
            "range {range:?} lies outside a mapping of {} bytes",
            self.length
        );
        // The casts are lossless: both values are at most `self.length`, which is a `usize`.
        range.start as usize..range.end as usize
    }
}

impl Mapping for RealMapping {
    fn len(&self) -> u64 {
        self.length as u64
    }

    fn slice(self: Arc<Self>, range: Range<u64>) -> Bytes {
        let range = self.indexes(&range);
        if range.is_empty() {
            return Bytes::new();
        }
        Bytes::from_owner(Slice { mapping: self, range })
    }

    fn is_in_memory(&self, range: Range<u64>) -> bool {
        let range = self.indexes(&range);
        let page_bytes = rustix::param::page_size();
        let mut at = range.start - range.start % page_bytes;
        let mut pages = [0_u8; PAGES_AT_ONCE];
        while at < range.end {
            let bytes = (range.end - at).min(PAGES_AT_ONCE * page_bytes);
            // SAFETY: `indexes` checked that the mapped memory contains these bytes, and `pages` has room for one result
            // for each page. The call does not access the memory itself.
            let asked = unsafe {
                libc::mincore(self.memory.as_mut_ptr().add(at).cast(), bytes, pages.as_mut_ptr().cast())
            };
            if asked != 0 || pages[..bytes.div_ceil(page_bytes)].iter().any(|page| page & 1 == 0) {
                return false;
            }
            at += bytes;
        }
        true
    }

    fn populate(&self, range: Range<u64>) -> io::Result<()> {
        assert_may_block("load");
        let range = self.indexes(&range);
        if range.is_empty() {
            return Ok(());
        }
        os::populate(&self.memory, range)
    }
}

/// Part of a mapping, owned by the `Bytes` returned to a reader.
struct Slice {
    mapping: Arc<RealMapping>,
    range: Range<usize>,
}

impl AsRef<[u8]> for Slice {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: `indexes` checked that the range is within the mapping, and `self.mapping` keeps the memory
        // mapped while this slice exists. The bytes come from a file, so they are initialized. They never
        // change: the mapping is read-only, and the invariants of this module rule out writes to the range
        // and truncation of the file.
        unsafe {
            std::slice::from_raw_parts(self.mapping.memory.as_ptr().add(self.range.start), self.range.len())
        }
    }
}
