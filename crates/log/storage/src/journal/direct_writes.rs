//! Stage 3, bypass: decides which record batches bypass the journal, and puts pointers in their place.
//!
//! A batch in the journal reaches the disk twice, because its segment needs it too. A *direct write* goes only to the
//! segment, but costs a sync of that file. It pays if the disk needs longer for the bytes than for the sync. Commit
//! batches grow when the disk is the limit, which is also when the saving matters.
//!
//! `DirectWriter::write` replaces a frame only after its sync has succeeded. A batch and the name of its file are thus
//! durable before its pointer is written (R26).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use highwater_types::{FilePosition, RaftGroupId, mutant};

use super::batch_pointer::BatchPointer;
use super::error::JournalError;
use super::frame::{Change, Frame};
use super::options::JournalOptions;
use super::submission::Submission;
use crate::entry::{Entry, Payload};
use crate::segment::{SegmentError, StagedBatches};

/// What the sync of one more file adds to a commit. It takes about three of the 3,000 operations that a cloud's disk
/// allows in a second, and the alternative writes the bytes at half of the disk's rate.
const FILE_SYNC_SECONDS: f64 = 0.0006;
/// A cloud's disk reaches its rate only with several requests at a time.
const CONCURRENT_SYNCS_MAX: usize = 8;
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

/// Batches that are in their segment, and the frames that still have them.
struct Written<'a> {
    group: RaftGroupId,
    frames: Vec<&'a mut Frame>,
    entries: Vec<Entry>,
    staged: StagedBatches,
}

impl DirectWriter {
    pub(super) fn new(options: JournalOptions, is_simulated: bool) -> Self {
        let (rate, current, recent_syncs) = Default::default();
        Self { is_allowed: Arc::default(), options, is_simulated, rate, current, recent_syncs }
    }

    /// Makes large record batches durable in their segments, and replaces their frames. Returns the number of bytes by
    /// which the submissions have shrunk. `live_bytes` is the size of the journal.
    ///
    /// # Errors
    /// Returns an error if a sync fails (R2). After any other failure, the frame keeps its batch.
    pub(super) fn write(
        &mut self,
        submissions: &mut [Submission],
        live_bytes: u64,
    ) -> Result<usize, JournalError> {
        self.current = Synced::default();
        if !self.is_allowed.load(Relaxed) || live_bytes > self.options.direct_live_bytes_max() {
            return Ok(0);
        }
        let written: Vec<Written<'_>> = self.choose(submissions).into_iter().filter_map(stage).collect();
        if written.is_empty() {
            return Ok(0);
        }
        let began = Instant::now();
        let outcomes = self.sync(written.iter().map(|written| &written.staged).collect());
        let seconds = transfer_seconds(began.elapsed(), outcomes.len());
        let mut saved = 0;
        for (written, outcome) in written.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => saved += written.replace_frames(),
                // No descriptor was left for the directory, so no sync has failed.
                Err(error) if error.is_transient() => {}
                Err(error) => return Err(JournalError::SegmentSync(Arc::new(error))),
            }
        }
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
        rounds.map_or(usize::MAX, |rounds| rounds as usize * CONCURRENT_SYNCS_MAX)
    }

    fn sync(&self, files: Vec<&StagedBatches>) -> Vec<Result<(), SegmentError>> {
        let (next, outcomes) = (AtomicUsize::new(0), files.iter().map(|_| OnceLock::new()).collect::<Vec<_>>());
        let sync_the_rest = || {
            while let place = next.fetch_add(1, Relaxed)
                && let Some(file) = files.get(place)
            {
                outcomes[place].get_or_init(|| if mutant!(PointerBeforeSync) { Ok(()) } else { file.sync() });
            }
        };
        let threads = if self.is_simulated { 1 } else { files.len().min(CONCURRENT_SYNCS_MAX) };
        thread::scope(|scope| {
            for _ in 1..threads {
                // If the system has no further thread, the others do its share.
                let _ = thread::Builder::new().name("segment-sync".into()).spawn_scoped(scope, sync_the_rest);
            }
            sync_the_rest();
        });
        outcomes.into_iter().map(|outcome| outcome.into_inner().expect("each file was taken")).collect()
    }
}

/// Leaves out what the files themselves have cost. Otherwise, many small direct writes would make a fast disk look slow,
/// and so cause further ones.
fn transfer_seconds(took: Duration, files: usize) -> f64 {
    let seconds = took.as_secs_f64();
    (seconds - files as f64 * FILE_SYNC_SECONDS).max(seconds / CONCURRENT_SYNCS_MAX as f64)
}

fn stage((group, Candidate { target, frames, .. }): (RaftGroupId, Candidate<'_>)) -> Option<Written<'_>> {
    let entries: Vec<Entry> = frames.iter().map(|frame| frame.record_batch()).collect::<Option<_>>()?;
    let staged = target?.upgrade()?.stage(&entries)?;
    Some(Written { group, frames, entries, staged })
}

impl Written<'_> {
    /// Returns the number of bytes saved.
    fn replace_frames(self) -> usize {
        let (mut position, mut saved): (FilePosition, usize) = (self.staged.position(), 0);
        for (frame, Entry { id, payload }) in self.frames.into_iter().zip(self.entries) {
            let Payload::Batch(batch) = payload else { unreachable!("only record batches are staged") };
            let pointer = BatchPointer::to(&batch, self.staged.segment(), position);
            position = pointer.end();
            if pointer.may_be_marker() {
                continue;
            }
            let replaced = std::mem::replace(frame, Frame::new(self.group, &Change::AppendStored(id, pointer)));
            saved += replaced.len() - frame.len();
        }
        saved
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
