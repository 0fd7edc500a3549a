//! Recognizes a log that has lost its end, and forgets what a share group knows about the lost records.
//!
//! With `durability=memory`, this can happen when most replicas lose power at the same time. Other records then get the
//! same offsets, in a newer leader epoch:
//!
//! ```text
//! offsets           0  1  2  3  4  5  6
//! before, epoch 4   a  b  c  d  e  f         the group has finished a to f
//! now, epoch 5      a  b  c  d  x  y  z      it has to receive x, y and z
//! ```
//!
//! If a log has a newer leader epoch than its ledger, the coordinator therefore refuses its new start and end until
//! it knows where the ledger's epoch ends in this log: here, at offset 4.

use std::collections::BTreeMap;

use highwater_types::{LeaderEpoch, Offset, PartitionId};

use crate::coordinator::Coordinator;
use crate::coordinator::decision_builder::DecisionBuilder;
use crate::error::GroupsError;
use crate::ids::GroupName;
use crate::share::{EpochStart, Ledger, LedgerChange, PartitionLog};

impl DecisionBuilder<'_> {
    pub(super) fn ledger(&self, group: &GroupName, partition: PartitionId) -> Option<&Ledger> {
        self.coordinator.state.share_group(group)?.ledger(partition)
    }

    /// Checks that the ledgers know the leader epochs of these logs.
    pub(super) fn check_epochs(&self, group: &GroupName, logs: &[PartitionLog]) -> Result<(), GroupsError> {
        for log in logs {
            let known = self.ledger(group, log.partition).and_then(Ledger::epoch);
            if let Some(known) = known
                && log.epoch > Some(known)
            {
                return Err(GroupsError::NewLeaderEpoch { partition: log.partition, known });
            }
        }
        Ok(())
    }

    /// Like [`DecisionBuilder::check_epochs`], but also rejects logs that have got a new leader since they were
    /// reported. For requests about offsets that the sender has read from the log.
    pub(super) fn check_current(&self, group: &GroupName, logs: &[PartitionLog]) -> Result<(), GroupsError> {
        self.check_epochs(group, logs)?;
        let is_outdated = |log: &&PartitionLog| {
            self.ledger(group, log.partition).is_some_and(|ledger| ledger.is_outdated(log))
        };
        match logs.iter().find(is_outdated) {
            Some(log) => Err(GroupsError::OldLeaderEpoch { partition: log.partition }),
            None => Ok(()),
        }
    }

    /// Notes that a log has a new leader epoch, and that the records of the earlier epoch `ended` end at `end`
    /// (exclusive).
    pub(in crate::coordinator) fn end_epoch(
        &mut self,
        group: &GroupName,
        log: &PartitionLog,
        ended: LeaderEpoch,
        end: Offset,
    ) {
        let known = self.ledger(group, log.partition).and_then(Ledger::epoch);
        // Otherwise, another node has reported the new epoch already.
        if let Some(epoch) = log.epoch.filter(|epoch| known == Some(ended) && *epoch > ended) {
            self.begin_epoch(group, log.partition, EpochStart { epoch, first: end });
        }
    }

    /// Logs a new leader epoch. Forgets the records from its start on, because they were those of earlier epochs.
    pub(super) fn begin_epoch(&mut self, group: &GroupName, partition: PartitionId, start: EpochStart) {
        let Coordinator { state, shares, .. } = &mut *self.coordinator;
        let Some(found) = state.share_group(group) else { return };
        let Some(ledger) = found.ledger(partition) else { return };
        if let Some(dispatcher) = shares.get_mut(group) {
            dispatcher.forget_from(partition, ledger, start.first);
        }
        if let Some(cut) = ledger.cut_at(start.first) {
            self.replace_ledgers(group, partition.topic, BTreeMap::from([(partition, cut)]));
        }
        self.log_share(group, partition, LedgerChange::Epoch(start));
    }
}
