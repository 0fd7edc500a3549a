//! Decides what a replica indexes next: new records, gaps, and runs that compaction has outdated.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_key_index::{KeyRun, RUN_OFFSETS_MAX, RunSource};
use highwater_storage::disk::blocking;
use highwater_storage::history::Cleanliness;
use highwater_types::Offset;
use tokio::time::{Instant, timeout_at};

use super::index::{gaps, index_failed};
use super::merge_policy::next_merge;
use crate::{Partition, PartitionError};

/// New records get a run once there are this many, or this many bytes, or after this time. Until then, the leader
/// keeps their keys in memory.
const NEW_OFFSETS_MAX: u64 = 4096;
const NEW_BYTES_MAX: u64 = 4 << 20;
const NEW_AGE_MAX: Duration = Duration::from_secs(30);
/// A step sorts its entries in 4 MiB of memory.
const STEP_ENTRIES_MAX: usize = 1 << 18;
/// Other partitions wait during a step, also while it waits for the bucket.
const STEP_TIME_MAX: Duration = Duration::from_secs(1);
/// Each attempt may read a step's worth of the log, and logs a warning.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Indexer {
    /// Since when the newest records have been without a run.
    behind_since: Option<Instant>,
    /// The runs below this offset are built again unless compaction had passed it before they were.
    rebuild_below: Offset,
    /// The number of runs after the last look for needless files and for a merge. Runs leave without notice.
    settled_runs: Option<usize>,
    retry_at: Option<Instant>,
    turns: usize,
}

impl Partition {
    /// Brings this replica's index a step closer to its log. Returns whether there was something to do. A failure is
    /// logged, and tried again later. Cancel-safe only when the replica stops.
    pub async fn index_keys(&self) -> bool {
        let Ok(keyed) = self.keyed() else { return false };
        let mut indexer = keyed.index.indexer.lock().await;
        if indexer.retry_at.is_some_and(|at| at > Instant::now()) || self.status().quarantined.is_some() {
            return false;
        }
        indexer.step(self).await.unwrap_or_else(|error| {
            tracing::warn!(partition = %self.id(), %error, "keys are not indexed now, so reading one may be slow");
            (indexer.settled_runs, indexer.retry_at) = (None, Some(Instant::now() + RETRY_PAUSE));
            false
        })
    }

    /// The bucket's records are compacted later than those on the disk.
    fn cleanliness(&self) -> Cleanliness {
        let local = self.log().history().cleanliness();
        let cold = self.manifest_with(self.log_start()).map(|manifest| manifest.bounds.clean_below);
        Cleanliness { clean_below: local.clean_below.min(cold.unwrap_or(local.clean_below)), ..local }
    }
}

impl Indexer {
    async fn step(&mut self, partition: &Partition) -> Result<bool, PartitionError> {
        let runs = partition.key_runs(partition.inner.serving_status().is_ok()).await?;
        let cleanliness = partition.cleanliness();
        self.plan_rebuild(&runs, cleanliness);
        let erased = partition.compaction_goals().erase_below;
        let goal = Cleanliness {
            clean_below: self.rebuild_below.max(erased).min(cleanliness.clean_below),
            tombstones_from: erased.min(cleanliness.tombstones_from),
        };
        if self.settled_runs != Some(runs.len()) {
            self.settle(partition, runs, goal).await?;
            return Ok(true);
        }
        let log = partition.readable();
        let mut due = self.due_gaps(partition, &runs, &log);
        due.extend(runs.iter().find(|run| is_outdated(run, goal)).map(KeyRun::offsets));
        // In turns, so that neither new records nor a damaged segment hold up the rest.
        self.turns = self.turns.wrapping_add(1);
        let Some(offsets) = self.turns.checked_rem(due.len()).map(|turn| &due[turn]) else { return Ok(false) };
        let end = offsets.end.min(offsets.start.plus(RUN_OFFSETS_MAX)).min(log.end);
        if build(partition, offsets.start..end, cleanliness).await? {
            self.settled_runs = None;
            self.behind_since = self.behind_since.filter(|_| end < log.end);
        }
        Ok(self.settled_runs.is_none())
    }

    /// Deletes the files that no run needs, and merges some runs if that is due.
    async fn settle(
        &mut self,
        partition: &Partition,
        runs: Vec<KeyRun>,
        goal: Cleanliness,
    ) -> Result<(), PartitionError> {
        partition.forget_recent_keys(&runs);
        let (log, count, end) = (Arc::clone(partition.log()), runs.len(), partition.readable().end);
        let merged = blocking(partition.log().disk(), move || {
            KeyRun::remove_all_but(&log, &runs).map_err(|error| (None, error))?;
            due_merge(&runs, goal, end).map(|parts| KeyRun::merge(&log, parts)).transpose()
        });
        self.settled_runs = None;
        match merged.await {
            Ok(Some(merged)) => partition.add_key_run(merged),
            Ok(None) => self.settled_runs = Some(count),
            Err((Some(unreadable), error)) => partition.drop_key_run(&unreadable, error)?,
            Err((None, error)) => return Err(index_failed(error)),
        }
        Ok(())
    }

    fn due_gaps(&mut self, partition: &Partition, runs: &[KeyRun], log: &Range<Offset>) -> Vec<Range<Offset>> {
        let mut is_due = |new: &Range<Offset>| {
            new.end.0.abs_diff(new.start.0) >= NEW_OFFSETS_MAX
                || self.behind_since.get_or_insert_with(Instant::now).elapsed() >= NEW_AGE_MAX
                || partition.log().bytes_in(new.clone()) >= NEW_BYTES_MAX
        };
        gaps(runs, log.clone()).filter(|gap| gap.end < log.end || is_due(gap)).collect()
    }

    /// Builds the compacted part again once half of its entries may be for records that are gone. The work is then
    /// proportional to the records that were written.
    fn plan_rebuild(&mut self, runs: &[KeyRun], Cleanliness { clean_below, .. }: Cleanliness) {
        let compacted = || runs.iter().filter(|run| run.offsets().end <= clean_below);
        let was_dirty = |run: &&KeyRun| run.source().cleanliness.clean_below < run.offsets().end;
        let dirty: u64 = compacted().filter(was_dirty).map(KeyRun::entry_count).sum();
        let goal = Cleanliness { clean_below: self.rebuild_below, ..Cleanliness::default() };
        let is_rebuilding = runs.iter().any(|run| is_outdated(run, goal));
        if !is_rebuilding && dirty >= NEW_OFFSETS_MAX && 2 * dirty >= compacted().map(KeyRun::entry_count).sum()
        {
            self.rebuild_below = clean_below;
        }
    }
}

/// Returns whether a run may list records that compaction has removed on its way to `goal`.
fn is_outdated(run: &KeyRun, goal: Cleanliness) -> bool {
    let (first, built) = (run.offsets().start, run.source().cleanliness);
    first.max(built.clean_below) < goal.clean_below || first.max(built.tombstones_from) < goal.tombstones_from
}

fn due_merge(runs: &[KeyRun], goal: Cleanliness, high_watermark: Offset) -> Option<&[KeyRun]> {
    let is_current = |run: &KeyRun| run.offsets().end <= high_watermark && !is_outdated(run, goal);
    // Stretches stay within multiples of the longest run, so that any part of one can be merged.
    let stretch_of = |offset: Offset| offset.0 / RUN_OFFSETS_MAX;
    let belong_together = |left: &KeyRun, right: &KeyRun| {
        let (left_offsets, right_offsets) = (left.offsets(), right.offsets());
        left_offsets.end == right_offsets.start
            && stretch_of(left_offsets.start) == stretch_of(right_offsets.end)
            && is_current(left)
            && is_current(right)
    };
    runs.chunk_by(belong_together).find_map(|adjacent| {
        let sizes: Vec<_> = adjacent.iter().map(KeyRun::entry_count).collect();
        next_merge(&sizes).map(|parts| &adjacent[parts])
    })
}

/// Writes a run for the first of these offsets. Returns false if none could be read in time.
async fn build(
    partition: &Partition,
    offsets: Range<Offset>,
    cleanliness: Cleanliness,
) -> Result<bool, PartitionError> {
    // If the log is replaced during the read, its last offset gets another term.
    let term_before_read = partition.term_before(offsets.end);
    let (deadline, mut entries, mut end) = (Instant::now() + STEP_TIME_MAX, Vec::new(), offsets.start);
    while end < offsets.end && entries.len() < STEP_ENTRIES_MAX && Instant::now() < deadline {
        let Ok(read) = timeout_at(deadline, partition.read_keys(end..offsets.end)).await else { break };
        match read {
            Ok(read) => {
                entries.extend(read.entries);
                end = read.end;
            }
            Err(_) if offsets.start < partition.log_start() => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    let term = partition.term_before(end).filter(|_| partition.term_before(offsets.end) == term_before_read);
    let Some(term) = term.filter(|_| end > offsets.start) else { return Ok(false) };
    let (log, source) =
        (Arc::clone(partition.log()), RunSource { offsets: offsets.start..end, term, cleanliness });
    let written = blocking(partition.log().disk(), move || KeyRun::write(&log, source, entries)).await;
    partition.add_key_run(written.map_err(index_failed)?);
    Ok(true)
}
