//! Manages the journal's disk space: reserves space for producers and prepares files in advance.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::backlog::{Backlog, Checkpointed};
use super::options::JournalOptions;
use super::spare_files::{self, JournalFiles, Pace};
use super::write::Writer;
use crate::FreeSpace;
use crate::directory::reserve;
use crate::disk::Disk;

/// Result of [`Journal::reserve`](super::Journal::reserve).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capacity {
    /// The bytes are reserved.
    Reserved,
    /// No space was reserved, because a file is being prepared or a checkpoint is in progress. Retry after
    /// [`Journal::room_changed`](super::Journal::room_changed).
    Busy,
    /// The disk is full.
    Full,
}

pub(super) struct JournalSpace {
    options: JournalOptions,
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    files: Arc<Mutex<JournalFiles>>,
    room: Mutex<Room>,
    changed: Notify,
    /// Wakes the thread that prepares files.
    file_requested: Condvar,
    /// Wakes the commit task, which prepares files on a simulated disk.
    wake_task: Arc<Notify>,
    /// Locked after `room`.
    backlog: Mutex<Backlog>,
    checkpoint_due: Notify,
    is_next_file_requested: AtomicBool,
}

/// Free and used space of the journal. All sizes are in bytes.
#[derive(Default)]
struct Room {
    /// Space left in the current file.
    in_file: u64,
    /// Size of the current file.
    file_bytes: u64,
    /// Usable space in the spare files.
    spare: u64,
    reserved: u64,
    /// Total size of the live files.
    live: u64,
    /// Whether the last attempt to prepare a file failed.
    is_full: bool,
    is_file_requested: bool,
    /// The space that the requested file may take.
    usable: FreeSpace,
    is_closing: bool,
    /// The first and the latest of the reservations that have had to wait since one last succeeded.
    busy: Option<(Instant, Instant)>,
}

impl Room {
    /// Appenders and leaders try again much sooner than this, so a longer pause means that nobody waits.
    const RETRY_GAP_MAX: Duration = Duration::from_secs(3);

    fn busy_since(&self) -> Option<Instant> {
        self.busy.filter(|(_, latest)| latest.elapsed() < Self::RETRY_GAP_MAX).map(|(first, _)| first)
    }

    fn note_busy(&mut self) {
        let now = Instant::now();
        self.busy = Some((self.busy_since().unwrap_or(now), now));
    }
}

impl JournalSpace {
    pub(super) fn new(
        options: JournalOptions,
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        files: Arc<Mutex<JournalFiles>>,
        wake_task: Arc<Notify>,
    ) -> Self {
        Self {
            options,
            disk,
            directory,
            files,
            room: Mutex::default(),
            changed: Notify::new(),
            file_requested: Condvar::new(),
            wake_task,
            backlog: Mutex::new(Backlog::new(options)),
            checkpoint_due: Notify::new(),
            is_next_file_requested: AtomicBool::new(false),
        }
    }

    /// Returns for how long all writers have been waiting for a checkpoint or for the next file.
    pub(super) fn busy_for(&self) -> Duration {
        self.room.lock().busy_since().map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn options(&self) -> &JournalOptions {
        &self.options
    }

    pub(super) fn reserve(&self, bytes: u64, usable: FreeSpace) -> Capacity {
        let options = &self.options;
        let mut room = self.room.lock();
        if self.is_too_long(&room) || self.backlog().must_wait() {
            room.note_busy();
            drop(room);
            // Request another checkpoint, because the last one may have failed for lack of disk space.
            self.request_checkpoint();
            return Capacity::Busy;
        }
        let over_files = room.in_file.saturating_sub(options.waste_max()) + room.spare;
        if room.reserved + bytes + options.reserve_bytes <= room.in_file.max(over_files) {
            room.reserved += bytes;
            room.busy = None;
            return Capacity::Reserved;
        }
        room.is_file_requested = true;
        room.usable = room.usable.max(usable);
        let is_full = room.is_full;
        if !is_full {
            room.note_busy();
        }
        drop(room);
        self.file_requested.notify_one();
        self.wake_task.notify_one();
        if is_full { Capacity::Full } else { Capacity::Busy }
    }

    pub(super) fn release(&self, bytes: u64) {
        let mut room = self.room.lock();
        debug_assert!(room.reserved >= bytes, "released {bytes} bytes of {} reserved", room.reserved);
        room.reserved = room.reserved.saturating_sub(bytes);
        drop(room);
        self.changed.notify_waiters();
    }

    /// Returns a future that completes when more space might be available. It does not miss changes made
    /// between this call and its first poll.
    pub(super) fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.changed.notified()
    }

    pub(super) async fn checkpoint_due(&self) {
        self.checkpoint_due.notified().await;
    }

    pub(super) fn request_checkpoint(&self) {
        self.checkpoint_due.notify_one();
    }

    pub(super) fn request_checkpoint_if_full(&self) {
        if self.room.lock().is_full {
            self.request_checkpoint();
        }
    }

    /// Returns the total size of the commit batches written since the journal was started, and whether the live
    /// files have reached their maximum size.
    pub(super) fn written(&self) -> (u64, bool) {
        let room = self.room.lock();
        let is_too_long = self.is_too_long(&room);
        (self.backlog().written_bytes(), is_too_long)
    }

    fn is_too_long(&self, room: &Room) -> bool {
        room.live + self.backlog().direct_bytes() >= self.options.bytes_max
    }

    pub(super) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock()
    }

    /// Shortens the backlog, and adapts the disk's reserve to it. Blocks on disk I/O.
    pub(super) fn end_checkpoint(&self, checkpoint: &Checkpointed) -> io::Result<()> {
        let (wanted, least) = (self.backlog().end_checkpoint(checkpoint), self.options.start_reserve_bytes());
        // Without more space, the backlog just stays short.
        let extra = reserve::fill_extra(&*self.disk, wanted.saturating_sub(least), &self.options).unwrap_or(0);
        let mut backlog = self.backlog();
        backlog.set_covered(least + extra);
        let is_extra_unused = extra == 0 && backlog.has_reserve();
        drop(backlog);
        self.changed.notify_waiters();
        if is_extra_unused { reserve::release_extra(&*self.disk) } else { Ok(()) }
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.room.lock().live + self.backlog().direct_bytes()
    }

    /// Updates the sizes after a write and requests a checkpoint if one is due.
    pub(super) fn update(&self, writer: &Writer) {
        {
            let mut room = self.room.lock();
            room.in_file = writer.room_in_file();
            room.file_bytes = writer.capacity();
        }
        let live_bytes = self.count_files();
        // A quarter into a file, the entries of the previous one are usually applied. It can then be recycled before a
        // spare file is needed.
        let should_recycle =
            live_bytes >= self.options.checkpoint_bytes && writer.room_in_file() <= writer.capacity() / 4 * 3;
        if self.backlog().note_written(writer.totals, should_recycle.then(|| writer.progress().next.generation))
        {
            self.request_checkpoint();
        }
    }

    /// Recounts the spare and live files and requests a spare file if needed. Returns the total size of the
    /// live files.
    fn count_files(&self) -> u64 {
        let (spare, live) = {
            let files = self.files.lock();
            (self.spare_room(&files), files.live_bytes())
        };
        let mut room = self.room.lock();
        room.spare = spare;
        room.live = live;
        // Request the next file once the current one is half full, so that it is ready in time.
        let is_needed = spare == 0 && room.in_file < room.file_bytes / 2;
        let is_new_request = is_needed && !room.is_file_requested;
        room.is_file_requested |= is_needed;
        drop(room);
        if is_new_request {
            self.file_requested.notify_one();
        }
        live
    }

    fn spare_room(&self, files: &JournalFiles) -> u64 {
        files.spare_room(self.options.file_bytes, self.options.waste_max())
    }

    /// Recycles or deletes the files before `generation`.
    pub(super) fn recycle_before(&self, generation: u64) -> io::Result<()> {
        spare_files::recycle_before(&*self.disk, &self.directory, &self.files, generation, &self.options)?;
        self.count_files();
        self.changed.notify_waiters();
        Ok(())
    }

    pub(super) fn files(&self) -> MutexGuard<'_, JournalFiles> {
        self.files.lock()
    }

    pub(super) fn prepare_blank_file(&self, pace: Pace) -> io::Result<()> {
        if self.files().has_blank_spare() {
            return Ok(());
        }
        self.prepare_in(FreeSpace::AboveReserve, pace)
    }

    pub(super) fn request_blank_file(&self) -> io::Result<()> {
        // Reservations count on a spare file, so the new one comes first.
        self.prepare_blank_file(Pace::Fast)?;
        std::iter::from_fn(|| self.files().take_used_spare())
            .try_for_each(|path| self.disk.remove_file(&path))?;
        self.count_files();
        self.is_next_file_requested.store(true, Ordering::Release);
        Ok(())
    }

    /// Returns true once after each [`JournalSpace::request_blank_file`].
    pub(super) fn take_file_request(&self) -> bool {
        self.is_next_file_requested.swap(false, Ordering::AcqRel)
    }

    /// Prepares spare files on request until the journal is closed. Runs on its own thread.
    pub(super) fn prepare_files_until_closed(&self) {
        loop {
            {
                let mut room = self.room.lock();
                while !room.is_file_requested && !room.is_closing {
                    self.file_requested.wait(&mut room);
                }
                if room.is_closing {
                    return;
                }
            }
            self.prepare_file();
        }
    }

    /// Prepares a spare file if one is requested.
    pub(super) fn prepare_requested_file(&self) {
        if self.room.lock().is_file_requested {
            self.prepare_file();
        }
    }

    /// Prepares one spare file. After a failure, the next request retries.
    fn prepare_file(&self) {
        let usable = std::mem::take(&mut self.room.lock().usable);
        let prepared = self.prepare_in(usable, Pace::Fast);
        let mut room = self.room.lock();
        room.is_file_requested = false;
        match prepared {
            Ok(()) => {
                room.is_full = false;
                room.spare = self.spare_room(&self.files.lock());
            }
            Err(error) => {
                if !room.is_full {
                    // A checkpoint may free space held by old files and segments.
                    self.request_checkpoint();
                    tracing::warn!(%error, "no space for another journal file: producers are refused until space is freed");
                }
                room.is_full = true;
            }
        }
        drop(room);
        self.changed.notify_waiters();
    }

    /// Prepares a spare file if it fits into the `usable` space.
    fn prepare_in(&self, usable: FreeSpace, pace: Pace) -> io::Result<()> {
        let file_bytes = self.options.file_bytes;
        if usable.shortage(&*self.disk, file_bytes)?.is_some() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let pace = if self.backlog().is_disk_busy() { Pace::Deferred } else { pace };
        spare_files::prepare_spare(&*self.disk, &self.directory, &self.files, file_bytes, pace)
    }

    /// Stops the thread that prepares files.
    pub(super) fn close(&self) {
        self.room.lock().is_closing = true;
        self.file_requested.notify_all();
    }
}
