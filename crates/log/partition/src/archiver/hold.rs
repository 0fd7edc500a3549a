//! Fixes a partition's state for a restore point, and keeps it available until its records are uploaded (B8).
//!
//! A hold is not replicated. If a new leader has already deleted, compacted or uploaded too much, the point is cut again.

use std::time::Duration;

use highwater_archive::PartitionEntry;
use highwater_types::Offset;
use tokio::time::Instant;

use super::Archiver;
use crate::applier::{first_open_in, for_restore};
use crate::cold_records::{Cut, Hold};
use crate::{Partition, PartitionError};

/// Longer than the upload of one object on a slow link.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);

impl Partition {
    /// Ends a hold whose restore point was given up. Call this regularly.
    pub fn end_abandoned_hold(&self) {
        self.end_hold_if(|hold| hold.renewed_at.elapsed() >= HOLD_MAX);
    }

    /// Ends the hold of a slow restore point, so that deleted records can leave a disk that runs short.
    pub fn end_long_hold(&self) {
        self.end_hold_if(|hold| hold.since.elapsed() >= HOLD_MAX);
    }

    /// Ends any hold.
    pub fn end_hold(&self) {
        self.end_hold_if(|_| true);
    }

    fn end_hold_if(&self, is_over: impl FnOnce(&mut Hold) -> bool) {
        let ended = self.inner.applied.archive.hold.lock().take_if(is_over);
        if ended.is_some() {
            self.log().release_records();
        }
    }
}

impl Archiver {
    /// Returns the log start, and keeps the records from there for [`Archiver::capture`], even if they are deleted meanwhile.
    pub fn hold(&self) -> Offset {
        self.partition.log().hold_records();
        let start = self.partition.log_start();
        let now = Instant::now();
        // Under this lock, the applier forgets the aborted transactions below the log start.
        let transactions = self.partition.inner.applied.transactions.lock();
        let start = start.max(transactions.log_start);
        *self.state().hold.lock() = Some(Hold { start, cut: None, since: now, renewed_at: now });
        start
    }

    /// Adds the present end and state to an entry that has the start from [`Archiver::hold`]. Does not use the bucket,
    /// but blocks while entries are applied.
    pub fn cut(&self, held: PartitionEntry) -> Result<PartitionEntry, PartitionError> {
        let applied = self.partition.log().applied_snapshot().ok_or(PartitionError::NotServing)?;
        let state = for_restore(&applied.state, held.start, None).expect("this build has encoded the state");
        let entry = PartitionEntry { end: applied.next_offset, term: self.term, state, ..held };
        self.renew_hold(&entry)?;
        Ok(entry)
    }

    /// Returns whether a restore point waits for uploads of this partition.
    pub(super) fn is_cut(&self) -> bool {
        self.state().cut(self.term).is_some()
    }

    /// Also takes over the hold of an earlier leader.
    pub(super) fn renew_hold(&self, entry: &PartitionEntry) -> Result<Cut, PartitionError> {
        let first_open = first_open_in(&entry.state).map_err(|_| PartitionError::Overtaken)?;
        let stable_end = first_open.unwrap_or(entry.end).max(entry.start);
        let cut = Cut { end: entry.end, stable_end, term: self.term };
        if self.state().hold.lock().is_none() {
            self.hold();
        }
        if let Some(hold) = &mut *self.state().hold.lock() {
            hold.cut = Some(cut);
            hold.renewed_at = Instant::now();
        }
        Ok(cut)
    }

    /// Checks that the manifest and the log still have exactly what they had at the cut.
    pub(super) fn check_cut(&self, entry: &PartitionEntry, cut: Cut) -> Result<(), PartitionError> {
        let log = self.partition.log();
        let bounds = self.manifest().bounds;
        let start = entry.start;
        let has_start =
            self.needed_from() <= start && log.needed_from() <= start.max(bounds.end) && bounds.first <= start;
        // With `durability=memory`, the log may have lost records, and given their offsets to others.
        let has_end = (start..=log.watermarks().high_watermark()).contains(&cut.end)
            && (start == cut.end || log.term_at(cut.end.plus(-1)).is_none_or(|term| term <= entry.term));
        let has_gone_on = bounds.end > cut.end || self.partition.highest_goal() > cut.stable_end;
        if self.partition.inner.serving_status()?.term != self.term {
            return Err(PartitionError::NotServing);
        }
        if has_start && has_end && !has_gone_on { Ok(()) } else { Err(PartitionError::Overtaken) }
    }
}
