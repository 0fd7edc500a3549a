//! Frees the blocks of deleted files a little at a time, on a thread of its own.
//!
//! Freeing a segment of 1 GiB at once holds up the journal's syncs for about a second: the file system discards the blocks, and
//! a virtual machine returns the cached pages to its host. Whenever a file cannot be freed gradually, it is simply closed.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::os;

/// Each waiting file keeps a descriptor and its blocks.
const WAITING_MAX: usize = 16;
/// With less free space than this, or less than a quarter of the disk, the space is more urgent than the producers' latency.
const FREE_BYTES_MIN: u64 = 2 << 30;
/// Frees 1 GiB in a minute, which is Kafka's `file.delete.delay.ms`. The pause is halved for every three waiting files.
const PAUSE_MAX: Duration = Duration::from_millis(120);
/// Just lets a sync pass between two steps.
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// Handle to the thread, which exits when the handle is dropped.
#[derive(Debug)]
pub(super) struct GradualDelete {
    waiting: Arc<Mutex<VecDeque<File>>>,
    wake: SyncSender<()>,
}

impl GradualDelete {
    pub(super) fn start() -> io::Result<Self> {
        let (waiting, (wake, woken)) = (Arc::default(), sync_channel(1));
        let files = Arc::downgrade(&waiting);
        thread::Builder::new().name("delete".to_owned()).spawn(move || {
            for () in woken {
                while let Some(count @ 1..) = files.upgrade().as_deref().map(step) {
                    thread::sleep(PAUSE_MAX / (1 << (count / 3)));
                }
            }
        })?;
        Ok(Self { waiting, wake })
    }

    /// Takes over a file that has been unlinked.
    pub(super) fn request(&self, file: File) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX && is_unreachable(&file) {
            waiting.push_back(file);
            let _ = self.wake.try_send(());
        }
    }

    /// Frees the waiting files now. Blocks for about two seconds per GiB.
    pub(super) fn finish(&self) {
        let files = Mutex::new(std::mem::take(&mut *self.waiting.lock()));
        while step(&files) > 0 {
            thread::sleep(PAUSE_MIN);
        }
    }
}

/// Shortens the oldest file, and closes those that are done. Returns how many remain.
fn step(files: &Mutex<VecDeque<File>>) -> usize {
    let shorten =
        |file: &File| file.set_len(file.metadata()?.len().saturating_sub(1) / step_bytes() * step_bytes());
    let mut files = files.lock();
    while files.pop_front_if(|file| !is_worthwhile(file) || shorten(file).is_err()).is_some() {}
    files.len()
}

/// Returns whether a file is larger than a step, and its space can wait.
pub(super) fn is_worthwhile(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.len() > step_bytes())
        && rustix::fs::fstatvfs(file).is_ok_and(|disk| {
            let used = disk.f_blocks.saturating_sub(disk.f_bfree);
            disk.f_bavail >= used / 3 && disk.f_bavail.saturating_mul(disk.f_frsize) >= FREE_BYTES_MIN
        })
}

/// Returns the size of a huge page, usually 2 MiB. No folio of the page cache spans a multiple of it. The kernel zeroes the
/// rest of a folio that is cut, although a socket may still have to send it.
fn step_bytes() -> u64 {
    (rustix::param::page_size().pow(2) / size_of::<u64>()) as u64
}

/// Returns whether the file has no other name, and nobody else has opened or mapped it: neither a slow consumer, nor a program
/// that makes a backup.
fn is_unreachable(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() == 0) && os::is_only_user(file)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_deleted_file_shrinks_only_when_nobody_can_read_it() {
        let (folder, thread) = (tempfile::tempdir().unwrap(), GradualDelete::start().unwrap());
        let (path, length) = (folder.path().join("segment"), 3 * step_bytes() + 1);
        let file = File::create_new(&path).unwrap();
        file.set_len(length).unwrap();
        let length_after_deleting = || {
            // For a lease, a duplicate of a descriptor is no further user.
            thread.request(file.try_clone().unwrap());
            thread.finish();
            file.metadata().unwrap().len()
        };
        assert_eq!(length_after_deleting(), length, "it still has a name, as with a hard link");

        let reader = File::open(&path).unwrap();
        fs::remove_file(&path).unwrap();
        assert_eq!(length_after_deleting(), length, "it is open");
        let mapping = memmap2::MmapOptions::new().map_raw_read_only(&reader).unwrap();
        drop(reader);
        assert_eq!(length_after_deleting(), length, "it is mapped");

        drop(mapping);
        let expected = if is_worthwhile(&file) && os::can_count_users(&file) { step_bytes() } else { length };
        assert_eq!(length_after_deleting(), expected);
    }
}
