//! Finishes the offsets of a queue that have no message, so that they do not count towards its length.
//!
//! The coordinator never reads a log. It says which offset must be checked next, and its node reports what is there.

use std::ops::Range;

use highwater_types::limits::SHARE_GAPS_MAX;
use highwater_types::{Offset, PartitionId};

use crate::coordinator::decision_builder::DecisionBuilder;
use crate::error::GroupsError;
use crate::ids::GroupName;
use crate::share::{CheckedOffsets, Ledger, LedgerChange, PartitionLog};

impl DecisionBuilder<'_> {
    /// Returns the offset to check next. Delivers and withdraws nothing: the request that needed the check does that.
    pub(in crate::coordinator) fn finish_gaps(
        &mut self,
        group: &GroupName,
        log: PartitionLog,
        checked: &CheckedOffsets,
    ) -> Result<Option<Offset>, GroupsError> {
        if !self.is_queue(&[log]) {
            return Ok(None);
        }
        self.check_current(group, &[log])?;
        self.update_logs(group, &[log]);
        if self.next_to_check(group, log.partition).is_some_and(|next| checked.offsets.contains(&next)) {
            self.store_checked(group, log.partition, checked);
        } else if self.ledger_with_room(group, log.partition).is_some() {
            // Compaction makes new gaps among checked offsets. A consumer keeps what it has already received.
            let waiting = checked
                .gaps
                .iter()
                .flat_map(|gap| self.waiting_in(group, log.partition, gap.clone()))
                .collect();
            self.store_gaps(group, log.partition, waiting);
        }
        Ok(self.next_to_check(group, log.partition).filter(|next| *next < log.end))
    }

    fn next_to_check(&self, group: &GroupName, partition: PartitionId) -> Option<Offset> {
        let ledger = self.ledger_with_room(group, partition)?;
        self.coordinator.shares.get(group)?.first_unchecked(partition, ledger)
    }

    fn ledger_with_room(&self, group: &GroupName, partition: PartitionId) -> Option<&Ledger> {
        self.ledger(group, partition).filter(|ledger| ledger.finished().range_count() < SHARE_GAPS_MAX)
    }

    fn store_checked(&mut self, group: &GroupName, partition: PartitionId, checked: &CheckedOffsets) {
        let Some(ledger) = self.ledger(group, partition) else { return };
        let gaps: Vec<_> = checked.gaps.iter().flat_map(|gap| ledger.unfinished_in(gap.clone())).collect();
        let Some(dispatcher) = self.coordinator.shares.get_mut(group) else { return };
        dispatcher.note_checked(partition, checked.offsets.end);
        self.store_gaps(group, partition, gaps);
    }

    fn store_gaps(&mut self, group: &GroupName, partition: PartitionId, gaps: Vec<Range<Offset>>) {
        let Some(dispatcher) = self.coordinator.shares.get_mut(group) else { return };
        for gap in &gaps {
            dispatcher.release(partition, [gap.clone()], None);
        }
        if !gaps.is_empty() {
            self.log_share(group, partition, LedgerChange::Finished(gaps));
        }
    }
}
