//! Tracks the corrupt data on this node and counts repairs. Also counts the corrupt segments found by the
//! scrub, a background task that reads all segments.
//!
//! A corrupt replica is either quarantined as a whole, or only its corrupt segments are unreadable.
//! [`crate::upkeep`] finds and repairs corrupt segments.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_consensus::{RaftGroup, ScrubObserver};
use highwater_controller::MetadataImage;
use highwater_storage::segment::DamagedSegment;
use highwater_types::{Gather as _, Offset, PartitionId, PartitionIndex, TimestampMs, TopicName};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::LocalReplicas;

/// Corruption found and repaired since the node started.
#[derive(Debug, Default)]
pub struct Damage {
    /// Notified when the scrub or a reader finds corruption.
    found: Notify,
    scrubbed_bytes: AtomicU64,
    scrub_rounds: AtomicU64,
    scrub_findings: AtomicU64,
    /// `None` while the scrub is off.
    scrub_passed_at: Mutex<Option<TimestampMs>>,
    repaired_segments: AtomicU64,
    repaired_bytes: AtomicU64,
    fetched_bytes: AtomicU64,
    failed_repairs: AtomicU64,
    /// Size of the data in `quarantine/`, as last measured.
    pub set_aside_bytes: AtomicU64,
    /// Error from the last failed repair of each segment, keyed by the partition and the segment's first
    /// offset.
    failures: Mutex<BTreeMap<(PartitionId, Offset), String>>,
    /// What each quarantined replica waits for.
    obstacles: Mutex<BTreeMap<PartitionId, String>>,
    /// The end of each range of lost messages that has been logged.
    skipped: Mutex<BTreeSet<(PartitionId, Offset)>>,
}

impl ScrubObserver for Damage {
    fn add_scrubbed(&self, bytes: u64, is_damaged: bool) {
        self.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
        if is_damaged {
            self.scrub_findings.fetch_add(1, Ordering::Relaxed);
            self.found.notify_one();
        }
    }

    fn note_scrub_pass(&self, ended_at: TimestampMs) {
        *self.scrub_passed_at.lock() = Some(ended_at);
    }

    fn add_scrub_round(&self) {
        self.scrub_rounds.fetch_add(1, Ordering::Relaxed);
    }
}

impl Damage {
    /// Wakes the repair task.
    pub fn notify_found(&self) {
        self.found.notify_one();
    }

    /// Waits until the scrub or a reader finds corruption. Cancel-safe.
    pub(crate) async fn wait_for_found(&self) {
        self.found.notified().await;
    }

    /// Counts a repaired segment. `fetched_bytes` of its `size_bytes` came from other replicas.
    pub(crate) fn add_repaired(&self, id: PartitionId, base: Offset, size_bytes: u64, fetched_bytes: u64) {
        self.repaired_segments.fetch_add(1, Ordering::Relaxed);
        self.repaired_bytes.fetch_add(size_bytes, Ordering::Relaxed);
        self.fetched_bytes.fetch_add(fetched_bytes, Ordering::Relaxed);
        self.failures.lock().remove(&(id, base));
    }

    /// Counts a failed repair and stores its reason. Returns true if the reason differs from that of the
    /// previous attempt.
    pub(crate) fn add_failed_repair(&self, id: PartitionId, base: Offset, reason: &str) -> bool {
        self.failed_repairs.fetch_add(1, Ordering::Relaxed);
        let known = self.failures.lock().insert((id, base), reason.to_owned());
        known.as_deref() != Some(reason)
    }

    /// Remembers why a replica stays quarantined, and logs a new reason.
    pub fn note_obstacle(&self, id: PartitionId, reason: String) {
        if self.obstacles.lock().insert(id, reason.clone()).as_ref() != Some(&reason) {
            tracing::warn!(partition = %id, reason, "a damaged replica cannot be repaired yet");
        }
    }

    /// Logs once that a queue goes on without these messages.
    pub fn note_skipped(&self, id: PartitionId, topic: &TopicName, offsets: Range<Offset>) {
        if self.skipped.lock().insert((id, offsets.end)) {
            tracing::error!(
                %topic, partition = %id.index, from = %offsets.start, below = %offsets.end,
                "messages are damaged and have no other replica; consumers get the ones behind them: publish the lost ones \
                 again, or restore them from a backup"
            );
        }
    }

    pub fn retain_obstacles(&self, quarantined: &BTreeSet<PartitionId>) {
        self.obstacles.lock().retain(|id, _| quarantined.contains(id));
    }

    /// Forgets the repair errors and the lost messages of partitions that are no longer corrupt.
    pub(crate) fn retain_failures(&self, damaged: &BTreeSet<PartitionId>) {
        self.failures.lock().retain(|(id, _), _| damaged.contains(id));
        self.skipped.lock().retain(|(id, _)| damaged.contains(id));
    }
}

/// Corruption in one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaDamage {
    /// Description of the corruption, including its repair status.
    pub(crate) reason: String,
    /// Unreadable offset ranges. Starts are inclusive, ends exclusive.
    pub(crate) ranges: Vec<(Offset, Offset)>,
}

/// Corruption and repair metrics of this node, and the transfer volume of replicas that are catching up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DamageMetrics {
    /// Number of bytes read by the scrub.
    pub scrubbed_bytes: u64,
    /// Number of complete scrub passes over all segments.
    pub scrub_rounds: u64,
    /// Number of corrupt segments found by the scrub.
    pub scrub_findings: u64,
    /// Time since the last complete scrub pass, or since the first one began. 0 if the scrub is off.
    pub scrub_age_seconds: u64,
    /// Number of quarantined replicas.
    pub quarantined_partitions: u64,
    /// Number of segments that are currently corrupt.
    pub quarantined_segments: u64,
    /// Total size of the segments that are currently corrupt, in bytes.
    pub quarantined_bytes: u64,
    /// Number of repaired segments.
    pub repaired_segments: u64,
    /// Total size of the repaired segments, in bytes.
    pub repaired_bytes: u64,
    /// Portion of `repaired_bytes` that was fetched from other replicas.
    pub fetched_bytes: u64,
    /// Number of failed attempts to repair a segment.
    pub failed_repairs: u64,
    /// Number of bytes transferred for repairs and for replicas that are catching up. Both share one bandwidth
    /// limit.
    pub caught_up_bytes: u64,
}

/// A partition whose replica on this node is corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedPartition {
    /// Name of the topic.
    pub topic: String,
    /// Index of the partition.
    pub index: PartitionIndex,
    /// Number of corrupt segments in the replica.
    pub segments: u64,
    /// Whether the partition has no other replica, from which this one could be repaired.
    pub is_only_replica: bool,
}

impl LocalReplicas {
    /// Returns the corruption tracker.
    pub fn damage(&self) -> &Arc<Damage> {
        &self.damage
    }

    /// Returns the corruption and repair counters.
    pub fn damage_metrics(&self) -> DamageMetrics {
        let damage = &self.damage;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let quarantined = self.quarantined().len();
        let segments: Vec<DamagedSegment> =
            self.groups_with_damage().flat_map(|(_, group)| damaged_segments(&group)).collect();
        DamageMetrics {
            scrubbed_bytes: read(&damage.scrubbed_bytes),
            scrub_rounds: read(&damage.scrub_rounds),
            scrub_findings: read(&damage.scrub_findings),
            scrub_age_seconds: damage
                .scrub_passed_at
                .lock()
                .map_or(0, |at| self.clock.now().0.saturating_sub(at.0).max(0).unsigned_abs() / 1000),
            quarantined_partitions: quarantined as u64,
            quarantined_segments: segments.len() as u64,
            quarantined_bytes: segments.iter().map(|segment| segment.size_bytes).sum(),
            repaired_segments: read(&damage.repaired_segments),
            repaired_bytes: read(&damage.repaired_bytes),
            fetched_bytes: read(&damage.fetched_bytes),
            failed_repairs: read(&damage.failed_repairs),
            caught_up_bytes: self.host.catch_up().used_bytes(),
        }
    }

    /// Returns the running replicas that have corrupt segments.
    pub(crate) fn groups_with_damage(&self) -> impl Iterator<Item = (PartitionId, RaftGroup)> {
        let is_damaged = |group: &RaftGroup| {
            group.log().segments().is_some_and(|segments| segments.is_damaged())
                || !group.log().history().damaged().is_empty()
        };
        self.groups().into_iter().filter(move |(_, group)| is_damaged(group))
    }

    /// Returns the partitions whose replica on this node is quarantined or has corrupt segments.
    pub fn damaged_partitions(&self, image: &MetadataImage) -> Vec<DamagedPartition> {
        let damaged = self.damaged_replicas().into_iter().filter_map(|(id, _)| {
            let topic = image.topic(id.topic)?.name.as_str().to_owned();
            let segments = self.group(id).map_or(0, |group| damaged_segments(&group).len() as u64);
            let is_only_replica = image.partition(id)?.holders().count() == 1;
            Some(DamagedPartition { topic, index: id.index, segments, is_only_replica })
        });
        damaged.collect()
    }

    /// Returns the corruption in this node's replica of a partition, if any.
    pub(crate) fn damage_of(&self, id: PartitionId) -> Option<ReplicaDamage> {
        let damaged = self.group(id).map(|group| damaged_segments(&group)).unwrap_or_default();
        let lost = self.group(id).map(|group| group.log().lost_batches()).unwrap_or_default();
        let lost = lost.iter().map(|batch| (batch.offsets.start, batch.offsets.end));
        let ranges = damaged.iter().map(|segment| (segment.base, segment.next)).chain(lost).collect();
        let reason = match self.quarantine_reason(id) {
            Some(reason) => match self.damage.obstacles.lock().get(&id) {
                Some(obstacle) => format!("{reason}; it is not repaired yet: {obstacle}"),
                None => reason,
            },
            None => self.describe_damage(id, damaged.first()?),
        };
        Some(ReplicaDamage { reason, ranges })
    }

    /// Describes a corrupt segment for operators.
    fn describe_damage(&self, id: PartitionId, segment: &DamagedSegment) -> String {
        let failures = self.damage.failures.lock();
        let repair = match failures.get(&(id, segment.base)) {
            Some(reason) => format!("it is not repaired yet: {reason}"),
            None => "a repair from other replicas is being tried".to_owned(),
        };
        let DamagedSegment { file, position, damage, .. } = segment;
        format!("{} is damaged at position {position}: {damage}; {repair}", file.display())
    }

    /// Returns all corrupt replicas on this node, each with a description of the corruption.
    pub fn damaged_replicas(&self) -> Vec<(PartitionId, String)> {
        let quarantined = self.quarantined().into_iter().map(|(id, _)| id);
        let ids: BTreeSet<PartitionId> =
            quarantined.chain(self.groups_with_damage().map(|(id, _)| id)).gather();
        ids.into_iter().filter_map(|id| Some((id, self.damage_of(id)?.reason))).collect()
    }
}

/// Returns the corrupt segments in a Raft group's log.
pub(crate) fn damaged_segments(group: &RaftGroup) -> Vec<DamagedSegment> {
    group.log().damaged()
}
