//! Learns from the syncs how fast the disk is, and derives which direct writes are worthwhile.
//!
//! A direct write saves writing a batch twice, but costs the sync of one more file. It pays if the disk needs longer for
//! the bytes than for the sync.

use std::time::Duration;

use super::options::JournalOptions;

/// What the sync of one more file costs. It takes about three of the 3,000 operations that a cloud's disk allows in a
/// second, and the alternative writes the bytes at half of the disk's rate.
const FILE_SYNC_SECONDS: f64 = 0.0006;
/// A cloud's disk reaches its rate only with several requests at a time.
pub(super) const CONCURRENT_SYNCS: usize = 8;
/// Time that a direct write may wait for the latency of other syncs. With 24 files and a second for each sync, its
/// replica would otherwise miss the leader's deadline.
const ADDED_LATENCY_MAX: Duration = Duration::from_secs(1);
/// What a small, saturated disk leaves to the journal. The time for a sync's bytes at this rate is no latency. If it were,
/// such a disk would stop direct writes, which would keep its syncs long.
const SATURATED_BYTES_PER_SECOND: f64 = 10e6;
/// Weight of the earlier samples in the disk's rate. A throttled disk passes single commits at once.
const RATE_MEMORY: f64 = 0.95;
/// Direct writes make one sample once they add up to this many large commits.
const LARGE_COMMITS_PER_SAMPLE: usize = 4;

pub(super) struct DiskRate {
    large_commit_bytes: usize,
    /// The contents of a simulated disk must not depend on a real clock.
    is_simulated: bool,
    /// Decaying sums over the recent samples.
    recent: Synced,
    /// The direct writes since their last sample.
    direct: Synced,
    /// Durations of the journal's last syncs, less the time for their bytes. The shortest is the disk's latency.
    journal_syncs: [Duration; 3],
}

/// Bytes, and the time that their syncs took.
#[derive(Default, Clone, Copy)]
struct Synced {
    bytes: f64,
    seconds: f64,
}

impl DiskRate {
    pub(super) fn new(options: &JournalOptions, is_simulated: bool) -> Self {
        let (recent, direct, journal_syncs) = Default::default();
        Self { large_commit_bytes: options.large_commit_bytes(), is_simulated, recent, direct, journal_syncs }
    }

    pub(super) fn note_journal_sync(&mut self, bytes: usize, took: Duration) {
        self.journal_syncs.rotate_right(1);
        self.journal_syncs[0] =
            took.saturating_sub(Duration::from_secs_f64(bytes as f64 / SATURATED_BYTES_PER_SECOND));
        // A small commit shows the disk's latency, and not its rate.
        if bytes >= self.large_commit_bytes {
            self.add_sample(Synced { bytes: bytes as f64, seconds: took.as_secs_f64() });
        }
    }

    /// `syncs` is the number of direct writes that have shared the disk, including this one.
    pub(super) fn note_direct_sync(&mut self, bytes: usize, took: Duration, syncs: usize) {
        // Leaves out what the file itself has cost. Otherwise, many small direct writes would make a fast disk look slow,
        // and so cause further ones.
        let share = took.as_secs_f64() / syncs as f64;
        self.direct.seconds += (share - FILE_SYNC_SECONDS).max(share / CONCURRENT_SYNCS as f64);
        self.direct.bytes += bytes as f64;
        if self.direct.bytes >= (self.large_commit_bytes * LARGE_COMMITS_PER_SAMPLE) as f64 {
            let sample = std::mem::take(&mut self.direct);
            self.add_sample(sample);
        }
    }

    fn add_sample(&mut self, sample: Synced) {
        self.recent.bytes = self.recent.bytes * RATE_MEMORY + sample.bytes;
        self.recent.seconds = self.recent.seconds * RATE_MEMORY + sample.seconds;
    }

    /// Returns how many bytes a group needs for a direct write: by default 16 KiB at 25 MB/s, and at most 512 KiB.
    pub(super) fn direct_bytes_min(&self) -> usize {
        let (least, most) = (self.large_commit_bytes / 16, self.large_commit_bytes * 2);
        match self.recent {
            _ if self.is_simulated => least,
            Synced { seconds: 0.0, .. } => most,
            Synced { bytes, seconds } => ((bytes / seconds * FILE_SYNC_SECONDS) as usize).clamp(least, most),
        }
    }

    /// Returns how many files can be synced within [`ADDED_LATENCY_MAX`].
    pub(super) fn files_max(&self) -> usize {
        let latency = self.journal_syncs.into_iter().min().filter(|_| !self.is_simulated).unwrap_or_default();
        let rounds = ADDED_LATENCY_MAX.as_micros().checked_div(latency.as_micros());
        rounds.map_or(usize::MAX, |rounds| rounds as usize * CONCURRENT_SYNCS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate_after(syncs: impl IntoIterator<Item = (usize, Duration)>) -> DiskRate {
        let mut rate = DiskRate::new(&JournalOptions::default(), false);
        syncs.into_iter().for_each(|(bytes, took)| rate.note_journal_sync(bytes, took));
        rate
    }

    #[test]
    fn a_disk_with_a_long_latency_takes_few_direct_writes_but_one_slow_sync_changes_nothing() {
        let files_after =
            |syncs_ms: [u64; 3]| rate_after(syncs_ms.map(|ms| (0, Duration::from_millis(ms)))).files_max();
        assert_eq!([[2, 2, 3000], [400; 3], [3000; 3]].map(files_after), [4000, 16, 0]);
    }

    #[test]
    fn a_saturated_disk_keeps_its_direct_writes() {
        let files_after = |sync_ms| rate_after([(16 << 20, Duration::from_millis(sync_ms)); 3]).files_max();
        assert_eq!([1400, 3000].map(files_after), [usize::MAX, 0]);
    }

    #[test]
    fn a_slower_disk_takes_smaller_direct_writes() {
        let after_commits_at = |bytes_per_second: f64| {
            let large = (1_000_000, Duration::from_secs_f64(1e6 / bytes_per_second));
            rate_after([large, (100, Duration::from_millis(2))].repeat(100)).direct_bytes_min() >> 10
        };
        assert_eq!([10e6, 125e6, 3e9].map(after_commits_at), [16, 73, 512]);
        assert_eq!(rate_after([]).direct_bytes_min(), 512 << 10);
    }

    #[test]
    fn direct_writes_that_share_a_disk_do_not_make_it_look_slower() {
        let after_syncs = |together: usize| {
            let (mut rate, alone) = (rate_after([]), Duration::from_micros(8600));
            (0..100).for_each(|_| rate.note_direct_sync(1_000_000, alone * together as u32, together));
            rate.direct_bytes_min() >> 10
        };
        assert_eq!([1, 8].map(after_syncs), [73; 2]);
    }
}
