//! What the upkeep of a queue needs to know: how many records wait for a consumer, and which ones. The upkeep can withdraw
//! waiting records, and then holds them like a consumer.

use std::ops::Range;

use highwater_types::{Offset, PartitionId, mutant};

use super::Dispatcher;
use super::deliveries::Deliveries;
use crate::share::ledger::{Ledger, ShareGroup};
use crate::share::{PartitionLog, ShareBacklog, upkeep_member};
use crate::time::Uptime;

impl Dispatcher {
    /// Returns whether the queue's upkeep must look at the oldest waiting record, because records have begun to wait since the
    /// last call, or because a record has returned that is older than the one that it watches.
    pub(super) fn notice_backlog(&mut self, partition: PartitionId, ledger: &Ledger) -> bool {
        let deliveries = self.partitions.get(&partition);
        let returned = deliveries.and_then(|deliveries| deliveries.ready.first());
        let has_older = self.watched.take_if(|watched| returned.is_some_and(|first| first < watched)).is_some();
        // Counting is expensive, so it is done only if records may have begun to wait.
        let may_have_waiting = deliveries.is_some_and(Deliveries::may_have_waiting);
        let has_waiting = may_have_waiting && (self.has_waiting || self.waiting(partition, ledger) > 0);
        let is_new = has_waiting && !self.has_waiting;
        self.has_waiting = has_waiting;
        is_new || has_older
    }

    /// Counts the records of a partition that wait for a consumer. Returns 0 while consumers may still claim records,
    /// because it is then unknown which ones are waiting.
    pub(crate) fn waiting(&self, partition: PartitionId, ledger: &Ledger) -> u64 {
        let deliveries = self.partitions.get(&partition).filter(|_| !self.is_claiming);
        deliveries.map_or(0, |deliveries| deliveries.waiting(ledger))
    }

    /// Counts the waiting records of a partition from an offset on.
    pub(crate) fn waiting_from(&self, partition: PartitionId, ledger: &Ledger, first: Offset) -> u64 {
        let ranges = self.waiting_in(partition, ledger, first..Offset(i64::MAX));
        ranges.map(|range| range.end.0.abs_diff(range.start.0)).sum()
    }

    /// Returns the first unfinished offset of a partition that may have no message.
    pub(crate) fn first_unchecked(&self, partition: PartitionId, ledger: &Ledger) -> Option<Offset> {
        self.partitions.get(&partition)?.first_unchecked(ledger)
    }

    /// Notes that the gaps below `end` are finished.
    pub(crate) fn note_checked(&mut self, partition: PartitionId, end: Offset) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            deliveries.checked_end = deliveries.checked_end.max(end);
        }
    }

    /// Returns the oldest waiting records of a partition, at most `count`.
    pub(crate) fn oldest(
        &self,
        partition: PartitionId,
        ledger: &Ledger,
        mut count: u64,
    ) -> Vec<(PartitionId, Range<Offset>)> {
        let mut oldest = Vec::new();
        for range in self.waiting_in(partition, ledger, ledger.floor()..Offset(i64::MAX)) {
            let length = count.min(range.end.0.abs_diff(range.start.0));
            if length == 0 {
                break;
            }
            oldest.push((partition, range.start..range.start.plus(length.cast_signed())));
            count -= length;
        }
        oldest
    }

    /// Returns the waiting records of a partition within a range, and none while consumers may still claim records.
    pub(crate) fn waiting_in(
        &self,
        id: PartitionId,
        ledger: &Ledger,
        range: Range<Offset>,
    ) -> impl Iterator<Item = Range<Offset>> + use<'_> {
        (!self.is_claiming).then(|| self.unheld_in(id, ledger, range)).into_iter().flatten()
    }

    /// Returns the unfinished records of a partition within a range that no consumer is known to hold.
    pub(crate) fn unheld_in(
        &self,
        id: PartitionId,
        ledger: &Ledger,
        range: Range<Offset>,
    ) -> impl Iterator<Item = Range<Offset>> + use<'_> {
        let deliveries = self.partitions.get(&id);
        deliveries
            .map(|found| found.held.waiting_in(ledger, range.start..range.end.min(found.log_end)))
            .into_iter()
            .flatten()
    }

    /// Gives waiting records to the queue's upkeep.
    pub(crate) fn withdraw(&mut self, partition: PartitionId, ledger: &Ledger, range: Range<Offset>) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            self.withdrawn += deliveries.claim(ledger, &upkeep_member(), range);
        }
    }

    /// Returns the number of records that the queue's upkeep holds.
    pub(crate) fn withdrawn_count(&self) -> usize {
        self.withdrawn
    }

    /// Returns the records that the queue's upkeep holds.
    pub(crate) fn withdrawn(&self) -> Vec<(PartitionId, Range<Offset>)> {
        if self.withdrawn == 0 {
            return Vec::new();
        }
        let upkeep = upkeep_member();
        let mut withdrawn = Vec::new();
        for (partition, deliveries) in &self.partitions {
            withdrawn.extend(deliveries.held.of(&upkeep).into_iter().map(|range| (*partition, range)));
        }
        withdrawn
    }

    /// Sets the oldest record that waits for a consumer, as the queue's upkeep has just been told.
    pub(crate) fn note_oldest(&mut self, oldest: Option<Offset>) {
        (self.has_waiting, self.watched) = (oldest.is_some(), oldest);
    }

    /// Counts the unfinished records of these partitions, and the group's consumers.
    pub(crate) fn backlog(&self, group: &ShareGroup, logs: &[PartitionLog], now: Uptime) -> ShareBacklog {
        let unused = self.used_at.map(|used_at| now.0.saturating_sub(used_at.0));
        let floor = logs.first().and_then(|log| group.ledger(log.partition)).map(Ledger::floor);
        let mut backlog = ShareBacklog {
            consumers: self.consumers(),
            floor,
            unused,
            had_consumers: self.had_consumers,
            awaits_consumers: self.is_claiming,
            ..ShareBacklog::default()
        };
        for log in logs {
            let found = (group.ledger(log.partition), self.partitions.get(&log.partition));
            let (Some(ledger), Some(deliveries)) = found else { continue };
            backlog.held += deliveries.held.len() as u64;
            backlog.stranded += ledger.stranded().len() as u64;
            backlog.was_consumed |= ledger.was_consumed();
            let is_counted = !mutant!(ClaimsUncounted) || !self.is_claiming;
            backlog.waiting += if is_counted { deliveries.waiting(ledger) } else { 0 };
        }
        // The upkeep holds only records of the queue's partition.
        backlog.held = backlog.held.saturating_sub(self.withdrawn as u64);
        backlog
    }
}
