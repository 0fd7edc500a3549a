//! Stage 2, bypass: decides which record batches bypass the journal, and puts pointers in their place.
//!
//! A batch in the journal reaches the disk twice, because its segment needs it too. A *direct write* goes only to the
//! segment. Other threads do it, so the commit loop goes on with the other groups. A direct write takes all that its
//! group has queued when its turn comes. Writes therefore grow when the disk is the limit, which is also when the saving
//! matters.
//!
//! `DirectWrite::finish` replaces a frame only after its sync has succeeded. A batch and the name of its file are thus
//! durable before its pointer is written (R26). `candidates` lets no direct write pass a truncation or a copy of the
//! tail, because these free places in the segment when they complete (R27).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::Instant;

use highwater_types::{RaftGroupId, mutant};
use parking_lot::Mutex;

use super::batch_pointer::BatchPointer;
use super::disk_rate::{CONCURRENT_SYNCS, DiskRate};
use super::error::JournalError;
use super::frame::{Change, Frame};
use super::queue::{Queued, SubmissionQueue, Waiting};
use super::space::JournalSpace;
use super::submission::Submission;
use super::sync::simulate_sync;
use super::write::Writer;
use crate::disk::{Disk, SyncPool};
use crate::entry::{Entry, Payload};
use crate::segment::StagedBatches;

/// Syncs that run at once share a commit of the file system's own journal, which is a tenth of a slow disk's writes.
const THREADS_MAX: usize = 32;

/// If the disk is behind, a group's appends grow about this much while it waits for its turn.
const GROWTH_IN_LINE: usize = 4;

/// A core copies several times as much as its worker receives.
const CORES_PER_COPIER: usize = 4;

/// A log whose segments can take batches that are not committed yet.
pub trait DirectTarget: Send + Sync {
    /// Writes consecutive record batches to their final place, without a sync. Returns `None` if they must go to the
    /// journal. Blocks on disk I/O.
    fn stage(&self, entries: &[Entry]) -> Option<StagedBatches>;
}

pub(super) struct DirectWriter {
    /// Set once the store has been recovered, unless the journal has a disk of its own.
    pub(super) is_allowed: Arc<AtomicBool>,
    pool: SyncPool,
    shared: Arc<Shared>,
}

struct Shared {
    queue: Arc<SubmissionQueue>,
    space: Arc<JournalSpace>,
    disk: Arc<dyn Disk>,
    rate: Arc<Mutex<DiskRate>>,
    /// Number of syncs under way.
    syncs: AtomicUsize,
    /// A copy keeps a core busy, and many at once would leave the workers none. Syncs only wait, and need no lock.
    copiers: Box<[Mutex<()>]>,
    next_copier: AtomicUsize,
}

/// The turn of one group. Dropping it hands the submissions back to the queue.
struct DirectWrite {
    shared: Arc<Shared>,
    group: RaftGroupId,
    taken: Vec<Waiting>,
    /// Bytes that the backlog counts as staged.
    counted: usize,
    /// The record batches in `taken`, and their place.
    staged: Option<(Vec<Entry>, StagedBatches)>,
    failure: Option<JournalError>,
}

impl DirectWriter {
    pub(super) fn new(queue: Arc<SubmissionQueue>, space: Arc<JournalSpace>, writer: &Writer) -> Self {
        let (disk, rate) = (Arc::clone(&writer.disk), Arc::clone(&writer.rate));
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let copiers = (0..cores.div_ceil(CORES_PER_COPIER)).map(|_| Mutex::new(())).collect();
        let pool = SyncPool::new("direct-write", if disk.is_simulated() { 0 } else { THREADS_MAX });
        let shared = Arc::new(Shared {
            queue,
            space,
            disk,
            rate,
            syncs: AtomicUsize::new(0),
            copiers,
            next_copier: AtomicUsize::new(0),
        });
        Self { is_allowed: Arc::default(), pool, shared }
    }

    /// Moves the groups with large appends to lines. The caller must pass the result to [`DirectWriter::start`].
    pub(super) fn line_up(&self, queued: &mut Queued) -> Vec<RaftGroupId> {
        let rate = self.shared.rate.lock();
        let (mut group_bytes_min, files_max) = (rate.direct_bytes_min(), rate.files_max());
        drop(rate);
        if queued.line_count() > CONCURRENT_SYNCS {
            group_bytes_min /= GROWTH_IN_LINE;
        }
        // A direct write adds a sync, so a light load makes none.
        let bytes_min = match queued.line_count() {
            0 => self.shared.space.options().large_commit_bytes(),
            _ => group_bytes_min,
        };
        let is_large = || queued.due.iter().map(|waiting| waiting.submission.len()).sum::<usize>() >= bytes_min;
        if !self.is_allowed.load(Relaxed) || !is_large() || !self.shared.space.backlog().has_reserve() {
            return Vec::new();
        }
        let mut groups = candidates(queued);
        groups.retain(|_, bytes| *bytes >= group_bytes_min);
        if groups.values().sum::<usize>() < bytes_min {
            return Vec::new();
        }
        let groups: Vec<_> = groups.into_keys().take(files_max.saturating_sub(queued.line_count())).collect();
        queued.line_up(&groups);
        groups
    }

    pub(super) fn start(&self, groups: Vec<RaftGroupId>) {
        for group in groups {
            let shared = Arc::clone(&self.shared);
            if !shared.disk.is_simulated() {
                self.pool.spawn(move || DirectWrite::stage(&shared, group).finish());
                continue;
            }
            tokio::spawn(async move {
                let write = DirectWrite::stage(&shared, group);
                simulate_sync(&*write.shared.disk).await;
                write.finish();
            });
        }
    }
}

/// Returns for each group the size of the appends that a direct write could take.
fn candidates(queued: &Queued) -> BTreeMap<RaftGroupId, usize> {
    let mut groups = BTreeMap::<RaftGroupId, (usize, bool)>::new();
    for waiting in &queued.due {
        let Submission { group, frames, direct_target, .. } = &waiting.submission;
        let (bytes, is_stopped) = groups.entry(*group).or_default();
        let frees_places = || frames.iter().any(|frame| frame.drops_entries() || frame.has_record_batch());
        *is_stopped |= direct_target.is_none() && (*bytes > 0 || frees_places());
        if !*is_stopped && waiting.may_bypass() {
            *bytes += batch_bytes(frames);
        }
    }
    groups.into_iter().map(|(group, (bytes, _))| (group, bytes)).filter(|(_, bytes)| *bytes > 0).collect()
}

fn batch_bytes(frames: &[Frame]) -> usize {
    frames.iter().filter(|frame| frame.has_record_batch()).map(Frame::len).sum()
}

impl DirectWrite {
    /// Takes the appends at the front of the group's line, and copies their batches to the segment. Blocks on disk I/O.
    fn stage(shared: &Arc<Shared>, group: RaftGroupId) -> Self {
        let _copier = shared.copiers[shared.next_copier.fetch_add(1, Relaxed) % shared.copiers.len()].lock();
        let (mut room, mut is_first) = (shared.space.options().commit_batch_bytes_max() as usize, true);
        let taken = shared.queue.begin_direct_write(group, |next| {
            let bytes = next.submission.len();
            let fits = std::mem::take(&mut is_first) || bytes <= room;
            room = room.saturating_sub(bytes);
            fits && next.submission.direct_target.is_some()
        });
        let mut write =
            Self { shared: Arc::clone(shared), group, taken, counted: 0, staged: None, failure: None };
        write.taken.iter_mut().for_each(|waiting| waiting.bypassed = Some(0));
        let frames = write.taken.iter().flat_map(|waiting| &waiting.submission.frames);
        let entries: Option<Vec<Entry>> =
            frames.filter(|frame| frame.has_record_batch()).map(Frame::record_batch).collect();
        let bytes = write.taken.iter().map(|waiting| batch_bytes(&waiting.submission.frames)).sum();
        let target = write.taken.first().and_then(|first| first.submission.direct_target.as_ref()?.upgrade());
        if let Some((entries, target)) = entries.zip(target)
            && write.shared.space.backlog().try_stage(bytes as u64)
        {
            write.counted = bytes;
            write.staged = target.stage(&entries).map(|staged| (entries, staged));
        }
        write
    }

    /// Syncs the batches, and replaces their frames. A failed sync ends the journal (R2). After any other failure, the
    /// frames keep their batches. Blocks on disk I/O.
    fn finish(mut self) {
        let Some((entries, staged)) = self.staged.take() else { return };
        let (began, before) = (Instant::now(), self.shared.syncs.fetch_add(1, Relaxed) + 1);
        let synced = if mutant!(PointerBeforeSync) { Ok(()) } else { staged.sync() };
        let together = before.midpoint(self.shared.syncs.fetch_sub(1, Relaxed));
        match synced {
            Ok(()) => {
                self.shared.rate.lock().note_direct_sync(self.counted, began.elapsed(), together);
                self.point_to(&entries, &staged);
            }
            // No descriptor was left for the directory, so no sync has failed.
            Err(error) if error.is_transient() => {}
            Err(error) => self.failure = Some(JournalError::SegmentSync(Arc::new(error))),
        }
    }

    fn point_to(&mut self, entries: &[Entry], staged: &StagedBatches) {
        let (mut entries, mut position) = (entries.iter(), staged.position());
        for waiting in &mut self.taken {
            let before = waiting.submission.len();
            for frame in waiting.submission.frames.iter_mut().filter(|frame| frame.has_record_batch()) {
                let Some(Entry { id, payload: Payload::Batch(batch) }) = entries.next() else {
                    unreachable!("each record batch is staged")
                };
                let pointer = BatchPointer::to(batch, staged.segment(), position);
                position = pointer.end();
                if !pointer.may_be_marker() {
                    *frame = Frame::new(self.group, &Change::AppendStored(*id, pointer));
                }
            }
            waiting.bypassed = Some(before - waiting.submission.len());
        }
    }
}

impl Drop for DirectWrite {
    fn drop(&mut self) {
        let bypassed: usize = self.taken.iter().filter_map(|waiting| waiting.bypassed).sum();
        self.shared.space.backlog().unstage((self.counted - bypassed) as u64);
        let failure = self.failure.take().or(thread::panicking().then_some(JournalError::Panicked));
        self.shared.queue.end_direct_write(self.group, std::mem::take(&mut self.taken), failure);
    }
}
