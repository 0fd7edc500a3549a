//! Compacts this node's replicas up to their goals, and erases the journal when an operator has asked.
//!
//! A large machine runs several passes at a time, which share the limits on memory and bandwidth.
//! A failure affects only its partition, which is tried again later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_consensus::Throttle;
use highwater_partition::Partition;
use highwater_storage::disk::blocking;
use highwater_storage::history::{CleanerStatus, HistoryError, Pass, PassPlan};
use highwater_types::dynamic_settings::{CLEANER_MEMORY, CLEANER_RATE};
use highwater_types::{Offset, PartitionId, Random, parallelism};
use tokio::time::{Instant, sleep, timeout};

use super::SETTLE;
use super::checkpoints::Checkpoints;
use crate::cluster::Cluster;
use crate::replicas::LocalReplicas;

/// Once the new files add up to this size, checkpoints free those that they replace. Less waits for the next maintenance.
const UNRELEASED_BYTES_MAX: u64 = 32 << 20;
/// After a failed pass, a partition waits this many times as long as the pass took. Others get most of the cleaner's time.
const RETRY_FACTOR: u32 = 4;
/// Each question about a replica's progress wakes the cleaner, and a round may take checkpoints.
const ROUND_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Cleaner {
    cluster: Arc<Cluster>,
    replicas: Arc<LocalReplicas>,
    random: Arc<dyn Random>,
    checkpoints: Checkpoints,
    /// On a small node, this lowers the default of `log.cleaner.dedupe.buffer.size`.
    default_bytes_max: usize,
    throttle: Throttle,
    retry_at: BTreeMap<PartitionId, Instant>,
    unreleased_bytes: AtomicU64,
}

/// How a pass has ended.
#[derive(PartialEq)]
enum Outcome {
    Cleaned,
    Outdated,
    Failed { partition: PartitionId, at: Instant, took: Duration },
}

impl Cleaner {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        replicas: Arc<LocalReplicas>,
        random: Arc<dyn Random>,
        checkpoints: Checkpoints,
        default_bytes_max: usize,
    ) -> Self {
        Self {
            cluster,
            replicas,
            random,
            checkpoints,
            default_bytes_max,
            throttle: Throttle::new(0),
            retry_at: BTreeMap::new(),
            unreleased_bytes: AtomicU64::new(0),
        }
    }

    pub(super) async fn run(mut self, every: Duration) {
        loop {
            self.retry_at.retain(|_, at| *at > Instant::now());
            let mut partitions = self.replicas.partitions();
            partitions.retain(|partition| {
                partition.highest_goal() > Offset::ZERO && partition.status().quarantined.is_none()
            });
            // Readers or an operator wait for these.
            let (urgent, others): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|partition| {
                let (goals, status) = (partition.compaction_goals(), partition.log().history().status());
                status.clean_below < goals.mark
                    || status.erased_below < goals.erase_below
                    || status.keys_erased_below < partition.erasure_goal()
            });
            let has_cleaned = self.clean_each(&urgent, every).await;
            self.erase(urgent).await;
            if !self.clean_each(&others, every).await && !has_cleaned {
                drop(others);
                sleep(ROUND_PAUSE).await;
                let _ = timeout(every, self.replicas.host().cleaner_wanted().notified()).await;
            }
        }
    }

    /// Runs one pass over each partition that is due. Returns whether any has succeeded.
    async fn clean_each(&mut self, partitions: &[Partition], retry_min: Duration) -> bool {
        let mut due = partitions.to_vec();
        due.retain(|partition| {
            !self.retry_at.contains_key(&partition.id()) && self.plan(partition).is_due(partition.log())
        });
        let concurrency = due.len().clamp(1, parallelism::scaled(1));
        let passes = stream::iter(due).map(|partition| self.clean(partition, concurrency));
        let outcomes: Vec<_> = passes.buffer_unordered(concurrency).collect().await;
        for outcome in &outcomes {
            if let Outcome::Failed { partition, at, took } = *outcome {
                self.retry_at.insert(partition, at + retry_min.max(took * RETRY_FACTOR));
            }
        }
        outcomes.contains(&Outcome::Cleaned)
    }

    async fn clean(&self, partition: Partition, concurrency: usize) -> Outcome {
        let (id, log, mut plan) = (partition.id(), partition.log(), self.plan(&partition));
        if !self.still_hosts(&partition) || !plan.is_due(log) {
            return Outcome::Outdated;
        }
        plan.map_bytes_max /= concurrency;
        let (began, size) =
            (Instant::now(), || log.bytes_in(Offset::ZERO..plan.clean_below.max(plan.remove_keys_below)));
        let bytes_before = size();
        let (outcome, failure) = match self.run_pass(&partition, plan).await {
            Ok(()) => {
                let CleanerStatus { clean_below: below, keys_removed_below, .. } = log.history().status();
                let bytes_after = size();
                tracing::info!(partition = %id, %below, %keys_removed_below, bytes_before, bytes_after, took = ?began.elapsed(), "compacted");
                (Outcome::Cleaned, None)
            }
            Err(HistoryError::Outdated) => (Outcome::Outdated, None),
            Err(error) => {
                tracing::warn!(partition = %id, %error, "compaction failed and will be tried again; no record is lost");
                (
                    Outcome::Failed { partition: id, at: Instant::now(), took: began.elapsed() },
                    Some(error.to_string()),
                )
            }
        };
        log.history().note_outcome(failure);
        outcome
    }

    /// A round can take minutes, in which a replica may be removed, and another one may get its folder.
    fn still_hosts(&self, partition: &Partition) -> bool {
        self.replicas.group(partition.id()).is_some_and(|group| Arc::ptr_eq(group.log(), partition.log()))
    }

    fn plan(&self, partition: &Partition) -> PassPlan {
        let (goals, mut hash_key) = (partition.compaction_goals(), [0; 16]);
        self.random.fill(&mut hash_key);
        let memory = self.cluster.settings().number_on(self.cluster.node(), &CLEANER_MEMORY);
        let config = partition.config();
        let has_retention =
            config.retention_ms.is_some() || config.retention_bytes.is_some() || config.is_tiered();
        PassPlan {
            clean_below: goals.clean_below,
            drop_tombstones_below: goals.drop_tombstones_below,
            remove_keys_below: partition.erasure_goal(),
            merges_files: !(config.cleanup_policy.deletes_segments() && has_retention),
            map_bytes_max: usize::try_from(memory).unwrap_or(usize::MAX).min(
                if CLEANER_MEMORY.default.parse() == Ok(memory) { self.default_bytes_max } else { usize::MAX },
            ),
            hash_key,
        }
    }

    async fn run_pass(&self, partition: &Partition, plan: PassPlan) -> Result<(), HistoryError> {
        let (log, disk) = (Arc::clone(partition.log()), partition.log().disk());
        let mut pass = blocking(disk, move || Pass::begin(log, plan).map(Box::new)).await?;
        while self.still_hosts(partition) {
            self.throttle.set(self.cluster.settings().number_on(self.cluster.node(), &CLEANER_RATE).max(1));
            drop(self.throttle.turn().await);
            let step;
            (step, pass) = blocking(disk, move || pass.step().map(|step| (step, pass))).await?;
            self.throttle.charge(step.read_bytes + step.replacing_bytes);
            self.unreleased_bytes.fetch_add(step.replacing_bytes, Relaxed);
            let spacing = self.replicas.host().store().checkpoint_spacing_bytes();
            if self.unreleased_bytes.load(Relaxed) >= UNRELEASED_BYTES_MAX.max(spacing) {
                self.unreleased_bytes.store(0, Relaxed);
                self.purge_segments().await;
                if partition.log().awaits_checkpoint() {
                    self.checkpoints.take().await;
                }
            }
            if step.is_last {
                return Ok(());
            }
        }
        Err(HistoryError::Outdated)
    }

    /// Takes the checkpoint after which the Raft groups purge their compacted segments. Another one deletes them.
    async fn purge_segments(&self) {
        self.checkpoints.take().await;
        sleep(SETTLE).await;
    }

    /// Deletes the last copies of superseded records: in replaced files, and in the journal.
    async fn erase(&self, partitions: Vec<Partition>) {
        let due = partitions.iter().filter_map(|partition| {
            let (goal, status) = (partition.compaction_goals().erase_below, partition.log().history().status());
            let below = (status.erased_below < goal && goal <= status.clean_below).then_some(goal);
            let keys_below = Some(status.keys_removed_below).filter(|below| status.keys_erased_below < *below);
            below
                .or(keys_below)
                .map(|_| (partition.log(), below.unwrap_or_default(), keys_below.unwrap_or_default()))
        });
        let mut due: Vec<_> = due.collect();
        if due.is_empty() {
            return;
        }
        self.purge_segments().await;
        // A leader keeps its segments while it sends them to a follower.
        due.retain(|&(log, below, keys_below)| {
            log.segments().is_some_and(|segments| segments.start_offset() >= below.max(keys_below))
        });
        if due.is_empty() {
            return;
        }
        let failure = self.checkpoints.erase_journal().await.err();
        if let Some(reason) = &failure {
            tracing::warn!(
                reason,
                "superseded records are still in the journal; erasing them will be tried again"
            );
        }
        for (log, below, keys_below) in due {
            let synced = Arc::clone(log);
            let synced = blocking(log.disk(), move || synced.history().sync_deletions()).await;
            let failure = failure.clone().or(synced.err().map(|error| error.to_string()));
            log.history().note_outcome(failure.clone());
            if failure.is_none() {
                log.history().note_erased(below, keys_below);
            }
        }
    }
}
