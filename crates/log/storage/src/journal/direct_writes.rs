//! Stage 3, bypass: decides which record batches bypass the journal, and puts pointers in their place.
//!
//! A batch in the journal reaches the disk twice, because its segment needs it too. A *direct write* goes only to the
//! segment, but costs a sync of that file. It pays if the disk needs longer for the bytes than for the sync. Commit
//! batches grow when the disk is the limit, which is also when the saving matters.
//!
//! `DirectWriter::write` replaces a frame only after its sync has succeeded. A batch and the name of its file are thus
//! durable before its pointer is written (R26).

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use highwater_types::{RaftGroupId, mutant};

use super::batch_pointer::BatchPointer;
use super::error::JournalError;
use super::frame::{Change, Frame};
use super::options::JournalOptions;
use super::submission::Submission;
use crate::disk::SyncPool;
use crate::entry::{Entry, Payload};
use crate::segment::{SegmentError, StagedBatches};

/// What the sync of one more file adds to a commit. It takes about three of the 3,000 operations that a cloud's disk
/// allows in a second, and the alternative writes the bytes at half of the disk's rate.
const FILE_SYNC_SECONDS: f64 = 0.0006;
/// A cloud's disk reaches its rate only with several requests at a time.
const CONCURRENT_SYNCS: usize = 8;
/// A machine with more cores gets a thread for each, because they also copy and checksum. This many outrun any disk.
const THREADS_MAX: usize = 32;
/// Time that direct writes may add to a commit through the latency of their syncs. With 24 files and a second for each
/// sync, a commit would otherwise take so long that the disk counts as hung.
const ADDED_LATENCY_MAX: Duration = Duration::from_secs(1);
/// What a small, saturated disk leaves to the journal. The time for a sync's bytes at this rate is no latency. If it were,
/// such a disk would stop direct writes, which would keep its syncs long.
const SATURATED_BYTES_PER_SECOND: f64 = 10e6;
/// Weight of the earlier commits in the disk's rate. A throttled disk passes single commits at once.
const RATE_MEMORY: f64 = 0.95;

/// A log whose segments can take batches that are not committed yet.
pub trait DirectTarget: Send + Sync {
    /// Writes consecutive record batches to their final place, without a sync. Returns `None` if they must go to the
    /// journal. Blocks on disk I/O.
    fn stage(&self, entries: &[Entry]) -> Option<StagedBatches>;
}

pub(super) struct DirectWriter {
    /// Set once no older build can be asked to read this journal.
    pub(super) is_allowed: Arc<AtomicBool>,
    options: JournalOptions,
    /// A simulated disk gets no threads, and its contents must not depend on a real clock.
    is_simulated: bool,
    pool: SyncPool,
    /// Decaying sums over the recent large commits.
    rate: Synced,
    /// The part of the current commit that its segments have taken.
    current: Synced,
    /// Durations of the journal's last syncs, less the time for their bytes. The shortest is the disk's latency.
    recent_syncs: [Duration; 3],
}

/// Bytes, and the time that their syncs took.
#[derive(Default, Clone, Copy)]
struct Synced {
    bytes: f64,
    seconds: f64,
}

/// One group's record batches in a commit batch.
#[derive(Default)]
struct Candidate<'a> {
    target: Option<&'a Weak<dyn DirectTarget>>,
    frames: Vec<&'a mut Frame>,
    bytes: usize,
    /// The places of the dropped entries become free only after this commit (R27).
    drops_entries: bool,
}

/// One group's batches that are durable in their segment.
struct Stored {
    /// The replacement of each frame, unless the journal must keep that batch.
    pointers: Vec<Option<Frame>>,
    /// Time for the copy and the checksums.
    copying: Duration,
    syncing: Duration,
}

impl DirectWriter {
    pub(super) fn new(options: JournalOptions, is_simulated: bool) -> Self {
        let (rate, current, recent_syncs) = Default::default();
        let threads =
            thread::available_parallelism().map_or(1, usize::from).clamp(CONCURRENT_SYNCS, THREADS_MAX);
        let pool = SyncPool::new("direct-write", if is_simulated { 0 } else { threads });
        Self { is_allowed: Arc::default(), options, is_simulated, pool, rate, current, recent_syncs }
    }

    /// Makes large record batches durable in their segments, and replaces their frames. Returns the number of bytes by
    /// which the submissions have shrunk. Does nothing unless the disk `has_reserve` for a start to copy them.
    ///
    /// # Errors
    /// Returns an error if a sync fails (R2). After any other failure, the frame keeps its batch.
    pub(super) fn write(
        &mut self,
        submissions: &mut [Submission],
        has_reserve: bool,
    ) -> Result<usize, JournalError> {
        self.current = Synced::default();
        if !self.is_allowed.load(Relaxed) || !has_reserve {
            return Ok(0);
        }
        let (frames, jobs): (Vec<_>, Vec<_>) = self
            .choose(submissions)
            .into_iter()
            .filter_map(|(group, candidate)| {
                let entries: Vec<Entry> =
                    candidate.frames.iter().map(|frame| frame.record_batch()).collect::<Option<_>>()?;
                let target = candidate.target?.upgrade()?;
                Some((candidate.frames, move || store(group, &*target, &entries)))
            })
            .unzip();
        let began = Instant::now();
        let outcomes = self.pool.run(jobs);
        let took = began.elapsed();
        let (mut saved, mut files, mut copying, mut syncing) = (0, 0, Duration::ZERO, Duration::ZERO);
        for (frames, outcome) in frames.into_iter().zip(outcomes) {
            let Some(stored) = outcome.map_err(|error| JournalError::SegmentSync(Arc::new(error)))? else {
                continue;
            };
            (files, copying, syncing) = (files + 1, copying + stored.copying, syncing + stored.syncing);
            for (frame, pointer) in frames.into_iter().zip(stored.pointers) {
                let Some(pointer) = pointer else { continue };
                saved += frame.len() - pointer.len();
                *frame = pointer;
            }
        }
        // Only the syncs' share of the time says anything about the disk.
        let share = syncing.div_duration_f64((syncing + copying).max(Duration::from_nanos(1)));
        let seconds = transfer_seconds(took.mul_f64(share), files);
        self.current = Synced { bytes: saved as f64, seconds };
        Ok(saved)
    }

    /// Learns the disk's rate from the sync that ends a commit, which had `bytes` in the journal.
    pub(super) fn note_sync(&mut self, bytes: usize, took: Duration) {
        self.recent_syncs.rotate_right(1);
        self.recent_syncs[0] =
            took.saturating_sub(Duration::from_secs_f64(bytes as f64 / SATURATED_BYTES_PER_SECOND));
        let direct = std::mem::take(&mut self.current);
        let (bytes, seconds) = (direct.bytes + bytes as f64, direct.seconds + took.as_secs_f64());
        if bytes >= self.options.large_commit_bytes() as f64 {
            let Synced { bytes: earlier_bytes, seconds: earlier_seconds } = self.rate;
            self.rate = Synced {
                bytes: earlier_bytes * RATE_MEMORY + bytes,
                seconds: earlier_seconds * RATE_MEMORY + seconds,
            };
        }
    }

    /// Returns how many bytes a group needs for a direct write: by default 16 KiB at 25 MB/s, and at most 512 KiB.
    fn group_bytes_min(&self) -> usize {
        let large = self.options.large_commit_bytes();
        let (least, most) = (large / 16, large * 2);
        match self.rate {
            _ if self.is_simulated => least,
            Synced { seconds: 0.0, .. } => most,
            Synced { bytes, seconds } => ((bytes / seconds * FILE_SYNC_SECONDS) as usize).clamp(least, most),
        }
    }

    /// Chooses nothing unless the groups together make a large commit, because direct writes add a round of syncs.
    fn choose<'a>(&self, submissions: &'a mut [Submission]) -> Vec<(RaftGroupId, Candidate<'a>)> {
        let bytes_min = self.options.large_commit_bytes();
        if submissions.iter().map(Submission::len).sum::<usize>() < bytes_min {
            return Vec::new();
        }
        let mut groups: BTreeMap<RaftGroupId, Candidate<'a>> = BTreeMap::new();
        for Submission { group, frames, direct_target, .. } in submissions {
            let candidate = groups.entry(*group).or_default();
            candidate.drops_entries |= frames.iter().any(Frame::drops_entries);
            let Some(target) = direct_target else { continue };
            candidate.target = Some(target);
            for frame in frames.iter_mut().filter(|frame| frame.has_record_batch()) {
                candidate.bytes += frame.len();
                candidate.frames.push(frame);
            }
        }
        let group_bytes_min = self.group_bytes_min();
        groups.retain(|_, candidate| !candidate.drops_entries && candidate.bytes >= group_bytes_min);
        if groups.values().map(|candidate| candidate.bytes).sum::<usize>() < bytes_min {
            return Vec::new();
        }
        groups.into_iter().take(self.files_max()).collect()
    }

    /// Returns how many files can be synced within [`ADDED_LATENCY_MAX`].
    fn files_max(&self) -> usize {
        let latency = self.recent_syncs.into_iter().min().filter(|_| !self.is_simulated).unwrap_or_default();
        let rounds = ADDED_LATENCY_MAX.as_micros().checked_div(latency.as_micros());
        rounds.map_or(usize::MAX, |rounds| rounds as usize * CONCURRENT_SYNCS)
    }
}

/// Leaves out what the files themselves have cost. Otherwise, many small direct writes would make a fast disk look slow,
/// and so cause further ones.
fn transfer_seconds(took: Duration, files: usize) -> f64 {
    let seconds = took.as_secs_f64();
    (seconds - files as f64 * FILE_SYNC_SECONDS).max(seconds / CONCURRENT_SYNCS as f64)
}

/// Stages and syncs one group's batches. Returns `None` if they must go to the journal.
fn store(
    group: RaftGroupId,
    target: &dyn DirectTarget,
    entries: &[Entry],
) -> Result<Option<Stored>, SegmentError> {
    let began = Instant::now();
    let Some(staged) = target.stage(entries) else { return Ok(None) };
    let mut position = staged.position();
    let pointers = entries.iter().map(|Entry { id, payload }| {
        let Payload::Batch(batch) = payload else { unreachable!("only record batches are staged") };
        let pointer = BatchPointer::to(batch, staged.segment(), position);
        position = pointer.end();
        (!pointer.may_be_marker()).then(|| Frame::new(group, &Change::AppendStored(*id, pointer)))
    });
    let (pointers, copied) = (pointers.collect(), Instant::now());
    let synced = if mutant!(PointerBeforeSync) { Ok(()) } else { staged.sync() };
    match synced {
        Ok(()) => Ok(Some(Stored { pointers, copying: copied - began, syncing: copied.elapsed() })),
        // No descriptor was left for the directory, so no sync has failed.
        Err(error) if error.is_transient() => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_with_a_long_latency_takes_few_direct_writes_but_one_slow_sync_changes_nothing() {
        let files_after = |syncs_ms: [u64; 3]| {
            let mut writer = DirectWriter::new(JournalOptions::default(), false);
            syncs_ms.into_iter().for_each(|ms| writer.note_sync(0, Duration::from_millis(ms)));
            writer.files_max()
        };
        assert_eq!([[2, 2, 3000], [400; 3], [3000; 3]].map(files_after), [4000, 16, 0]);
    }

    #[test]
    fn a_saturated_disk_keeps_its_direct_writes() {
        let files_after = |sync_ms: u64| {
            let mut writer = DirectWriter::new(JournalOptions::default(), false);
            (0..3).for_each(|_| writer.note_sync(16 << 20, Duration::from_millis(sync_ms)));
            writer.files_max()
        };
        assert_eq!([1400, 3000].map(files_after), [usize::MAX, 0]);
    }

    #[test]
    fn a_slower_disk_takes_smaller_direct_writes() {
        let after_commits_at = |bytes_per_second: f64| {
            let mut writer = DirectWriter::new(JournalOptions::default(), false);
            for _ in 0..100 {
                writer.note_sync(1_000_000, Duration::from_secs_f64(1e6 / bytes_per_second));
                // A small commit shows the disk's latency, and not its rate.
                writer.note_sync(100, Duration::from_millis(2));
            }
            writer.group_bytes_min() >> 10
        };
        assert_eq!([10e6, 125e6, 3e9].map(after_commits_at), [16, 73, 512]);
        assert_eq!(DirectWriter::new(JournalOptions::default(), false).group_bytes_min(), 512 << 10);
    }
}
