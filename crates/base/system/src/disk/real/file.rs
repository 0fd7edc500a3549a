//! An open file on the machine's disk.

use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use super::Root;
use super::mapping::RealMapping;
use super::writeback::{CacheJob, OpenFile};
use crate::disk::blocking::assert_may_block;
use crate::disk::error::failed;
use crate::disk::{DiskFile, Mapping};
use crate::os;

/// Maximum number of buffers in a vectored write (the kernel's `UIO_MAXIOV`).
const VECTOR_PARTS_MAX: usize = 1024;

/// An open file, with its path for error messages.
#[derive(Debug)]
pub(super) struct RealFile {
    open: Arc<OpenFile>,
    path: PathBuf,
    root: Arc<Root>,
}

impl RealFile {
    pub(super) fn new(file: File, path: PathBuf, root: Arc<Root>) -> Self {
        Self { open: Arc::new(OpenFile::new(file)), path, root }
    }

    /// Adds the operation and the file's path to an error.
    fn failed(&self, operation: &'static str, error: impl Into<io::Error>) -> io::Error {
        failed(operation, &self.path, error)
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        let metadata = self.open.file.metadata().map_err(|error| self.failed("measure", error))?;
        Ok(metadata.len())
    }

    fn read_exact_at(&self, out: &mut [u8], position: u64) -> io::Result<()> {
        assert_may_block("read");
        self.open.file.read_exact_at(out, position).map_err(|error| self.failed("read", error))
    }

    fn try_read_exact_at(&self, out: &mut [u8], position: u64) -> bool {
        os::read_page_cache(&self.open.file, out, position)
    }

    fn write_all_at(&self, mut parts: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
        assert_may_block("write");
        // Skip leading empty parts. A write of only empty parts returns 0, which would look like a failed
        // write.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let batch = &parts[..parts.len().min(VECTOR_PARTS_MAX)];
            let batch_is_empty = batch.iter().all(|part| part.is_empty());
            let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(&self.open.file, batch, position))
                .map_err(|error| self.failed("write", error))?;
            if written == 0 && !batch_is_empty {
                return Err(self.failed("write", io::ErrorKind::WriteZero));
            }
            if batch_is_empty {
                let count = batch.len();
                parts = &mut parts[count..];
            }
            IoSlice::advance_slices(&mut parts, written);
            position += written as u64;
        }
        Ok(())
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        assert_may_block("allocate");
        if range.is_empty() {
            return Ok(());
        }
        os::allocate(&self.open.file, &range).map_err(|error| self.failed("allocate space for", error))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        assert_may_block("set the length");
        self.open.file.set_len(length).map_err(|error| self.failed("set the length of", error))
    }

    fn sync_data(&self) -> io::Result<()> {
        assert_may_block("sync");
        self.open.sync_data().map_err(|error| self.failed("sync", error))
    }

    fn start_writeback(&self, range: Range<u64>) {
        self.root.in_background(&self.open, &range, CacheJob::Write);
    }

    fn drop_from_cache(&self, range: Range<u64>) {
        self.root.in_background(&self.open, &range, CacheJob::WriteAndFree);
    }

    fn read_ahead(&self, range: Range<u64>) {
        self.root.in_background(&self.open, &range, CacheJob::Read);
    }

    fn map(&self, length: u64) -> io::Result<Arc<dyn Mapping>> {
        let mapping = RealMapping::new(&self.open, length, &self.path, &self.root)
            .map_err(|error| self.failed("map", error))?;
        Ok(Arc::new(mapping))
    }
}
