//! Takes a checkpoint while the node is running.
//!
//! 1. Read the journal's progress and capture every Raft group. This does no I/O, but waits for those who do.
//! 2. Wait until the journal is durable up to that point. A checkpoint must not include entries that could
//!    still be lost (R12).
//! 3. Sync the modified segments.
//! 4. Write both copies of the checkpoint.
//! 5. Recycle the journal files before the replay position, and delete the segments no longer listed in the
//!    checkpoint.
//!
//! Invariant: the journal is durable up to the captured position, and the replay position never goes back.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::{Offset, RaftGroupId, mutant};
use tokio::time::Instant;

use super::{Store, StoreError};
use crate::checkpoint::{self, Checkpoint};
use crate::directory;
use crate::disk::{Disk, SyncPool, blocking};
use crate::segment::SegmentError;

use crate::journal::{Checkpointed, Journal, JournalError, Position, Progress, completion};
use crate::layout;
use crate::raft_log::{CapturedLog, RaftLog, SyncWork};

/// Maximum number of journal files that an uncommitted tail can keep from being recycled. If it blocks more,
/// the next checkpoint rewrites the tail.
const FILES_HELD_BACK_MAX: u64 = 2;
/// With more busy partitions than this, the number of syncs decides how long a checkpoint takes.
const SYNCED_INDEXES_MAX: usize = 16;
/// On a saturated disk, each sync waits behind a commit, however little it writes. Concurrent ones share that wait.
const CONCURRENT_SYNCS_MAX: usize = 32;
/// Each of them opens files, and together they may take only a small part of the process's descriptors.
const OPEN_FILES_PER_SYNC: usize = 64;
/// Rate at which checkpoints may write if they only free disk space.
const OPTIONAL_BYTES_PER_SECOND: u64 = 128 << 10;
/// A shorter pause between them saves nothing that matters, and a longer one keeps deleted records for too long.
const OPTIONAL_PAUSE_SECONDS: RangeInclusive<u64> = 10..=600;

/// State kept between checkpoints.
#[derive(Default)]
pub(super) struct Checkpoints {
    /// Sequence number of the last checkpoint.
    pub(super) sequence: u64,
    /// LSN at which the replay of the last checkpoint starts, or 0 after a start. Earlier files may be recycled.
    replay_from_lsn: u64,
    /// Total number of bytes written to the journal at which the next rewrite of uncommitted tails is allowed.
    /// Each rewrite sets this to the current total plus twice the rewritten size. Without the limit, every
    /// checkpoint would rewrite the tail of a group that has had no majority for hours.
    carry_at: u64,
    /// See [`Store::is_checkpoint_affordable`].
    paid_at: Option<Instant>,
}

impl Checkpoints {
    pub(super) fn new(sequence: u64) -> Self {
        Self { sequence, ..Self::default() }
    }

    fn note_cost(&mut self, began: Instant, written_bytes: u64) {
        let pause = (written_bytes / OPTIONAL_BYTES_PER_SECOND).min(*OPTIONAL_PAUSE_SECONDS.end());
        self.paid_at = OPTIONAL_PAUSE_SECONDS.contains(&pause).then(|| began + Duration::from_secs(pause));
    }

    /// Rewrites uncommitted log tails to the journal if they prevent old journal files from being recycled.
    /// Does nothing if too little has been written since the last rewrite, unless the journal has reached its
    /// maximum size.
    fn carry_forward(&mut self, journal: &Journal, groups: &[Arc<RaftLog>]) {
        let (written, is_too_long) = journal.written();
        if written < self.carry_at && !is_too_long {
            return;
        }
        let generation = journal.progress().next.generation.saturating_sub(FILES_HELD_BACK_MAX);
        let bytes: u64 = groups.iter().map(|log| log.carry_forward(generation)).sum();
        if bytes > 0 {
            self.carry_at = written + 2 * bytes;
        }
    }
}

impl Store {
    /// Takes a checkpoint, which is durable on return. Waits for any running checkpoint first.
    ///
    /// Cancel-safe: once disk work has begun, it runs to completion before the next checkpoint begins.
    ///
    /// # Errors
    /// Returns an error if the checkpoint fails. A full disk and a lack of file descriptors are transient
    /// errors ([`StoreError::is_transient`]). In that case, the journal still has everything the checkpoint
    /// would have saved. After any other error, the process must exit (R2).
    pub async fn checkpoint(&self) -> Result<(), StoreError> {
        let taken = self.take_checkpoint().await;
        if taken.as_ref().is_err_and(StoreError::is_disk_failure) {
            let disk = Arc::clone(&self.services.disk);
            blocking(&*self.services.disk, move || directory::revoke_boot_record(&*disk)).await;
        }
        taken
    }

    /// Returns false for a while after a large checkpoint. One that would only free disk space should then wait, unless
    /// space is short. Waits for a running checkpoint.
    pub async fn is_checkpoint_affordable(&self) -> bool {
        self.checkpoints.lock().await.paid_at.is_none_or(|paid_at| paid_at <= Instant::now())
    }

    /// Returns how many bytes should be written between two checkpoints to pay for them, or 0 if they are cheap.
    pub fn checkpoint_spacing_bytes(&self) -> u64 {
        self.services.journal.get().map_or(0, |journal| journal.backlog().spacing_bytes())
    }

    async fn take_checkpoint(&self) -> Result<(), StoreError> {
        let journal = self.running_journal()?;
        let mut checkpoints = Arc::clone(&self.checkpoints).lock_owned().await;
        let began = Instant::now();
        let totals = journal.backlog().begin_checkpoint();
        let progress = journal.progress();
        let groups: Vec<Arc<RaftLog>> = self.groups.read().values().cloned().collect();
        let removed: Vec<RaftGroupId> = self.removed.lock().iter().copied().collect();
        let logs = groups.clone();
        let capture = move || logs.iter().map(|log| log.capture(&progress)).collect();
        let mut captured: Vec<CapturedLog> = blocking(&*self.services.disk, capture).await;
        let tail_bytes = captured.iter().map(|log| log.tail_bytes).sum();
        let dirty = captured.iter().filter(|log| log.work.has_dirty_segments()).count();
        if dirty > SYNCED_INDEXES_MAX {
            captured.iter_mut().for_each(CapturedLog::skip_sync_of_growing_index);
        }
        let marks: Vec<_> = captured
            .iter()
            .map(|log| {
                let reached = (log.section.applied.map(Into::into), Offset(log.section.log_start));
                (reached, log.work.mark(), log.snapshots.clone(), log.history)
            })
            .collect();
        let durable_lsn = sync_journal(journal).await?;
        assert!(progress.next.lsn <= durable_lsn + 1, "only LSN {durable_lsn} is durable at {}", progress.next);

        let (mut checkpoint, work, replay_from) = assemble(captured, &removed, &progress);
        let recycled = checkpoints.replay_from_lsn;
        assert!(recycled <= replay_from.lsn, "the replay goes back from LSN {recycled} to {replay_from}");
        checkpoint.sequence = checkpoints.sequence + 1;
        checkpoint.journal_id = self.journal_id;
        checkpoint.durable_lsn = durable_lsn;
        let (services, maps) = (self.services.clone(), Arc::clone(&self.maps));
        let taken = blocking(&*self.services.disk, move || -> Result<(), StoreError> {
            let journal = services.journal.get().expect("the journal was running");
            if !mutant!(SegmentsUnsynced) {
                sync_logs(&services.disk, work, || journal.backlog().should_hurry(totals)).map_err(Arc::new)?;
            }
            maps.enforce();
            let written_bytes = checkpoint::write(&*services.disk, Path::new(layout::CHECKPOINT), &checkpoint)
                .map_err(StoreError::io("writing the checkpoint"))?;
            checkpoints.sequence = checkpoint.sequence;
            checkpoints.replay_from_lsn = replay_from.lsn;
            checkpoints.note_cost(began, written_bytes);
            for (log, (reached, mark, snapshots, history)) in groups.iter().zip(marks) {
                log.checkpointed(reached, &snapshots, history).map_err(Arc::new)?;
                if let (Some(segments), Some(mark)) = (log.segments(), mark) {
                    segments.delete_detached(mark).map_err(Arc::new)?;
                }
            }
            checkpoints.carry_forward(journal, &groups);
            let unused = if mutant!(RecycledEarly) { progress.next } else { replay_from };
            journal.recycle_before(unused).map_err(StoreError::io("recycling the journal"))?;
            let taken =
                Checkpointed { captured: totals, tail_bytes, written_bytes, synced_partitions: dirty as u64 };
            journal.end_checkpoint(&taken).map_err(StoreError::io("freeing the reserve"))?;
            tracing::debug!(sequence = checkpoints.sequence, replay_from = %replay_from, written_bytes, dirty, took = ?began.elapsed(), "checkpoint");
            Ok(())
        });
        taken.await?;
        self.checkpoint_us.record_time(began.elapsed());
        Ok(())
    }
}

/// Syncs one log after the other, and the rest concurrently once `should_hurry` returns true. Blocks on disk I/O.
pub(super) fn sync_logs(
    disk: &Arc<dyn Disk>,
    work: Vec<SyncWork>,
    should_hurry: impl Fn() -> bool,
) -> Result<(), SegmentError> {
    let mut jobs = Vec::new();
    for work in work {
        if disk.is_simulated() || !work.has_dirty_segments() || !should_hurry() {
            work.sync(&**disk)?;
        } else {
            let disk = Arc::clone(disk);
            jobs.push(move || work.sync(&*disk));
        }
    }
    let threads = jobs.len().min(CONCURRENT_SYNCS_MAX).min(disk.open_files_max() / OPEN_FILES_PER_SYNC);
    let errors = SyncPool::new("checkpoint", threads).run(jobs).into_iter().filter_map(Result::err);
    // A full disk must not hide a failed sync (R2).
    errors.min_by_key(SegmentError::is_transient).map_or(Ok(()), Err)
}

/// Waits until all earlier submissions are durable. Returns the highest durable LSN.
pub(super) async fn sync_journal(journal: &Journal) -> Result<u64, JournalError> {
    let (done, completed) = completion();
    let sync = !mutant!(AppliedPastDurable);
    journal.submit_barrier(sync, done);
    let written = completed.await?;
    Ok(if sync { journal.progress().durable_lsn } else { written.lsn.saturating_sub(1) })
}

/// Combines captured logs into a checkpoint. Returns the checkpoint, the syncs that must succeed before the
/// checkpoint is written, and the journal position at which replay starts.
pub(super) fn assemble(
    captured: Vec<CapturedLog>,
    removed: &[RaftGroupId],
    progress: &Progress,
) -> (Checkpoint, Vec<SyncWork>, Position) {
    let mut replay_from = progress.next;
    let mut sections = Vec::with_capacity(captured.len());
    let mut work = Vec::new();
    for log in captured {
        if log.replay_from.lsn < replay_from.lsn {
            let earlier = log.replay_from;
            assert!(earlier.generation <= replay_from.generation, "{earlier} is after {replay_from}");
            replay_from = earlier;
        }
        sections.push(log.section);
        work.push(log.work);
    }
    let checkpoint = Checkpoint {
        replay_from: Some(replay_from.into()),
        groups: sections,
        removed: removed.iter().map(|id| id.to_bytes().to_vec()).collect(),
        ..Checkpoint::default()
    };
    (checkpoint, work, replay_from)
}
