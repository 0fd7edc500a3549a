//! What the dispatcher does differently for a queue that is ordered by key.
//!
//! Such a queue must never give a record to a second consumer while the first one is processing it. It therefore relies
//! on no claims: each delivery is an [`Assignment`] in the ledger, with a number that no coordinator uses again.
//!
//! Invariant: a consumer holds each record that the ledger assigns to it, under the same number.

use std::ops::Range;

use highwater_types::{Offset, PartitionId, mutant};

use super::deliveries::Deliveries;
use super::holdings::Holder;
use super::{Consumer, Dispatcher};
use crate::ids::MemberId;
use crate::share::{Assignment, KeyHash, Ledger, PartitionLog, ShareGroup, ShareJoin};

impl Dispatcher {
    /// Lets consumers hold what earlier coordinators have assigned to them, until they join or their sessions end (Q2).
    pub(super) fn hold_assigned(&mut self, partition: PartitionId, ledger: &Ledger) {
        let Some(deliveries) = self.partitions.get_mut(&partition) else { return };
        for (offset, assignment) in ledger.assignments().iter().filter(|_| !mutant!(AssignmentsForgotten)) {
            let Assignment { consumer, number } = assignment.clone();
            let absent = || Consumer { is_absent: true, sent: ledger.last_assignment(), ..Consumer::default() };
            self.consumers.entry(consumer.clone()).or_insert_with(absent).held += 1;
            let was_returned = ledger.returned().contains_key(offset);
            deliveries.held.insert(*offset, Holder { consumer, number, since: None, was_returned });
        }
    }

    /// Adds a consumer, which keeps all that it holds. These deliveries are sent again until it confirms them, so a
    /// repeated or late request does no harm.
    pub(crate) fn join_ordered(&mut self, partition: PartitionId, ledger: &Ledger, request: &ShareJoin) {
        let id = &request.consumer;
        let before = self.consumers.remove(id).unwrap_or_default();
        self.free.remove(&before.partitions, &before.turn(id));
        let mut unconfirmed = Vec::new();
        if let Some(deliveries) = self.partitions.get(&partition) {
            for (offset, holder) in
                deliveries.held.of(id).into_iter().flat_map(|own| deliveries.held.within(own))
            {
                debug_assert!(
                    ledger.assignments().get(offset).is_none_or(|logged| logged.consumer == *id),
                    "record {offset} is assigned to another consumer than the one that holds it"
                );
                unconfirmed.push(deliveries.delivery(partition, ledger, *offset, holder.number));
            }
        }
        unconfirmed.sort_unstable_by_key(|delivery| delivery.number);
        self.joins += 1;
        let joined = Consumer {
            unconfirmed: unconfirmed.into(),
            sent: before.sent,
            ..Consumer::new(request, self.joins)
        };
        self.consumers.insert(id.clone(), joined);
        self.change_held(id, |_| before.held);
    }

    /// Returns the records that the ledgers assign to a consumer.
    pub(crate) fn assigned_to(
        &self,
        group: &ShareGroup,
        consumer: &MemberId,
    ) -> Vec<(PartitionId, Vec<Offset>)> {
        let ordered = group.ledgers().filter(|(_, ledger)| !ledger.assignments().is_empty());
        let own = ordered.filter_map(|(partition, ledger)| {
            let held = self.partitions.get(&partition)?.held.of(consumer).into_iter();
            Some((
                partition,
                held.flat_map(|own| ledger.assignments().range(own)).map(|(offset, _)| *offset).collect(),
            ))
        });
        own.collect()
    }

    /// Returns the parts of a range that a consumer's outcome may concern: all but the records that somebody holds under
    /// another delivery. `numbers` is [`ShareSettle::deliveries`](crate::share::ShareSettle::deliveries).
    pub(crate) fn unfenced(
        &self,
        partition: PartitionId,
        range: Range<Offset>,
        consumer: &MemberId,
        numbers: &[u64],
    ) -> Vec<Range<Offset>> {
        let is_meant = |holder: &Holder| match holder.consumer == *consumer {
            true => {
                numbers.is_empty() || numbers.binary_search(&holder.number).is_ok() || mutant!(OutcomeUnfenced)
            }
            false => mutant!(LateFinishAccepted),
        };
        let held =
            self.partitions.get(&partition).into_iter().flat_map(|found| found.held.within(range.clone()));
        let (mut first, mut parts) = (range.start, Vec::new());
        for end in held.filter(|(_, holder)| !is_meant(holder)).map(|(offset, _)| *offset) {
            parts.push(std::mem::replace(&mut first, end.next())..end);
        }
        parts.push(first..range.end);
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Returns the end of the deleted records that may count as finished. A held one must keep its key until its outcome.
    pub(crate) fn deletable_end(&self, log: &PartitionLog, ledger: &Ledger) -> Offset {
        let deliveries = self.partitions.get(&log.partition).filter(|_| !mutant!(DeletionFreesKey));
        let held = deliveries
            .into_iter()
            .flat_map(|found| found.held.within(found.log_start.min(log.start)..log.start));
        held.map(|(offset, _)| *offset).find(|offset| ledger.copy_of(*offset).is_none()).unwrap_or(log.start)
    }

    /// Sets the keys of consecutive records, beginning with `first`.
    pub(crate) fn add_keys(
        &mut self,
        partition: PartitionId,
        ledger: &Ledger,
        first: Offset,
        keys: &[Option<KeyHash>],
    ) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            // Later records may belong to a leader epoch that the ledger does not know, whose start would release them.
            deliveries.order.add(ledger, first..deliveries.log_end, keys);
        }
    }

    /// Returns whether only unread keys can tell if this log has a record to deliver.
    pub(crate) fn awaits_keys(&self, log: &PartitionLog) -> bool {
        self.partitions.get(&log.partition).is_none_or(|found| {
            found.order.first_unread().is_some_and(|first| first < log.end)
                && !found.order.new_heads().iter().any(|head| found.is_available(*head))
        })
    }
}

impl Deliveries {
    /// Removes and returns the next head to deliver, returned ones first.
    pub(super) fn pop_head(&mut self) -> Option<Offset> {
        loop {
            let offset = match self.ready.pop_first() {
                Some(returned) if self.order.is_head(returned) => returned,
                // It comes again when it has become a head.
                Some(_) => continue,
                None => self.order.pop()?,
            };
            if self.is_available(offset) {
                return Some(offset);
            }
        }
    }

    fn is_available(&self, offset: Offset) -> bool {
        !self.held.contains(offset) && self.delayed.get(&offset).is_none()
    }
}
