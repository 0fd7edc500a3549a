//! Copies of unfinished records. Without them, one record that nobody finishes would keep all later ones in the log.
//!
//! ```text
//! offsets      3  4  5  6  7  8  9
//! before       ·  e  ·  ·  ·  i  j       · is finished
//! after                       i  j       e is still record 4, and is read from its copy
//! ```
//!
//! The coordinator neither writes nor reads copies. It only knows where they are.

use std::ops::Range;

use highwater_types::limits::SHARE_COPIES_MAX;
use highwater_types::{Offset, PartitionId};

use super::super::decision_builder::DecisionBuilder;
use crate::error::GroupsError;
use crate::ids::GroupName;
use crate::share::{LedgerChange, RecordCopy, ShareCopies, Unfinished};

impl DecisionBuilder<'_> {
    pub(in crate::coordinator) fn unfinished(
        &self,
        group: &GroupName,
        partition: PartitionId,
        offsets: Range<Offset>,
    ) -> Unfinished {
        let Some(ledger) = self.ledger(group, partition) else {
            let ranges = Some(offsets).filter(|offsets| !offsets.is_empty());
            return Unfinished { ranges: Vec::from_iter(ranges), ..Unfinished::default() };
        };
        Unfinished {
            ranges: ledger.unfinished_in(offsets.clone()),
            copies: ledger.copies_in(offsets).collect(),
            copies_left: ledger.copies_left(),
        }
    }

    /// Stores all copies or none. Ignores those of finished records. Of two copies of a record, the later one in their log
    /// counts, because the earlier one may have been deleted.
    pub(in crate::coordinator) fn store_copies(&mut self, request: &ShareCopies) -> Result<(), GroupsError> {
        let ShareCopies { group, log, copies } = request;
        self.check_current(group, &[*log])?;
        let ledger = self.ledger(group, log.partition);
        let ledger = ledger.ok_or_else(|| GroupsError::UnknownGroup { group: group.clone() })?;
        let is_needed = |RecordCopy { original, copy }: &RecordCopy| {
            !ledger.is_finished(*original) && ledger.copy_of(*original) < Some(*copy)
        };
        let copies: Vec<RecordCopy> = copies.iter().copied().filter(is_needed).collect();
        let first_copies = copies.iter().filter(|copy| ledger.copy_of(copy.original).is_none()).count();
        if first_copies > ledger.copies_left() {
            return Err(GroupsError::TooManyCopies { group: group.clone(), max: SHARE_COPIES_MAX });
        }
        if !copies.is_empty() {
            self.log_share(group, log.partition, LedgerChange::Copied(copies));
        }
        Ok(())
    }

    /// Marks records that were deleted from the log as finished, except those with a copy.
    pub(super) fn finish_deleted(&mut self, group: &GroupName, partition: PartitionId, deleted: Range<Offset>) {
        let Some(ledger) = self.ledger(group, partition).filter(|_| !deleted.is_empty()) else { return };
        let kept: Vec<Offset> = ledger.copies_in(deleted.clone()).map(|copy| copy.original).collect();
        let mut first = deleted.start;
        for end in kept.into_iter().chain([deleted.end]) {
            self.finish_records(group, partition, std::slice::from_ref(&(first..end)));
            first = end.next();
        }
    }
}
