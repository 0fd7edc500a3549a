//! The scrub reads all records on this node in passes, at a limited rate, to find corruption while other replicas
//! still have an intact copy.
//!
//! A pass always ends. It reads only what a partition had when its turn began, and it continues after a restart.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::directory::scrub_progress::ScrubProgress;
use highwater_storage::disk::blocking;
use highwater_storage::segment::{ScrubStep, SegmentScrub};
use highwater_types::limits::{SCRUB_BYTES_PER_SECOND, SCRUB_PERIOD_SECONDS};
use highwater_types::{Clock, Offset, PartitionId, RaftGroupId, TimestampMs};
use tokio::time::{Instant, sleep};

use crate::raft_host::RaftHost;
use crate::throttle::Throttle;

/// Maximum number of bytes to read before waiting for the throttle again.
const TURN_BYTES: u64 = 256 << 10;
/// Delay between two passes over all segments.
const PASS_PAUSE: Duration = Duration::from_secs(60);
/// A node with thousands of replicas pauses longer. Each costs CPU time, however few bytes it has.
const PAUSE_PER_REPLICA: Duration = Duration::from_millis(200);
/// Saving costs no sync, and even a node that restarts often gets ahead.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the rate follows the stored bytes. Counting them visits every replica.
const RATE_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Learns what the scrub does.
pub trait ScrubObserver: Send + Sync {
    /// Counts `bytes` as read. If `is_damaged`, a file has been marked corrupt and needs a repair.
    fn add_scrubbed(&self, bytes: u64, is_damaged: bool);
    /// Counts a complete pass.
    fn add_scrub_round(&self);
    /// Tells when the last complete pass ended, also if an earlier process ran it.
    fn note_scrub_pass(&self, ended_at: TimestampMs);
}

struct Scrub {
    host: Arc<RaftHost>,
    observer: Arc<dyn ScrubObserver>,
    clock: Arc<dyn Clock>,
    /// `scrub.rate`.
    bytes_per_second: u64,
    throttle: Throttle,
    progress: ScrubProgress,
    save_at: Instant,
    set_rate_at: Instant,
}

/// Runs passes until the future is dropped.
pub async fn scrub(
    host: Arc<RaftHost>,
    observer: Arc<dyn ScrubObserver>,
    clock: Arc<dyn Clock>,
    bytes_per_second: u64,
) {
    let disk = Arc::clone(host.store().disk());
    let loaded = blocking(&**host.store().disk(), move || ScrubProgress::load(&*disk)).await;
    let progress = loaded.unwrap_or(ScrubProgress { position: None, passed_at: clock.now() });
    observer.note_scrub_pass(progress.passed_at);
    let (throttle, now) = (Throttle::new(bytes_per_second), Instant::now());
    let mut scrub = Scrub {
        host,
        observer,
        clock,
        bytes_per_second,
        throttle,
        progress,
        save_at: now + SAVE_INTERVAL,
        set_rate_at: now,
    };
    loop {
        scrub.finish_pass().await;
        let replicas = u32::try_from(scrub.host.store().groups().len()).unwrap_or(u32::MAX);
        sleep(PASS_PAUSE.max(PAUSE_PER_REPLICA * replicas)).await;
    }
}

impl Scrub {
    async fn finish_pass(&mut self) {
        let resumed = self.progress.position.clone();
        if let Some((id, offsets)) = resumed.clone() {
            self.scrub_partition(id, offsets).await;
        }
        let of_partition = |id| if let RaftGroupId::Partition(partition) = id { Some(partition) } else { None };
        let mut ids: Vec<_> = self.host.store().groups().into_iter().filter_map(of_partition).collect();
        ids.retain(|id| resumed.as_ref().is_none_or(|(done, _)| id > done));
        ids.sort_unstable();
        for id in ids {
            let end = self
                .host
                .group(RaftGroupId::Partition(id))
                .and_then(|group| Some(group.log().segments()?.next_offset()));
            self.scrub_partition(id, Offset::ZERO..end.unwrap_or(Offset::ZERO)).await;
        }
        self.progress = ScrubProgress { position: None, passed_at: self.clock.now() };
        self.save().await;
        self.observer.note_scrub_pass(self.progress.passed_at);
        self.observer.add_scrub_round();
    }

    async fn scrub_partition(&mut self, id: PartitionId, offsets: Range<Offset>) {
        self.scrub_history(id, offsets.clone()).await;
        let Range { start: mut from, end } = offsets;
        // The replica is looked up again for each segment, because it may have been removed from this node.
        while from < end {
            let scrub = self
                .host
                .group(RaftGroupId::Partition(id))
                .and_then(|group| group.log().segments()?.scrub(from));
            let Some(scrub) = scrub else { return };
            from = scrub.next();
            self.scrub_segment(id, scrub, end).await;
        }
    }

    /// Every read of a history file verifies it.
    async fn scrub_history(&mut self, id: PartitionId, Range { start: mut from, end }: Range<Offset>) {
        while let Some(group) = self
            .host
            .group(RaftGroupId::Partition(id))
            .filter(|group| from < group.log().history().end().min(end))
        {
            self.note_position(id, from..end).await;
            let (log, turn) = (Arc::clone(group.log()), self.throttle.turn().await);
            match blocking(group.log().disk(), move || log.read_records(from, TURN_BYTES as usize)).await {
                Ok(read) => {
                    turn.used(read.bytes as u64);
                    self.observer.add_scrubbed(read.bytes as u64, false);
                    from = read.next_offset;
                }
                Err(_) => {
                    let Some(file) = group.log().history().damaged().into_iter().find(|file| file.next > from)
                    else {
                        return;
                    };
                    self.observer.add_scrubbed(0, true);
                    from = file.next;
                }
            }
        }
    }

    async fn scrub_segment(&mut self, id: PartitionId, mut scrub: SegmentScrub, end: Offset) {
        while scrub.position() < end {
            self.note_position(id, scrub.position()..end).await;
            let turn = self.throttle.turn().await;
            let step;
            (step, scrub) =
                blocking(&**self.host.store().disk(), move || (scrub.step(TURN_BYTES), scrub)).await;
            match step {
                Ok(ScrubStep { bytes, is_done, is_damaged }) => {
                    turn.used(bytes);
                    self.observer.add_scrubbed(bytes, is_damaged);
                    if is_done {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(partition = %id, segment = %scrub.base(), %error, "a segment could not be scrubbed; the next round tries again");
                    return;
                }
            }
        }
    }

    async fn note_position(&mut self, id: PartitionId, left: Range<Offset>) {
        self.progress.position = Some((id, left));
        if Instant::now() >= self.set_rate_at {
            let store = self.host.store();
            let stored_bytes =
                store.groups().into_iter().filter_map(|id| store.group(id)).map(|log| log.size_bytes()).sum();
            self.throttle.set(rate(self.bytes_per_second, stored_bytes));
            self.set_rate_at = Instant::now() + RATE_INTERVAL;
        }
        if Instant::now() >= self.save_at {
            self.save().await;
        }
    }

    async fn save(&mut self) {
        let store = self.host.store();
        let (disk, progress) = (Arc::clone(store.disk()), self.progress.clone());
        if let Err(error) = blocking(&**store.disk(), move || progress.save(&*disk)).await {
            tracing::debug!(%error, "after a restart, the scrub would repeat some of its work");
        }
        self.save_at = Instant::now() + SAVE_INTERVAL;
    }
}

/// Raises the rate so that a pass fits into its period. The pauses get half of that, and leave the rest to the reads
/// and to growth. An operator who has lowered the rate wants to spare the disk, so that rate stays.
fn rate(configured: u64, stored_bytes: u64) -> u64 {
    match configured < SCRUB_BYTES_PER_SECOND {
        true => configured,
        false => configured.max(stored_bytes / (SCRUB_PERIOD_SECONDS / 2)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_node_scrubs_faster_unless_its_operator_has_lowered_the_rate() {
        assert_eq!(rate(8 << 20, 1 << 40), 8 << 20);
        assert_eq!(rate(8 << 20, 12 << 40) >> 20, 20);
        assert_eq!(rate(1 << 20, 12 << 40), 1 << 20);
    }
}
