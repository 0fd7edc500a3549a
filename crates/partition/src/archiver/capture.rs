//! A partition's part in a restore point, and its first state after a restore.
//!
//! The records that do not fill an object yet are the *tail*. Its objects are listed only by restore points. In the manifest,
//! they would add an entry to the Raft log every few minutes, and all checkpoints would carry these until retention.

use std::time::Duration;

use highwater_archive::{Manifest, ObjectRecord, Owner, PartitionEntry};
use highwater_consensus::Seed;
use highwater_storage::RestoreError;
use highwater_types::{Offset, Term};
use tokio::time::Instant;

use super::{Archiver, is_worth_merging};
use crate::applier::for_restore;
use crate::{Partition, PartitionError};

/// After this time, the restore point has failed, and deleted records may leave the disk.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);
/// Kafka's clients ignore leaders with a lower epoch than they have seen, and the lost cluster went on after its last point.
const TERMS_SKIPPED: u64 = 10_000;

impl Partition {
    /// Ends a hold whose restore point was given up. Call this regularly.
    pub fn end_abandoned_hold(&self) {
        self.end_hold(HOLD_MAX);
    }

    fn end_hold(&self, age_min: Duration) {
        let ended = self.inner.applied.archive.hold.lock().take_if(|(_, since)| since.elapsed() >= age_min);
        if ended.is_some() {
            self.log().hold_records(false);
        }
    }
}

impl Archiver {
    /// Returns the log start, and keeps the records from there for [`Archiver::capture`], even if they are deleted meanwhile.
    pub fn hold(&self) -> Offset {
        self.partition.log().hold_records(true);
        let start = self.partition.log_start();
        // Under this lock, the applier forgets the aborted transactions below the log start.
        let transactions = self.partition.inner.applied.transactions.lock();
        self.state().hold.lock().insert((start.max(transactions.log_start), Instant::now())).0
    }

    /// Returns the entry for a point that only lists the objects in use.
    pub fn inventory(&self) -> PartitionEntry {
        PartitionEntry {
            manifest: Manifest::clone(&self.manifest()),
            ..PartitionEntry::new(self.partition.id())
        }
    }

    /// Uploads all records, and returns the entry for the restore point `number`. Returns `None` if uploads are still due at
    /// `until`. `wanted` has the start from [`Archiver::hold`], and the bounds and the tail of the previous point.
    pub async fn capture(
        &self,
        number: u64,
        wanted: PartitionEntry,
        until: Instant,
    ) -> Result<Option<PartitionEntry>, PartitionError> {
        let Ok(_turn) = tokio::time::timeout_at(until, self.state().turn.lock()).await else { return Ok(None) };
        let (log, start) = (self.partition.log(), Offset(wanted.start));
        let present = log.watermarks().high_watermark().0;
        while self.manifest().bounds.end < present && self.advance_in_turn().await? {
            if Instant::now() >= until {
                return Ok(None);
            }
        }
        let (mut entry, applied) =
            (self.inventory(), log.applied_snapshot().ok_or(PartitionError::NotServing)?);
        let (bounds, end) = (entry.manifest.bounds, applied.next_offset);
        let tail_start = start.max(Offset(bounds.end));
        if (wanted.manifest.bounds.generation, wanted.manifest.bounds.end) == (bounds.generation, bounds.end) {
            entry.tail = self.reusable(wanted.tail, start, end);
        }
        let mut next = entry.tail.last().map_or(tail_start, |last| Offset(last.file.next));
        while next < end {
            let writer;
            (writer, next) = self.read_object(next..end).await?;
            // A record after `end` must not have removed an earlier one.
            if self.partition.compaction_goals().clean_below > end {
                return Ok(None);
            }
            entry.tail.extend(self.put(Owner::RestorePoint(number), writer).await?);
        }
        // Only the tombstones of an open manifest wait for the bucket (B7).
        if !bounds.is_open && self.partition.compaction_goals().mark > tail_start {
            return Ok(None);
        }
        let is_complete = self.needed_from() <= start
            && log.needed_from() <= tail_start
            && bounds.first <= start.0
            && start <= end;
        if !is_complete || self.partition.inner.serving_status()?.term != self.term {
            return Err(PartitionError::Overtaken);
        }
        self.partition.end_hold(Duration::ZERO);
        *self.state().captured_end.lock() = Some((self.term, end));
        let state = for_restore(&applied.state, start, None).expect("this build has encoded the state");
        Ok(Some(PartitionEntry { start: start.0, end: end.0, term: self.term.0, state, ..entry }))
    }

    /// Returns the objects of the previous tail that need not be uploaded again. Many small ones make way for a larger one.
    fn reusable(&self, mut tail: Vec<ObjectRecord>, start: Offset, end: Offset) -> Vec<ObjectRecord> {
        tail.retain(|object| object.file.next > start.0);
        let Some(last) = tail.last().map(|last| &last.file) else { return tail };
        // With `durability=memory`, the log may have lost these records, and given their offsets to others.
        let term = last.epochs.last().map(|epoch| Term(epoch.term));
        if last.next > end.0 || self.partition.log().term_at(Offset(last.next - 1)) != term {
            return Vec::new();
        }
        if last.next < end.0
            && let Some(kept) = (0..tail.len()).find(|first| is_worth_merging(&tail[*first..]))
        {
            tail.truncate(kept);
        }
        tail
    }
}

/// Returns what a partition starts from when it is restored.
///
/// # Errors
/// Returns an error if the entry is invalid, or from a newer build.
pub fn restored_seed(entry: &PartitionEntry) -> Result<Seed, RestoreError> {
    let manifest = entry.restored_manifest().map_err(|error| RestoreError(error.to_string()))?;
    let state = for_restore(&entry.state, Offset(entry.start), Some(manifest))?;
    Ok(Seed { term: Term(entry.term + TERMS_SKIPPED), next_offset: Offset(entry.end), state })
}
