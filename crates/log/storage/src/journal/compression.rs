//! Compresses record batches while the disk is slow. Each record goes to the journal and to a segment, so this
//! saves at most half of the bytes written.
//!
//! Slow syncs of large commit batches earn the time that compression may use. A fast disk earns none, and neither does a light
//! load. Batches that are cheaper to compress than to write earn time too.
//! `Compressor::add` limits both the credit and the debt to `BUDGET_SECONDS_MAX`.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use highwater_system::os::thread_cpu_time;

use super::frame::Frame;
use super::options::JournalOptions;

/// A smaller batch repeats too little of itself.
const FRAME_BYTES_MIN: usize = 2 << 10;
/// The segments take the other half of a disk, so this is one of about 160 MB/s. On a faster one, compressing JSON delays a
/// commit by more than it saves.
const SLOW_BYTES_PER_SECOND: f64 = 80e6;
/// What one core can checksum, copy and send to the device.
const WRITTEN_BYTES_PER_SECOND: f64 = 1e9;
/// The budget earns this share of the time by which a sync was slower than that.
const EARNED_SHARE: f64 = 0.5;
/// A fruitless attempt is charged this many times, so that encrypted or random values are only sampled.
const FRUITLESS_FACTOR: f64 = 32.0;
/// Time without a core is charged this many times: the node is then short of CPU time, rather than of bandwidth.
const PREEMPTED_FACTOR: f64 = 16.0;
/// Enough for the largest commit batch. After a stall of the disk or the thread, the budget is soon back to normal.
const BUDGET_SECONDS_MAX: f64 = 0.02;

pub(super) struct Compressor {
    /// Set once the store has been recovered.
    pub(super) is_allowed: Arc<AtomicBool>,
    commit_bytes_min: usize,
    /// In seconds. `None` is without limit, for a simulated disk, whose contents must not depend on a real clock.
    budget: Option<f64>,
    /// Bytes written for the latest commit batch, if it was large and has not been synced yet.
    unsynced_bytes: Option<usize>,
}

impl Compressor {
    pub(super) fn new(options: &JournalOptions, is_simulated: bool) -> Self {
        Self {
            is_allowed: Arc::default(),
            commit_bytes_min: options.large_commit_bytes(),
            budget: (!is_simulated).then_some(0.0),
            unsynced_bytes: None,
        }
    }

    /// Compresses as many frames of a commit batch of `len` bytes as the budget allows. Returns the number of bytes saved.
    pub(super) fn compress(&mut self, frames: &mut [Cow<'_, Frame>], len: usize) -> usize {
        self.unsynced_bytes = None;
        if len < self.commit_bytes_min || !self.is_allowed.load(Relaxed) {
            return 0;
        }
        let mut saved = 0;
        for frame in frames.iter_mut().filter(|frame| frame.is_plain_batch && frame.len() >= FRAME_BYTES_MIN) {
            if self.budget.is_some_and(|budget| budget <= 0.0) {
                break;
            }
            let (compressed, running, preempted) = timed(|| frame.compressed());
            let shrunk = compressed.as_ref().map_or(0, |compressed| frame.len() - compressed.len());
            self.add(-charge(shrunk, running, preempted));
            saved += shrunk;
            if let Some(compressed) = compressed {
                *frame = Cow::Owned(compressed);
            }
        }
        self.unsynced_bytes = Some(len - saved);
        saved
    }

    pub(super) fn note_sync(&mut self, took: Duration) {
        let Some(bytes) = self.unsynced_bytes.take() else { return };
        let on_fast_disk = seconds_for(bytes, SLOW_BYTES_PER_SECOND);
        self.add((took.as_secs_f64() - on_fast_disk).max(0.0) * EARNED_SHARE);
    }

    fn add(&mut self, seconds: f64) {
        self.budget =
            self.budget.map(|budget| (budget + seconds).clamp(-BUDGET_SECONDS_MAX, BUDGET_SECONDS_MAX));
    }
}

/// Returns the seconds that an attempt takes from the budget. They are negative if it has saved CPU time.
fn charge(saved_bytes: usize, running: Duration, preempted: Duration) -> f64 {
    let net = running.as_secs_f64() - seconds_for(saved_bytes, WRITTEN_BYTES_PER_SECOND);
    if net < 0.0 {
        return net;
    }
    (net + preempted.as_secs_f64() * PREEMPTED_FACTOR) * if saved_bytes > 0 { 1.0 } else { FRUITLESS_FACTOR }
}

fn seconds_for(bytes: usize, bytes_per_second: f64) -> f64 {
    f64::from(u32::try_from(bytes).unwrap_or(u32::MAX)) / bytes_per_second
}

/// Returns the result of `work`, its CPU time, and its time without a core.
fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration, Duration) {
    let (cpu_before, began) = (thread_cpu_time(), Instant::now());
    let result = work();
    let (elapsed, running) = (began.elapsed(), thread_cpu_time().saturating_sub(cpu_before));
    (result, running, elapsed.saturating_sub(running))
}

#[cfg(test)]
mod tests {
    use highwater_records::{BatchBuilder, StampedBatch};
    use highwater_types::{RaftGroupId, RaftIndex, Term, TimestampMs};

    use super::*;
    use crate::entry::{Entry, LogId, Payload};
    use crate::journal::frame::Change;

    /// Commits a value of this size twice, and returns whether the second one was compressed.
    fn compresses(value_bytes: usize, sync: Duration) -> bool {
        let mut builder = BatchBuilder::new();
        builder.append(None, Some(&vec![7; value_bytes]), &[], TimestampMs(1)).unwrap();
        let payload = Payload::Batch(StampedBatch::from_batch(builder.build().unwrap()));
        let entry = Entry { id: LogId { term: Term(1), index: RaftIndex(1) }, payload };
        let frame = Frame::new(RaftGroupId::Metadata, &Change::Append(entry));
        let mut compressor = Compressor::new(&JournalOptions::default(), false);
        compressor.is_allowed.store(true, Relaxed);
        assert_eq!(compressor.compress(&mut [Cow::Borrowed(&frame)], frame.len()), 0);
        compressor.note_sync(sync);
        compressor.compress(&mut [Cow::Borrowed(&frame)], frame.len()) > 0
    }

    #[test]
    fn only_large_commits_to_a_slow_disk_are_compressed() {
        assert!(compresses(500_000, Duration::from_millis(10)));
        assert!(!compresses(500_000, Duration::from_millis(4)), "syncs of 125 MB/s");
        assert!(!compresses(50_000, Duration::from_millis(10)), "a light load");
    }

    #[test]
    fn a_busy_node_goes_on_compressing_only_what_is_cheaper_to_compress_than_to_write() {
        let preempted = Duration::from_millis(3);
        assert!(charge(990_000, Duration::from_micros(300), preempted) < 0.0, "a repeated value");
        assert!(charge(750_000, Duration::from_millis(2), preempted) > BUDGET_SECONDS_MAX, "JSON");
        assert!(charge(0, Duration::from_millis(1), Duration::ZERO) > BUDGET_SECONDS_MAX, "random values");
    }
}
