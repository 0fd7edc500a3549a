//! Early writeback: starts writing a file's dirty pages to the device before the next sync, so that the sync
//! is faster.
//!
//! The system call (`sync_file_range`) blocks while the device queue is full. Each disk therefore makes these
//! calls on a separate thread, and callers never block. That thread also frees pages and reads ahead.
//!
//! Errors from this system call must not be lost. If ext4 cannot allocate a block for a page, it drops the
//! page and reports the error only to the caller that started the write. A later `fdatasync` might succeed
//! even though the page is missing. This module therefore remembers the error and returns it from all later
//! syncs of the file.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use parking_lot::Mutex;
use rustix::io::Errno;

use crate::os;

/// Maximum number of queued ranges. Ranges that do not fit into the queue are written by the next sync.
const WAITING_MAX: usize = 256;
/// Page size. Only whole pages are written early, because writing to a page during its writeback can block.
const PAGE_BYTES: u64 = 4096;

/// An open file whose dirty pages can be written back early.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) file: File,
    /// Error from a failed writeback, if any. The lock is held during writebacks and syncs.
    failed: Mutex<Option<Errno>>,
}

impl OpenFile {
    pub(super) fn new(file: File) -> Self {
        Self { file, failed: Mutex::new(None) }
    }

    /// Makes the file's contents and length durable.
    pub(super) fn sync_data(&self) -> io::Result<()> {
        let failed = self.failed.lock();
        self.file.sync_data()?;
        failed.map_or(Ok(()), |error| Err(error.into()))
    }

    fn writeback(&self, start: impl FnOnce(&File) -> Result<(), Errno>) {
        // If the lock is held, there is nothing to do: a sync is running, and it writes all pages anyway.
        if let Some(mut failed) = self.failed.try_lock() {
            *failed = failed.or(start(&self.file).err().filter(may_have_lost_pages));
        }
    }

    fn drop_from_cache(&self, range: &Range<u64>) {
        // The kernel would otherwise start the writeback itself, and tell nobody if that fails.
        let mut failed = self.failed.lock();
        let started = os::start_writeback(&self.file, range);
        *failed = failed.or(started.err().filter(may_have_lost_pages));
        drop(failed);
        if started.is_ok() {
            os::drop_from_cache(&self.file, range);
        }
    }
}

/// After an unsupported call or a temporary failure, the pages stay dirty until the next sync.
fn may_have_lost_pages(error: &Errno) -> bool {
    !matches!(*error, Errno::NOSYS | Errno::PERM | Errno::NOMEM)
}

/// What the page cache is to do with a range.
#[derive(Debug, Clone, Copy)]
pub(super) enum CacheJob {
    Write,
    WriteAndFree,
    Read,
}

type Request = (Arc<OpenFile>, Range<u64>, CacheJob);

/// Handle to the writeback thread, which exits when the handle is dropped.
#[derive(Debug)]
pub(super) struct Writeback {
    requests: SyncSender<Request>,
}

impl Writeback {
    pub(super) fn start() -> io::Result<Self> {
        let (requests, waiting) = sync_channel(WAITING_MAX);
        thread::Builder::new().name("write-out".to_owned()).spawn(move || run(&waiting))?;
        Ok(Self { requests })
    }

    /// Requests `job` for the whole pages in `range`. Never blocks.
    pub(super) fn request(&self, file: &Arc<OpenFile>, range: &Range<u64>, job: CacheJob) {
        let whole = |position: u64| position - position % PAGE_BYTES;
        // Ignore a full queue, because the next sync writes the pages anyway, and a reader reads them itself.
        let _ = self.requests.try_send((Arc::clone(file), whole(range.start)..whole(range.end), job));
    }
}

fn run(waiting: &Receiver<Request>) {
    for (file, range, job) in waiting {
        match job {
            CacheJob::Write => file.writeback(|file| os::start_writeback(file, &range)),
            CacheJob::WriteAndFree => file.drop_from_cache(&range),
            CacheJob::Read => os::read_ahead(&file.file, &range),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_writeback_fails_every_later_sync() {
        let file = OpenFile::new(tempfile::tempfile().expect("a file"));
        file.writeback(|file| os::start_writeback(file, &(0..PAGE_BYTES)));
        file.sync_data().expect("nothing went wrong");

        file.writeback(|_| Err(Errno::INVAL));
        for _ in 0..2 {
            assert_eq!(file.sync_data().unwrap_err().raw_os_error(), Some(Errno::INVAL.raw_os_error()));
        }
    }
}
