//! The records of one partition: which ones consumers hold, which ones wait for their next delivery, and which one is next.
//! Knows nothing about the consumers except their ids.

use std::collections::BTreeSet;
use std::ops::Range;

use highwater_types::limits::SHARE_WINDOW_RECORDS;
use highwater_types::{Offset, PartitionId, mutant};

use super::holdings::{Holder, Holdings};
use crate::deadlines::Deadlines;
use crate::ids::MemberId;
use crate::share::key_order::KeyOrder;
use crate::share::ledger::Ledger;
use crate::share::ranking::Ranking;
use crate::share::{OffsetRanges, QueueRules, ShareDelivery};
use crate::time::Uptime;

/// Deliveries of one partition.
#[derive(Debug, Clone)]
pub(super) struct Deliveries {
    /// Start of the log, as last handled. The records below it are finished or have copies.
    pub(super) log_start: Offset,
    /// End of the committed records (exclusive), as last reported.
    pub(super) log_end: Offset,
    /// The gaps below this offset are finished, so each unfinished offset there has a message.
    pub(super) checked_end: Offset,
    /// All records below this offset are finished, were returned, or have been delivered by this coordinator.
    pub(super) next: Offset,
    /// Records below this offset may have been delivered by an earlier coordinator.
    pub(super) redelivered_below: Offset,
    pub(super) held: Holdings,
    /// The records that can be delivered again now.
    pub(super) ready: BTreeSet<Offset>,
    /// The records that can be delivered again later. Measured by the monotonic clock, because a wall clock that is
    /// adjusted would shorten or extend the delays.
    pub(super) delayed: Deadlines<Offset>,
    /// When each lease expires. Those of an earlier coordinator are added when the period for claims ends.
    pub(super) lease_ends: Deadlines<Offset>,
    /// Stranded records whose dead letters are to be tried next. Some of them may be finished by now.
    pub(super) untried: OffsetRanges,
    /// Waiting records below `next`, if the queue has priorities. They include those in `ready`.
    pub(super) ranking: Ranking,
    /// Empty unless the queue is ordered by key. It then replaces `next`.
    pub(super) order: KeyOrder,
}

impl Deliveries {
    pub(super) fn take_over(ledger: &Ledger) -> Self {
        let mut deliveries = Self {
            log_start: ledger.floor(),
            log_end: ledger.floor(),
            checked_end: ledger.floor(),
            next: ledger.reach(),
            redelivered_below: ledger.reach(),
            held: Holdings::new(ledger),
            ready: BTreeSet::new(),
            delayed: Deadlines::default(),
            lease_ends: Deadlines::default(),
            untried: OffsetRanges::default(),
            ranking: Ranking::default(),
            order: KeyOrder::new(ledger.floor()),
        };
        if !mutant!(LeaseLostInFailover) {
            deliveries.hold_leased(ledger, ledger.leases().keys().copied());
        }
        deliveries.hold_stranded(ledger, ledger.stranded().keys().copied());
        deliveries
    }

    pub(super) fn forget_from(&mut self, ledger: &Ledger, first: Offset) {
        self.log_start = self.log_start.min(first);
        self.log_end = self.log_end.min(first);
        self.checked_end = self.checked_end.min(first);
        self.next = self.next.min(first);
        self.redelivered_below = self.redelivered_below.min(first);
        drop(self.ready.split_off(&first));
        ledger.returned().range(first..).for_each(|(offset, _)| self.delayed.clear(*offset));
        self.ranking.forget_from(first);
        self.order.forget_from(first);
        self.held.forget_from(first);
    }

    pub(super) fn delivery(
        &self,
        partition: PartitionId,
        ledger: &Ledger,
        offset: Offset,
        number: u64,
    ) -> ShareDelivery {
        let returned = ledger.returned().get(&offset);
        ShareDelivery {
            number,
            partition,
            offset,
            returns: returned.map_or(0, |returned| returned.times),
            is_redelivered: returned.is_some() || offset < self.redelivered_below,
            epoch: ledger.epoch(),
        }
    }

    /// Returns the first unfinished offset that may have no message.
    pub(super) fn first_unchecked(&self, ledger: &Ledger) -> Option<Offset> {
        let first = self.checked_end.max(self.log_start).max(ledger.floor());
        ledger.finished().gaps_in(first..self.log_end).next().map(|unfinished| unfinished.start)
    }

    /// Returns the first record whose priority is needed.
    pub(super) fn first_unranked(&self) -> Option<Offset> {
        (self.next < self.log_end && self.ranking.has_room()).then_some(self.next)
    }

    /// Sets the priority of the record at `next`, so that it can be delivered.
    pub(super) fn rank_next(&mut self, ledger: &Ledger, priority: u8) {
        let offset = self.next;
        self.next = offset.next();
        if ledger.finished().range_of(offset).is_some() {
            return;
        }
        self.ranking.set(offset, priority);
        // Returned records are added when their delay is over.
        if !self.held.contains(offset) && !ledger.returned().contains_key(&offset) {
            self.ranking.add(offset);
        }
    }

    /// Marks the records in a range as held by a consumer, except those that another consumer holds. Returns
    /// the number of records marked.
    pub(super) fn claim(&mut self, ledger: &Ledger, consumer: &MemberId, range: Range<Offset>) -> usize {
        let mut claimed = 0;
        let mut offset = range.start;
        while offset < range.end {
            if !self.held.contains(offset) {
                let was_returned = ledger.returned().contains_key(&offset);
                self.held.insert(
                    offset,
                    Holder { consumer: consumer.clone(), number: 0, since: None, was_returned },
                );
                self.ready.remove(&offset);
                self.delayed.clear(offset);
                self.ranking.remove(offset);
                claimed += 1;
            }
            offset = offset.next();
        }
        claimed
    }

    /// Returns whether records might be waiting. Certain only if it returns false.
    pub(super) fn may_have_waiting(&self) -> bool {
        !self.ready.is_empty()
            || !self.ranking.is_empty()
            || self.delayed.next().is_some()
            || self.next < self.log_end
    }

    /// Counts the records that nobody holds.
    pub(super) fn waiting(&self, ledger: &Ledger) -> u64 {
        self.waiting_below(ledger, self.log_end)
    }

    /// Counts the records that nobody holds, if the log ends at `log_end`.
    pub(super) fn waiting_below(&self, ledger: &Ledger, log_end: Offset) -> u64 {
        let open = log_end.max(ledger.floor()).0.abs_diff(ledger.floor().0);
        open.saturating_sub(ledger.finished().count() + self.held.len() as u64)
    }

    pub(super) fn end_delays(&mut self, now: Uptime) {
        while let Some(offset) = self.delayed.pop(now) {
            self.ready.insert(offset);
        }
    }

    /// Removes and returns the next record to deliver: returned records first, then new ones in order. While
    /// [`SHARE_WINDOW_RECORDS`] records are held or awaiting redelivery, returns no new ones.
    pub(super) fn pop_next(&mut self, ledger: &Ledger, rules: QueueRules) -> Option<Offset> {
        if rules.is_ordered {
            return self.pop_head();
        }
        if rules.has_priorities {
            return self.pop_ranked(ledger);
        }
        while let Some(offset) = self.ready.pop_first() {
            if !ledger.is_finished(offset) && !self.held.contains(offset) {
                return Some(offset);
            }
        }
        self.next = self.next.max(ledger.floor());
        while self.next < self.log_end && self.held.open(ledger) < SHARE_WINDOW_RECORDS {
            if let Some(finished) = ledger.finished().range_of(self.next) {
                self.next = finished.end;
                continue;
            }
            let offset = self.next;
            self.next = offset.next();
            if !self.held.contains(offset) && !ledger.returned().contains_key(&offset) {
                return Some(offset);
            }
        }
        None
    }

    /// Removes and returns the next record to deliver in a queue with priorities.
    fn pop_ranked(&mut self, ledger: &Ledger) -> Option<Offset> {
        self.next = self.next.max(ledger.floor());
        self.ranking.forget_below(ledger.floor());
        // Records at `next` or above are added with their priority.
        while let Some(offset) = self.ready.first().copied().filter(|offset| *offset < self.next) {
            self.ready.remove(&offset);
            self.ranking.add(offset);
        }
        loop {
            let offset = self.ranking.pop(ledger, self.held.len(), self.held.open(ledger))?;
            if !ledger.is_finished(offset) && !self.held.contains(offset) {
                return Some(offset);
            }
        }
    }
}
