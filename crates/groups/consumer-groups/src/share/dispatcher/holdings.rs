//! Which consumer holds which records of one partition.
//!
//! Consumers can hold a million records, so no method looks at more records than it returns or changes.
//!
//! Invariants:
//! - `by_offset` and `by_consumer` contain the same records.
//! - From the ledger's floor on, `out` contains exactly the held and the finished records.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::{Offset, TimestampMs};

use crate::ids::MemberId;
use crate::share::ledger::Ledger;
use crate::share::offset_ranges::OffsetRanges;

/// The held records of a partition.
#[derive(Debug, Clone)]
pub(super) struct Holdings {
    by_offset: BTreeMap<Offset, Holder>,
    by_consumer: BTreeMap<MemberId, OffsetRanges>,
    /// Held and finished records often alternate. Together, they are few ranges, and the waiting ones are the gaps.
    out: OffsetRanges,
    /// Number of held records that the ledger lists as returned.
    returned: usize,
}

/// Consumer that holds a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) consumer: MemberId,
    /// Number of the delivery, or 0 if the consumer held the record when it joined.
    pub(super) number: u64,
    /// Time of the delivery. `None` if the consumer held the record when it joined.
    pub(super) since: Option<TimestampMs>,
    /// Whether the record was returned before.
    pub(super) was_returned: bool,
}

impl Holdings {
    pub(super) fn new(ledger: &Ledger) -> Self {
        let out = ledger.finished().clone();
        Self { by_offset: BTreeMap::new(), by_consumer: BTreeMap::new(), out, returned: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.by_offset.len()
    }

    pub(super) fn holder(&self, offset: Offset) -> Option<&Holder> {
        self.by_offset.get(&offset)
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.by_offset.contains_key(&offset)
    }

    /// Returns all records in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Offset, &Holder)> {
        self.by_offset.iter()
    }

    /// Returns the records within a range in ascending order.
    pub(super) fn within(&self, range: Range<Offset>) -> impl Iterator<Item = (&Offset, &Holder)> {
        self.by_offset.range(range)
    }

    /// Returns the records of one consumer in ascending order.
    pub(super) fn of(&self, consumer: &MemberId) -> Vec<Range<Offset>> {
        self.by_consumer.get(consumer).into_iter().flat_map(OffsetRanges::iter).collect()
    }

    /// Counts the records that are held or were returned. A record that is both counts once.
    pub(super) fn open(&self, ledger: &Ledger) -> usize {
        self.len() + ledger.returned().len().saturating_sub(self.returned)
    }

    /// Returns the records in a range that are neither held nor finished.
    pub(super) fn waiting_in(
        &self,
        ledger: &Ledger,
        range: Range<Offset>,
    ) -> impl Iterator<Item = Range<Offset>> + use<'_> {
        self.out.gaps_in(range.start.max(ledger.floor())..range.end)
    }

    /// Adds a record that nobody holds.
    pub(super) fn insert(&mut self, offset: Offset, holder: Holder) {
        self.by_consumer.entry(holder.consumer.clone()).or_default().insert(offset..offset.next());
        self.out.insert(offset..offset.next());
        self.returned += usize::from(holder.was_returned);
        let previous = self.by_offset.insert(offset, holder);
        assert!(previous.is_none(), "two consumers hold record {offset}");
    }

    /// Removes and returns the records in some ranges that the consumer `by` holds, or any consumer if `by` is `None`.
    pub(super) fn release(
        &mut self,
        ranges: impl IntoIterator<Item = Range<Offset>>,
        by: Option<&MemberId>,
    ) -> Vec<(Offset, Holder)> {
        let is_concerned = |_: &Offset, holder: &mut Holder| by.is_none_or(|by| holder.consumer == *by);
        let mut released = Vec::new();
        for range in ranges {
            released.extend(self.by_offset.extract_if(range, is_concerned));
        }
        for run in
            released.chunk_by(|(a, first), (b, second)| a.next() == *b && first.consumer == second.consumer)
        {
            let (offsets, consumer) = (run[0].0..run[run.len() - 1].0.next(), &run[0].1.consumer);
            let own = self.by_consumer.get_mut(consumer).expect("both maps contain the same records");
            own.remove(offsets.clone());
            if own.count() == 0 {
                self.by_consumer.remove(consumer);
            }
            self.out.remove(offsets);
            self.returned -= run.iter().filter(|(_, holder)| holder.was_returned).count();
        }
        assert_eq!(
            self.by_offset.is_empty(),
            self.by_consumer.is_empty(),
            "{} consumers hold {} records",
            self.by_consumer.len(),
            self.by_offset.len()
        );
        released
    }

    /// Notes records that the ledger now lists as finished. Nobody may hold them.
    pub(super) fn note_finished(&mut self, range: Range<Offset>) {
        debug_assert!(self.by_offset.range(range.clone()).next().is_none(), "a finished record is held");
        self.out.insert(range);
    }

    /// Forgets the finished records from an offset on. Nobody may hold one from there on.
    pub(super) fn forget_from(&mut self, first: Offset) {
        debug_assert!(self.by_offset.range(first..).next().is_none(), "a lost record is held");
        self.out.remove_from(first);
    }
}
