//! Waiting records of a queue with priorities, in the order of delivery.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use highwater_types::Offset;
use highwater_types::limits::SHARE_RANKED_RECORDS_MAX;
use highwater_types::limits::SHARE_WINDOW_RECORDS;

use super::ledger::Ledger;

/// Waiting records, sorted by priority and then by offset.
#[derive(Debug, Clone, Default)]
pub(super) struct Ranking {
    waiting: BTreeMap<Reverse<u8>, BTreeSet<Offset>>,
    /// Number of records in `waiting`.
    count: usize,
    /// Priorities of all unfinished records, except for those with priority 0.
    priorities: BTreeMap<Offset, u8>,
}

impl Ranking {
    /// Returns whether further records can be added.
    pub(super) fn has_room(&self) -> bool {
        self.count < SHARE_RANKED_RECORDS_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Sets the priority of a record.
    pub(super) fn set(&mut self, offset: Offset, priority: u8) {
        if priority > 0 {
            self.priorities.insert(offset, priority);
        }
    }

    /// Adds a waiting record. A record that was returned takes its old place again.
    pub(super) fn add(&mut self, offset: Offset) {
        let priority = self.priorities.get(&offset).copied().unwrap_or_default();
        if self.waiting.entry(Reverse(priority)).or_default().insert(offset) {
            self.count += 1;
        }
    }

    /// Removes an unfinished record that no longer waits.
    pub(super) fn remove(&mut self, offset: Offset) {
        let priority = Reverse(self.priorities.get(&offset).copied().unwrap_or_default());
        let Some(offsets) = self.waiting.get_mut(&priority) else { return };
        self.count -= usize::from(offsets.remove(&offset));
        if offsets.is_empty() {
            self.waiting.remove(&priority);
        }
    }

    /// Removes and returns the next record to deliver. Usually, this is the one with the highest priority. While [`SHARE_WINDOW_RECORDS`]
    /// records are `open`, it is one that was delivered before. While deliveries out of order could leave half as many
    /// gaps in the ledger, it is the oldest one.
    pub(super) fn pop(&mut self, ledger: &Ledger, held: usize, open: usize) -> Option<Offset> {
        let firsts =
            |(priority, offsets): (&Reverse<u8>, &BTreeSet<Offset>)| Some((*offsets.first()?, *priority));
        let (offset, priority) = if open >= SHARE_WINDOW_RECORDS {
            let place = |offset: &Offset| {
                let priority = Reverse(self.priorities.get(offset).copied().unwrap_or_default());
                let is_waiting = self.waiting.get(&priority).is_some_and(|offsets| offsets.contains(offset));
                is_waiting.then_some((*offset, priority))
            };
            ledger.returned().keys().find_map(place)?
        } else if held + ledger.finished().range_count() >= SHARE_WINDOW_RECORDS / 2 {
            self.waiting.iter().filter_map(firsts).min()?
        } else {
            self.waiting.iter().find_map(firsts)?
        };
        let offsets = self.waiting.get_mut(&priority)?;
        offsets.remove(&offset);
        if offsets.is_empty() {
            self.waiting.remove(&priority);
        }
        self.count -= 1;
        Some(offset)
    }

    /// Forgets all records from an offset on.
    pub(super) fn forget_from(&mut self, first: Offset) {
        self.waiting.retain(|_, offsets| {
            self.count -= offsets.split_off(&first).len();
            !offsets.is_empty()
        });
        drop(self.priorities.split_off(&first));
    }

    /// Forgets the priorities of finished records.
    pub(super) fn forget_below(&mut self, floor: Offset) {
        if self.priorities.first_key_value().is_some_and(|(first, _)| *first < floor) {
            self.priorities = self.priorities.split_off(&floor);
        }
    }
}
