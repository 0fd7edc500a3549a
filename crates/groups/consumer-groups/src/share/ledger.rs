//! Replicated state of share groups: which records are finished, returned, leased or stranded, and which have copies.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_types::limits::{SHARE_COPIES_MAX, SHARE_EPOCHS_MAX, SHARE_LEASES_MAX, SHARE_WINDOW_RECORDS};
use highwater_types::{LeaderEpoch, Offset, PartitionId, TimestampMs, TopicId};

use super::offset_ranges::OffsetRanges;
use super::{Death, Lease, PartitionLog};
use crate::error::GroupsError;
use crate::ids::MemberId;

/// A change to the ledger of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LedgerChange {
    /// The group begins to read the partition at this offset.
    Started(Offset),
    /// Records below this offset may be delivered from now on.
    Reached(Offset),
    /// These records are finished.
    Finished(Vec<Range<Offset>>),
    /// These records were delivered and then returned.
    Returned(Vec<(Offset, Returned)>),
    /// The log has a new leader epoch.
    Epoch(EpochStart),
    /// These unfinished records have new copies.
    Copied(Vec<RecordCopy>),
    /// These records have new or extended leases. A lease ends when its record is finished or returned.
    Leased(Vec<(Offset, Lease)>),
    /// The leases or assignments of these records have ended. This counts as no return.
    Unleased(Vec<Offset>),
    /// Consumers of an ordered queue hold these records, until they are finished or returned.
    Assigned {
        /// In ascending order.
        records: Vec<(Offset, Assignment)>,
        /// The highest number that an assignment has ever had.
        last: u64,
    },
    /// These unfinished records wait for their dead letters, and are never delivered again.
    Stranded(Vec<Offset>, Death),
    /// The queue has got its first consumer.
    Consumed,
}

impl LedgerChange {
    pub(crate) fn assigned(mut records: Vec<(Offset, Assignment)>, last: u64) -> Self {
        records.sort_unstable_by(|(a, x), (b, y)| (a, x.number, &x.consumer).cmp(&(b, y.number, &y.consumer)));
        Self::Assigned { records, last }
    }
}

/// A delivery in a queue that is ordered by key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Assignment {
    /// The consumer that holds the record.
    pub consumer: MemberId,
    /// Tells this delivery from all others of the queue.
    pub number: u64,
}

/// A copy of an unfinished record in another log. With it, the original can be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordCopy {
    /// Offset of the record in its own log. It remains the record's identity.
    pub original: Offset,
    /// Offset of the copy in the other log.
    pub copy: Offset,
}

/// Start of a leader epoch in a log, from the point of view of a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct EpochStart {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// All records that were delivered in earlier epochs, and that the log has not lost, are below this offset.
    pub first: Offset,
}

/// A record that was delivered and then returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Returned {
    /// Number of times that the record has been returned.
    pub times: u32,
    /// Earliest time of the next delivery.
    pub ready_at: TimestampMs,
    /// Time between the return and `ready_at`.
    pub delay: Duration,
}

impl Returned {
    /// Returns the time until the next delivery, for a coordinator that takes over. The clocks of two nodes can differ, so
    /// the result is never longer than the original delay.
    pub(crate) fn remaining(&self, now: TimestampMs) -> Duration {
        let left = u64::try_from(self.ready_at.0.saturating_sub(now.0)).unwrap_or_default();
        Duration::from_millis(left).min(self.delay)
    }
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Ledger {
    floor: Offset,
    reach: Offset,
    finished: OffsetRanges,
    returned: BTreeMap<Offset, Returned>,
    /// The log's latest leader epochs, in ascending order. All but the first one start above the floor.
    epochs: Vec<EpochStart>,
    /// Offset of the latest copy of each unfinished record that has one.
    copies: BTreeMap<Offset, Offset>,
    leases: BTreeMap<Offset, Lease>,
    assignments: BTreeMap<Offset, Assignment>,
    last_assignment: u64,
    stranded: BTreeMap<Offset, Death>,
    was_consumed: bool,
}

impl Ledger {
    pub(crate) fn new(start: Offset) -> Self {
        Self {
            floor: start,
            reach: start,
            finished: OffsetRanges::default(),
            returned: BTreeMap::new(),
            epochs: Vec::new(),
            copies: BTreeMap::new(),
            leases: BTreeMap::new(),
            assignments: BTreeMap::new(),
            last_assignment: 0,
            stranded: BTreeMap::new(),
            was_consumed: false,
        }
    }

    /// Returns the offset of the first unfinished record. All records below it are finished.
    pub fn floor(&self) -> Offset {
        self.floor
    }

    /// Returns the end of the records that may have been delivered (exclusive).
    pub fn reach(&self) -> Offset {
        self.reach
    }

    /// Returns the finished records above the floor.
    pub fn finished(&self) -> &OffsetRanges {
        &self.finished
    }

    /// Returns the records that were returned and are not finished, by offset.
    pub fn returned(&self) -> &BTreeMap<Offset, Returned> {
        &self.returned
    }

    /// Returns the leases that have not ended, by the offset of their record.
    pub fn leases(&self) -> &BTreeMap<Offset, Lease> {
        &self.leases
    }

    /// Returns who holds which record, if the queue is ordered by key.
    pub fn assignments(&self) -> &BTreeMap<Offset, Assignment> {
        &self.assignments
    }

    /// Returns the records that wait for their dead letters.
    pub fn stranded(&self) -> &BTreeMap<Offset, Death> {
        &self.stranded
    }

    pub(crate) fn was_consumed(&self) -> bool {
        self.was_consumed
    }

    pub(crate) fn last_assignment(&self) -> u64 {
        self.last_assignment
    }

    /// Returns the number of further records that can be leased.
    pub(crate) fn leases_left(&self) -> usize {
        SHARE_LEASES_MAX.saturating_sub(self.leases.len())
    }

    /// Returns the unfinished records within a range.
    pub fn unfinished_in(&self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        self.finished.missing_in(offsets.start.max(self.floor)..offsets.end)
    }

    /// Returns whether a record is finished.
    pub fn is_finished(&self, offset: Offset) -> bool {
        offset < self.floor || self.finished.range_of(offset).is_some()
    }

    /// Returns the copies of the unfinished records within a range.
    pub fn copies_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = RecordCopy> {
        let copies = self.copies.range(offsets.start..offsets.end.max(offsets.start));
        copies.map(|(original, copy)| RecordCopy { original: *original, copy: *copy })
    }

    /// Returns the offset of a record's latest copy.
    pub(crate) fn copy_of(&self, original: Offset) -> Option<Offset> {
        self.copies.get(&original).copied()
    }

    /// Returns the number of further records that can get a copy.
    pub(crate) fn copies_left(&self) -> usize {
        SHARE_COPIES_MAX.saturating_sub(self.copies.len())
    }

    /// Returns the log's latest leader epoch that the group knows. `None` if an earlier version has written the ledger.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last().map(|last| last.epoch)
    }

    /// Returns whether a log was reported before it got the leader that the group knows.
    pub(crate) fn is_outdated(&self, log: &PartitionLog) -> bool {
        log.epoch.is_some() && log.epoch < self.epoch()
    }

    /// Returns the end of the records that were delivered in the given leader epoch and are still in the log
    /// (exclusive). Other records may have the offsets of the lost ones.
    pub(crate) fn kept_since(&self, epoch: Option<LeaderEpoch>) -> Offset {
        let next = epoch.and_then(|epoch| self.epochs.iter().find(|later| later.epoch > epoch));
        next.map_or(Offset(i64::MAX), |next| next.first)
    }

    /// Returns the ledger without the records from `first` on. `None` if it contains none of them.
    pub(crate) fn cut_at(&self, first: Offset) -> Option<Self> {
        let last_returned = self.returned.last_key_value().map(|(last, _)| *last);
        let last = last_returned.max(self.copies.last_key_value().map(|(last, _)| *last));
        let last = last.max(self.leases.last_key_value().map(|(last, _)| *last));
        let last = last.max(self.assignments.last_key_value().map(|(last, _)| *last));
        let last = last.max(self.stranded.last_key_value().map(|(last, _)| *last));
        if self.floor <= first && self.finished.end() <= Some(first) && last < Some(first) {
            return None;
        }
        let mut cut = self.clone();
        (cut.floor, cut.reach) = (self.floor.min(first), self.reach.min(first));
        cut.finished.remove_from(first);
        drop(cut.returned.split_off(&first));
        drop(cut.copies.split_off(&first));
        drop(cut.leases.split_off(&first));
        drop(cut.assignments.split_off(&first));
        drop(cut.stranded.split_off(&first));
        Some(cut)
    }

    /// Returns the changes that recreate the ledger.
    pub(crate) fn changes(&self) -> impl Iterator<Item = LedgerChange> {
        let finished: Vec<_> = self.finished.iter().collect();
        let returned: Vec<_> = self.returned.iter().map(|(offset, returned)| (*offset, *returned)).collect();
        let copies: Vec<_> = self.copies_in(self.floor..Offset(i64::MAX)).collect();
        let leases: Vec<_> = self.leases.iter().map(|(offset, lease)| (*offset, lease.clone())).collect();
        let records = self.assignments.iter().map(|(offset, held)| (*offset, held.clone())).collect();
        let stranded = Death::ALL.map(|death| {
            let same = self.stranded.iter().filter(|(_, own)| **own == death);
            let offsets: Vec<_> = same.map(|(offset, _)| *offset).collect();
            (!offsets.is_empty()).then_some(LedgerChange::Stranded(offsets, death))
        });
        [
            Some(LedgerChange::Started(self.floor)),
            Some(LedgerChange::Reached(self.reach)),
            (!finished.is_empty()).then_some(LedgerChange::Finished(finished)),
            (!returned.is_empty()).then_some(LedgerChange::Returned(returned)),
            (!copies.is_empty()).then_some(LedgerChange::Copied(copies)),
            (!leases.is_empty()).then_some(LedgerChange::Leased(leases)),
            (self.last_assignment > 0)
                .then_some(LedgerChange::Assigned { records, last: self.last_assignment }),
            self.was_consumed.then_some(LedgerChange::Consumed),
        ]
        .into_iter()
        .chain(stranded)
        .flatten()
        .chain(self.epochs.iter().copied().map(LedgerChange::Epoch))
    }

    fn apply(&mut self, change: &LedgerChange) -> Result<(), GroupsError> {
        match change {
            LedgerChange::Started(_) => return Err(contradiction("a partition is started twice")),
            LedgerChange::Reached(offset) if *offset < self.reach => {
                return Err(contradiction(format!(
                    "records below {} were not delivered after all",
                    self.reach
                )));
            }
            LedgerChange::Reached(offset) => self.reach = *offset,
            LedgerChange::Finished(ranges) => ranges.iter().for_each(|range| self.finish(range.clone())),
            LedgerChange::Returned(records) => {
                if let Some((offset, _)) = records.iter().find(|(offset, _)| !self.is_deliverable(*offset)) {
                    return Err(contradiction(format!("record {offset} comes back but was not out")));
                }
                self.returned.extend(records.iter().copied());
                records.iter().for_each(|(offset, _)| self.release(*offset));
            }
            LedgerChange::Epoch(next) if self.epoch() >= Some(next.epoch) => {
                return Err(contradiction(format!("leader epoch {} begins again", next.epoch)));
            }
            LedgerChange::Epoch(next) => self.begin_epoch(*next),
            LedgerChange::Copied(copies) => self.add_copies(copies)?,
            LedgerChange::Leased(leases) => self.add_leases(leases)?,
            LedgerChange::Assigned { records, last } => self.add_assignments(records, *last)?,
            LedgerChange::Stranded(offsets, death) => self.strand(offsets, *death)?,
            LedgerChange::Consumed => self.was_consumed = true,
            LedgerChange::Unleased(offsets) => offsets.iter().for_each(|offset| self.release(*offset)),
        }
        // Deliveries in earlier epochs can only be about finished records, or about lost ones.
        while self.epochs.get(1).is_some_and(|second| second.first <= self.floor) {
            self.epochs.remove(0);
        }
        // In a queue with priorities, records that are finished out of order leave further gaps.
        match self.returned.len() + self.finished.range_count() > 3 * SHARE_WINDOW_RECORDS {
            true => Err(contradiction(format!("more than {SHARE_WINDOW_RECORDS} records are open"))),
            false => Ok(()),
        }
    }

    /// Returns whether the record may have been delivered, and may be delivered again.
    fn is_deliverable(&self, offset: Offset) -> bool {
        offset < self.reach && !self.is_finished(offset) && !self.stranded.contains_key(&offset)
    }

    fn add_copies(&mut self, copies: &[RecordCopy]) -> Result<(), GroupsError> {
        if let Some(RecordCopy { original, .. }) = copies.iter().find(|copy| self.is_finished(copy.original)) {
            return Err(contradiction(format!("record {original} is copied but finished")));
        }
        self.copies.extend(copies.iter().map(|copy| (copy.original, copy.copy)));
        match self.copies.len() > SHARE_COPIES_MAX {
            true => Err(contradiction(format!("more than {SHARE_COPIES_MAX} records have copies"))),
            false => Ok(()),
        }
    }

    fn add_leases(&mut self, leases: &[(Offset, Lease)]) -> Result<(), GroupsError> {
        if let Some((offset, _)) = leases.iter().find(|(offset, _)| !self.is_deliverable(*offset)) {
            return Err(contradiction(format!("record {offset} is leased but was not out")));
        }
        leases.iter().for_each(|(offset, _)| self.release(*offset));
        self.leases.extend(leases.iter().cloned());
        match self.leases.len() > SHARE_LEASES_MAX {
            true => Err(contradiction(format!("more than {SHARE_LEASES_MAX} records are leased"))),
            false => Ok(()),
        }
    }

    fn add_assignments(&mut self, records: &[(Offset, Assignment)], last: u64) -> Result<(), GroupsError> {
        for (offset, assignment) in records {
            if !self.is_deliverable(*offset) || self.leases.contains_key(offset) {
                return Err(contradiction(format!("record {offset} is assigned but was not available")));
            }
            self.assignments.insert(*offset, assignment.clone());
        }
        self.last_assignment = self.last_assignment.max(last);
        match self.assignments.len() > SHARE_WINDOW_RECORDS {
            true => Err(contradiction(format!("more than {SHARE_WINDOW_RECORDS} records are assigned"))),
            false => Ok(()),
        }
    }

    fn strand(&mut self, offsets: &[Offset], death: Death) -> Result<(), GroupsError> {
        for offset in offsets {
            if self.is_finished(*offset) {
                return Err(contradiction(format!("record {offset} is stranded but finished")));
            }
            self.release(*offset);
            self.returned.remove(offset);
            self.stranded.insert(*offset, death);
        }
        Ok(())
    }

    fn release(&mut self, offset: Offset) {
        self.leases.remove(&offset);
        self.assignments.remove(&offset);
    }

    fn begin_epoch(&mut self, next: EpochStart) {
        self.epochs.retain(|earlier| earlier.first < next.first);
        self.epochs.push(next);
        if self.epochs.len() > SHARE_EPOCHS_MAX {
            // From now on, some records that were delivered in the first of these epochs count as lost. They are
            // delivered again when their consumer has left.
            let EpochStart { first, .. } = self.epochs.remove(0);
            self.epochs[0].first = first;
        }
    }

    /// Marks a range of records as finished. The range can extend past `reach` if the log no longer contains
    /// the records.
    fn finish(&mut self, range: Range<Offset>) {
        self.returned.extract_if(range.clone(), |_, _| true).for_each(drop);
        self.copies.extract_if(range.clone(), |_, _| true).for_each(drop);
        self.leases.extract_if(range.clone(), |_, _| true).for_each(drop);
        self.assignments.extract_if(range.clone(), |_, _| true).for_each(drop);
        self.stranded.extract_if(range.clone(), |_, _| true).for_each(drop);
        self.reach = self.reach.max(range.end);
        self.finished.insert(range);
        while let Some(end) = self.finished.pop_from(self.floor) {
            self.floor = self.floor.max(end);
        }
    }
}

/// A share group: the ledgers of all partitions that it reads.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ShareGroup {
    /// Boxed, because a map reserves room for eleven values, and a queue has only one.
    ledgers: BTreeMap<PartitionId, Box<Ledger>>,
}

impl ShareGroup {
    /// Returns the ledger of a partition.
    pub fn ledger(&self, partition: PartitionId) -> Option<&Ledger> {
        self.ledgers.get(&partition).map(Box::as_ref)
    }

    /// Returns all ledgers, ordered by partition.
    pub fn ledgers(&self) -> impl ExactSizeIterator<Item = (PartitionId, &Ledger)> {
        self.ledgers.iter().map(|(partition, ledger)| (*partition, &**ledger))
    }

    /// Returns whether the group reads the topic.
    pub fn reads(&self, topic: TopicId) -> bool {
        self.ledgers.keys().any(|partition| partition.topic == topic)
    }

    /// Applies a change to one ledger. If the change contradicts the ledger, returns an error. The ledger must
    /// not be used after an error.
    pub(crate) fn apply(&mut self, partition: PartitionId, change: &LedgerChange) -> Result<(), GroupsError> {
        match (self.ledgers.get_mut(&partition), change) {
            (Some(ledger), change) => ledger.apply(change),
            (None, LedgerChange::Started(at)) => {
                self.ledgers.insert(partition, Box::new(Ledger::new(*at)));
                Ok(())
            }
            (None, _) => Err(contradiction(format!("the group does not read {partition}"))),
        }
    }

    /// Ends all leases and assignments, without counting a return.
    pub(crate) fn forget_leases(&mut self) {
        for ledger in self.ledgers.values_mut() {
            ledger.leases.clear();
            ledger.assignments.clear();
        }
    }

    /// Removes the ledgers of a deleted topic.
    pub(crate) fn forget(&mut self, topic: TopicId) {
        self.ledgers.retain(|partition, _| partition.topic != topic);
    }
}

fn contradiction(detail: impl Into<String>) -> GroupsError {
    GroupsError::Malformed { what: "record", detail: detail.into() }
}
