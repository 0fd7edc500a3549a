//! The unfinished records of an ordered queue, in one line for each key. Only the first record of a line, its *head*,
//! may be delivered (Q1). Not replicated: a new coordinator reads the keys again, from the oldest record on.
//!
//! Invariant: `keys` contains exactly the unfinished records below `end`, and `lines` those of them with a key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_types::limits::{SHARE_RANKED_RECORDS_MAX, SHARE_WINDOW_RECORDS};
use highwater_types::{Offset, mutant};

use super::Ledger;

/// A key with a smaller part of a full window is not the reason why it is full.
const CROWDING_RECORDS_MIN: usize = SHARE_RANKED_RECORDS_MAX / 10;
// One report can double the window, and the ledger must have room for all these records.
const _: () = assert!(2 * SHARE_RANKED_RECORDS_MAX <= SHARE_WINDOW_RECORDS);

/// Hash of a record's key. Two keys with the same hash share a line, which keeps the order of both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(pub u64);

/// A key that takes so much of a full window that later records of other keys have to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CrowdingKey {
    /// Its oldest unfinished record.
    pub head: Offset,
    /// Number of its records in the window.
    pub records: u64,
}

/// The keys of the oldest unfinished records. Each change takes logarithmic time for each record.
#[derive(Debug, Clone)]
pub(super) struct KeyOrder {
    /// The first record whose key is unknown.
    end: Offset,
    /// A record without a key is always a head.
    keys: BTreeMap<Offset, Option<KeyHash>>,
    lines: BTreeSet<(KeyHash, Offset)>,
    /// Heads that [`KeyOrder::pop`] has not returned yet. Some may be held or delayed.
    new_heads: BTreeSet<Offset>,
}

impl KeyOrder {
    pub(super) fn new(floor: Offset) -> Self {
        Self { end: floor, keys: BTreeMap::new(), lines: BTreeSet::new(), new_heads: BTreeSet::new() }
    }

    /// Returns the record whose key is needed next, unless the window is full.
    pub(super) fn first_unread(&self) -> Option<Offset> {
        (self.keys.len() < SHARE_RANKED_RECORDS_MAX).then_some(self.end)
    }

    /// Adds the keys of consecutive records, unless an earlier one is missing. They can exceed the window, because
    /// reading them again for each free place would be expensive.
    pub(super) fn add(&mut self, ledger: &Ledger, offsets: Range<Offset>, keys: &[Option<KeyHash>]) {
        self.skip_finished(ledger);
        if self.first_unread().is_none() {
            return;
        }
        for (offset, key) in
            (offsets.start.0..offsets.end.0).map(Offset).zip(keys).take(SHARE_RANKED_RECORDS_MAX)
        {
            if offset != self.end {
                continue;
            }
            if key.is_none_or(|key| head(&self.lines, key).is_none()) || mutant!(KeyOvertaken) {
                self.new_heads.insert(offset);
            }
            self.keys.insert(offset, *key);
            self.lines.extend(key.map(|key| (key, offset)));
            self.end = offset.next();
            self.skip_finished(ledger);
        }
    }

    /// Removes finished records. The next record of each key moves up.
    pub(super) fn remove(&mut self, offsets: Range<Offset>) {
        for (offset, key) in self.keys.extract_if(offsets, |_, _| true) {
            self.new_heads.remove(&offset);
            if let Some(key) = key {
                assert!(self.lines.remove(&(key, offset)), "record {offset} is not in its key's line");
                self.new_heads.extend(head(&self.lines, key).filter(|head| *head > offset));
            }
        }
    }

    /// Forgets all records from an offset on.
    pub(super) fn forget_from(&mut self, first: Offset) {
        self.remove(first..Offset(i64::MAX));
        self.end = self.end.min(first);
    }

    pub(super) fn is_head(&self, offset: Offset) -> bool {
        self.keys.get(&offset).is_some_and(|key| key.is_none_or(|key| head(&self.lines, key) == Some(offset)))
    }

    pub(super) fn new_heads(&self) -> &BTreeSet<Offset> {
        &self.new_heads
    }

    /// Returns each record once after it has become a head, the oldest first.
    pub(super) fn pop(&mut self) -> Option<Offset> {
        self.new_heads.pop_first()
    }

    /// Looks at the whole window if it is full, so this is only for descriptions.
    pub(super) fn crowding_key(&self) -> Option<CrowdingKey> {
        let all: Vec<_> = self.first_unread().is_none().then(|| self.lines.iter().collect())?;
        let longest = all.chunk_by(|a, b| a.0 == b.0).max_by_key(|line| line.len())?;
        let crowding = CrowdingKey { head: longest[0].1, records: longest.len() as u64 };
        (longest.len() >= CROWDING_RECORDS_MIN).then_some(crowding)
    }

    fn skip_finished(&mut self, ledger: &Ledger) {
        let end = self.end.max(ledger.floor());
        self.end = ledger.finished().range_of(end).map_or(end, |finished| finished.end);
    }
}

fn head(lines: &BTreeSet<(KeyHash, Offset)>, key: KeyHash) -> Option<Offset> {
    let (found, offset) = lines.range((key, Offset(i64::MIN))..).next()?;
    (*found == key).then_some(*offset)
}
