//! Describes share groups. Changes nothing.

use std::ops::Range;

use highwater_types::{Offset, PartitionId};

use super::Coordinator;
use crate::ids::GroupName;
use crate::share::{PartitionLog, QueueLength, QueueState, ShareDescription};

impl Coordinator {
    /// Describes the consumers of a share group, and its records in one partition.
    pub fn describe_share(&self, group: &GroupName, log: &PartitionLog) -> ShareDescription {
        let ledger = self.state.share_group(group).and_then(|found| found.ledger(log.partition));
        match (self.shares.get(group), ledger) {
            (Some(dispatcher), Some(ledger)) => dispatcher.describe(log, ledger),
            _ => ShareDescription::of_unread(log),
        }
    }

    /// Returns the records that wait for a consumer, in ascending order.
    pub fn waiting_records(&self, group: &GroupName, partition: PartitionId) -> Vec<Range<Offset>> {
        let ledger = self.state.share_group(group).and_then(|found| found.ledger(partition));
        let Some((dispatcher, ledger)) = self.shares.get(group).zip(ledger) else { return Vec::new() };
        dispatcher.waiting_in(partition, ledger, Offset(0)..Offset(i64::MAX)).collect()
    }

    /// Returns what the coordinator knows of a queue without a look at its log, or `None` if it needs that look.
    pub fn queue_state(&self, group: &GroupName, partition: PartitionId) -> Option<QueueState> {
        match self.state.share_group(group).and_then(|found| found.ledger(partition)) {
            Some(ledger) => self.shares.get(group)?.queue_state(partition, ledger),
            None => Some(QueueState::default()),
        }
    }

    /// Counts the messages and consumers of a queue, in the same time for any number of messages. `log_end` is
    /// the end of its log, and can be out of date. Returns `None` if the coordinator has not started to read
    /// the queue.
    pub fn queue_length(
        &self,
        group: &GroupName,
        partition: PartitionId,
        log_end: Offset,
    ) -> Option<QueueLength> {
        let ledger = self.state.share_group(group)?.ledger(partition)?;
        Some(self.shares.get(group)?.length(partition, ledger, log_end))
    }
}
