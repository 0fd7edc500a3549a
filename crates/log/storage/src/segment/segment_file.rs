//! A segment's three files and their in-memory state: the open descriptor, the memory mapping and the index.
//!
//! A `Segment` does not track how much of its file is published. Callers pass the published
//! [`Extent`](super::extent::Extent) instead. The descriptor, the mapping and the index can be closed and
//! reopened (see [`MapBudget`]). While there is unsynced data, the descriptor has to stay open.
//!
//! Lock order: `index` or `has_sync_failed`, then `writing`, then `resident`.

mod index_files;
mod write;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use highwater_types::{Offset, mutant};

use self::write::Writeback;
use super::damaged_segments::DamageMark;
use super::error::SegmentError;
use super::map_budget::{Evictable, MapBudget};
use super::sparse_index::SparseIndex;
use super::write_buffer::WriteBuffer;
use crate::disk::{CachedFile, Disk, DiskFile, DiskMutex, Mapping};

/// File extensions of a segment's three files.
pub(crate) const LOG: &str = "log";
pub(crate) const INDEX: &str = "index";
pub(crate) const TIME_INDEX: &str = "timeindex";

/// Returns the name of the segment file with this extension.
pub(crate) fn file_name(base: Offset, extension: &str) -> String {
    format!("{:020}.{extension}", base.0)
}

/// Returns the name of a segment's log file.
pub(crate) fn log_file_name(base: Offset) -> String {
    file_name(base, LOG)
}

/// Parses the base offset and extension from the name of a segment file. Returns `None` for any other file.
pub(crate) fn parse_file_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, extension) = name.split_once('.')?;
    let known = [LOG, INDEX, TIME_INDEX].contains(&extension);
    let numeric = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    (known && numeric).then(|| digits.parse().ok().map(|base| (Offset(base), extension)))?
}

/// Returns the base offset of the segment whose log file is at `path`. Returns `None` for any other file.
pub(crate) fn base_of_log_file(path: &Path) -> Option<Offset> {
    match parse_file_name(path.file_name()?.to_str()?)? {
        (base, LOG) => Some(base),
        _ => None,
    }
}

/// Durable state of a segment at the time it is opened.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Durable {
    /// Durable size of the log file, in bytes.
    pub(crate) size: u64,
    /// Number of durable entries in each index file.
    pub(crate) index_entries: u32,
}

/// A segment's files and their in-memory state.
pub(crate) struct Segment {
    disk: Arc<dyn Disk>,
    log_path: Arc<Path>,
    base: Offset,
    index_interval_bytes: u64,
    budget: Arc<MapBudget>,
    index: DiskMutex<Option<SparseIndex>>,
    resident: DiskMutex<Resident>,
    last_used: AtomicU64,
    /// Number of index entries. Available even while the index is not in memory.
    index_entries: AtomicU32,
    /// Whether the index files may contain entries that are not durable.
    is_index_unsynced: AtomicBool,
    /// Incremented at the start and at the end of each write to the log file.
    changes: AtomicU64,
    /// Value of `changes` when the last successful sync began. All writes completed by then are durable. A
    /// write that overlaps the sync increments `changes` later and therefore still counts as unsynced.
    synced_changes: AtomicU64,
    /// If so, later syncs cannot be trusted (R2). Locked during each sync of the log file, because the kernel reports a
    /// failure to only one of two concurrent syncs.
    has_sync_failed: DiskMutex<bool>,
    /// Locked during each write to the log file.
    writing: DiskMutex<Writeback>,
    buffer: WriteBuffer,
    damage: DamageMark,
}

#[derive(Default)]
struct Resident {
    file: Option<Arc<dyn DiskFile>>,
    mapping: Option<Arc<dyn Mapping>>,
    /// Mappings of this file that readers' slices might still reference.
    made: Vec<Weak<dyn Mapping>>,
    /// The `.index` file, once a lookup has needed one of its blocks.
    index_file: Option<CachedFile>,
}

impl Segment {
    /// Creates a segment without accessing any files. `durable` describes its state on disk.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        base: Offset,
        index_interval_bytes: u64,
        budget: Arc<MapBudget>,
        durable: Durable,
    ) -> Arc<Self> {
        // If the segment is empty, its index files can contain only stale data. The new index replaces them.
        let index = (durable.size == 0).then(|| SparseIndex::replacing(base));
        Arc::new(Self {
            disk,
            log_path: dir.join(log_file_name(base)).into(),
            base,
            index_interval_bytes: index_interval_bytes.max(1),
            buffer: WriteBuffer::new(Arc::clone(&budget.write_buffers)),
            budget,
            index: DiskMutex::new(index),
            resident: DiskMutex::new(Resident::default()),
            last_used: AtomicU64::new(0),
            index_entries: AtomicU32::new(durable.index_entries),
            is_index_unsynced: AtomicBool::new(false),
            changes: AtomicU64::new(0),
            synced_changes: AtomicU64::new(0),
            has_sync_failed: DiskMutex::new(false),
            writing: DiskMutex::new(Writeback::after(durable.size)),
            damage: DamageMark::default(),
        })
    }

    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// Returns the segment's corruption mark.
    pub(crate) fn damage(&self) -> &DamageMark {
        &self.damage
    }

    /// Returns the number of bytes between index entries.
    pub(crate) fn index_interval_bytes(&self) -> u64 {
        self.index_interval_bytes
    }

    /// Returns the path of the segment file with this extension.
    pub(crate) fn path(&self, extension: &str) -> PathBuf {
        self.log_path.with_extension(extension)
    }

    /// Returns the path of the log file, without building it for each read.
    pub(super) fn log_path(&self) -> Arc<Path> {
        Arc::clone(&self.log_path)
    }

    /// Creates the log file. An existing file with this name is only a leftover and is replaced.
    pub(crate) fn create_file(self: &Arc<Self>) -> Result<Arc<dyn DiskFile>, SegmentError> {
        self.budget.make_room()?;
        let path = self.path(LOG);
        let file = match self.disk.create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.remove_files()?;
                self.disk.create(&path)
            }
            result => result,
        };
        let file = file.map_err(|source| SegmentError::creating("create", &path, source))?;
        self.resident.lock().file = Some(Arc::clone(&file));
        self.admit();
        Ok(file)
    }

    /// Returns the log file, opening it if necessary.
    pub(crate) fn file(self: &Arc<Self>) -> Result<Arc<dyn DiskFile>, SegmentError> {
        self.touch();
        if let Some(file) = &self.resident.lock().file {
            return Ok(Arc::clone(file));
        }
        self.budget.make_room()?;
        let mut resident = self.resident.lock();
        if let Some(file) = &resident.file {
            return Ok(Arc::clone(file));
        }
        let file = self.open_file(&mut resident)?;
        drop(resident);
        self.admit();
        Ok(file)
    }

    /// Like [`Segment::file`], but returns `None` instead of waiting for the disk or for a lock.
    pub(crate) fn file_if_open(&self) -> Option<Arc<dyn DiskFile>> {
        self.touch();
        self.resident.try_lock()?.file.clone()
    }

    /// Opens the log file a second time, without counting it toward the limit on open segments. It lacks the buffered
    /// batches.
    pub(crate) fn open_separately(&self) -> Result<Arc<dyn DiskFile>, SegmentError> {
        let path = self.path(LOG);
        self.disk.open(&path).map_err(|source| SegmentError::io("open", path, source))
    }

    /// Returns a mapping of at least the first `size` bytes, all of which must have been written. `sealed`
    /// means that the file will not grow.
    pub(crate) fn mapping(self: &Arc<Self>, size: u64, sealed: bool) -> Result<Arc<dyn Mapping>, SegmentError> {
        self.touch();
        if self.resident.lock().file.is_none() {
            self.budget.make_room()?;
        }
        let mut resident = self.resident.lock();
        let opened = resident.file.is_none();
        let mapping = self.map(&mut resident, size, sealed)?;
        drop(resident);
        if opened {
            self.admit();
        }
        Ok(mapping)
    }

    /// Like [`Segment::mapping`], but returns `None` instead of waiting for the disk or for a lock.
    pub(crate) fn mapping_if_open(&self, size: u64, sealed: bool) -> Option<Arc<dyn Mapping>> {
        self.touch();
        let mut resident = self.resident.try_lock().filter(|resident| resident.file.is_some())?;
        self.map(&mut resident, size, sealed).ok()
    }

    fn map(&self, resident: &mut Resident, size: u64, sealed: bool) -> Result<Arc<dyn Mapping>, SegmentError> {
        if let Some(mapping) = resident.mapping.as_ref().filter(|mapping| mapping.len() >= size) {
            return Ok(Arc::clone(mapping));
        }
        let file = match &resident.file {
            Some(file) => Arc::clone(file),
            None => self.open_file(resident)?,
        };
        let length = if sealed { size } else { size.next_power_of_two().max(super::disk_space::FIRST_BYTES) };
        let mapping = file.map(length).map_err(|source| SegmentError::io("map", self.path(LOG), source))?;
        resident.made.retain(|made| made.strong_count() > 0);
        resident.made.push(Arc::downgrade(&mapping));
        resident.mapping = Some(Arc::clone(&mapping));
        Ok(mapping)
    }

    pub(super) fn buffer(&self) -> &WriteBuffer {
        &self.buffer
    }

    /// Returns whether the file is open and the index is in memory. Never blocks.
    pub(crate) fn is_loaded(&self) -> bool {
        self.index.try_lock().is_some_and(|index| index.is_some()) && self.file_if_open().is_some()
    }

    /// Returns whether there might be unsynced changes. Never blocks. If the index is locked, returns `true`.
    pub(crate) fn is_dirty(&self) -> bool {
        let index_is_clean = || match self.index.try_lock() {
            Some(index) => index.as_ref().is_none_or(SparseIndex::is_persisted),
            None => false,
        };
        !self.log_is_synced() || !index_is_clean() || self.is_index_unsynced.load(Ordering::Acquire)
    }

    /// Makes all previous writes and the index durable. Returns whether this call created any files.
    pub(crate) fn sync(self: &Arc<Self>) -> Result<bool, SegmentError> {
        let created = self.sync_log()?;
        self.sync_index()?;
        Ok(created)
    }

    /// Like [`Segment::sync`], but writes the index without syncing it. The segment stays dirty.
    pub(crate) fn sync_log(self: &Arc<Self>) -> Result<bool, SegmentError> {
        if !mutant!(BufferUnwritten) {
            self.write_buffer()?;
        }
        self.sync_batches()?;
        self.write_index()
    }

    /// Makes all previous writes to the log file durable.
    pub(crate) fn sync_batches(self: &Arc<Self>) -> Result<(), SegmentError> {
        let mut has_failed = self.has_sync_failed.lock();
        if *has_failed {
            return Err(SegmentError::Poisoned {
                directory: self.log_path.parent().map(Path::to_path_buf).unwrap_or_default(),
            });
        }
        let changes = self.changes.load(Ordering::Acquire);
        if self.synced_changes.load(Ordering::Acquire) < changes {
            let synced = self.file()?.sync_data();
            *has_failed = synced.is_err();
            synced.map_err(|source| SegmentError::io("sync", self.path(LOG), source))?;
            self.synced_changes.fetch_max(changes, Ordering::AcqRel);
        }
        Ok(())
    }

    /// Closes the file and drops the index and the mapping. Readers' slices keep their mappings.
    pub(crate) fn close(&self) {
        // Callers hold the lock that readers need. What a thread uses for I/O right now is closed when the files are
        // deleted.
        if let Some(mut index) = self.index.try_lock() {
            *index = None;
        }
        if let Some(mut resident) = self.resident.try_lock() {
            (resident.file, resident.mapping, resident.index_file) = (None, None, None);
        }
    }

    /// Returns whether readers' slices still reference the segment's mappings. As long as they do, deleting the
    /// segment's files does not free their disk space.
    pub(crate) fn is_pinned(&self) -> bool {
        self.resident.try_lock().is_none_or(|resident| resident.made.iter().any(|made| made.strong_count() > 0))
    }

    /// Removes the segment's files, if they exist.
    pub(crate) fn remove_files(&self) -> Result<(), SegmentError> {
        for extension in [LOG, INDEX, TIME_INDEX] {
            remove_file(&*self.disk, &self.path(extension))?;
        }
        Ok(())
    }

    fn open_file(&self, resident: &mut Resident) -> Result<Arc<dyn DiskFile>, SegmentError> {
        let path = self.path(LOG);
        let file = self.disk.open(&path).map_err(|source| SegmentError::io("open", path, source))?;
        resident.file = Some(Arc::clone(&file));
        Ok(file)
    }

    pub(crate) fn log_is_synced(&self) -> bool {
        // A write counts as a change before it empties the buffer, so the buffer is looked at first.
        let (is_written, synced) = (self.buffer.is_empty(), self.synced_changes.load(Ordering::Acquire));
        is_written && synced >= self.changes.load(Ordering::Acquire)
    }

    fn touch(&self) {
        self.last_used.store(self.budget.tick(), Ordering::Relaxed);
    }

    fn admit(self: &Arc<Self>) {
        let member: Weak<Self> = Arc::downgrade(self);
        self.budget.admit(member);
    }
}

impl Evictable for Segment {
    fn last_used(&self) -> u64 {
        self.last_used.load(Ordering::Relaxed)
    }

    fn is_resident(&self) -> bool {
        // If another thread holds the lock, the segment is in use.
        self.resident.try_lock().is_none_or(|resident| resident.file.is_some())
    }

    fn evict(&self) -> bool {
        let Some(mut index) = self.index.try_lock() else {
            return false;
        };
        let Some(mut resident) = self.resident.try_lock() else {
            return false;
        };
        let clean = self.log_is_synced() && index.as_ref().is_none_or(SparseIndex::is_persisted);
        if clean {
            *index = None;
            (resident.file, resident.mapping, resident.index_file) = (None, None, None);
        }
        clean
    }

    fn fit_mapping(&self, room: &mut u64) {
        let Some(mut resident) = self.resident.try_lock() else { return };
        match room.checked_sub(resident.mapping.as_ref().map_or(0, |mapping| mapping.len())) {
            Some(left) => *room = left,
            None => resident.mapping = None,
        }
    }

    fn sync_and_close(&self) -> Result<(), SegmentError> {
        let Some(mut has_failed) = self.has_sync_failed.try_lock() else { return Ok(()) };
        let Some(mut writeback) = self.writing.try_lock() else { return Ok(()) };
        self.write_to_open_file(&mut writeback);
        let Some(mut resident) = self.resident.try_lock() else { return Ok(()) };
        let Some(file) = &resident.file else { return Ok(()) };
        let changes = self.changes.load(Ordering::Acquire);
        if let Err(source) = file.sync_data() {
            *has_failed = true;
            return Err(SegmentError::io("sync", self.path(LOG), source));
        }
        self.synced_changes.fetch_max(changes, Ordering::AcqRel);
        (resident.file, resident.mapping) = (None, None);
        Ok(())
    }
}

/// Removes a file, if it exists.
pub(crate) fn remove_file(disk: &dyn Disk, path: &Path) -> Result<(), SegmentError> {
    match disk.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(SegmentError::io("remove", path, error)),
        _ => Ok(()),
    }
}
