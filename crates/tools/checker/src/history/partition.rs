//! History of one partition: the record at each offset, the log's bounds, and each reader's position.

use std::collections::BTreeMap;

use highwater_types::Offset;

use super::{Floor, Reader};
use crate::RecordId;
use crate::offset_set::OffsetSet;

/// The record acknowledged or read at an offset.
#[derive(Debug, Clone, Copy)]
struct Slot {
    record: RecordId,
    is_acknowledged: bool,
    is_read: bool,
}

/// The record that [`Partition::insert`] found or stored at an offset.
pub(super) struct Occupant {
    pub(super) record: RecordId,
    /// Whether the offset was previously empty.
    pub(super) is_new: bool,
}

/// A record that is missing from a complete read.
pub(super) struct Missing {
    pub(super) offset: Offset,
    pub(super) record: RecordId,
    pub(super) is_acknowledged: bool,
}

/// The records, bounds and readers of one partition.
#[derive(Default)]
pub(super) struct Partition {
    slots: BTreeMap<Offset, Slot>,
    acknowledged_end: Offset,
    /// Records below this offset might have been deleted on request.
    deletable_below: Offset,
    /// Whether retention may delete records at any time.
    pub(super) has_retention: bool,
    /// Highest high watermark that the cluster has reported.
    high_watermark: Offset,
    /// Highest log start offset that the cluster has reported.
    log_start: Offset,
    readers: BTreeMap<Reader, Reading>,
}

impl Partition {
    /// Stores a record at an offset, unless the offset is already occupied. Returns the record at that
    /// offset.
    pub(super) fn insert(&mut self, offset: Offset, record: RecordId) -> Occupant {
        let is_new = !self.slots.contains_key(&offset);
        let slot = self.slots.entry(offset).or_insert(Slot { record, is_acknowledged: false, is_read: false });
        Occupant { record: slot.record, is_new }
    }

    pub(super) fn acknowledge(&mut self, offset: Offset) {
        self.acknowledged_end = self.acknowledged_end.max(offset.next());
        if let Some(slot) = self.slots.get_mut(&offset) {
            slot.is_acknowledged = true;
        }
    }

    /// Marks the record at this offset as read. Returns true if it had not been read before by any reader.
    pub(super) fn read(&mut self, reader: Reader, offset: Offset) -> bool {
        self.reader(reader).got.add(offset, offset.next());
        self.slots.get_mut(&offset).is_some_and(|slot| !std::mem::replace(&mut slot.is_read, true))
    }

    pub(super) fn reader(&mut self, reader: Reader) -> &mut Reading {
        self.readers.entry(reader).or_default()
    }

    pub(super) fn position(&self, reader: Reader) -> Offset {
        self.readers.get(&reader).map_or(Offset::ZERO, |reading| reading.next)
    }

    pub(super) fn deletable(&mut self, below: Offset) {
        self.deletable_below = self.deletable_below.max(below);
    }

    pub(super) fn deletable_below(&self) -> Offset {
        self.deletable_below
    }

    pub(super) fn acknowledged_end(&self) -> Offset {
        self.acknowledged_end
    }

    pub(super) fn committed_end(&self) -> Offset {
        self.slots.last_key_value().map_or(Offset::ZERO, |(offset, _)| offset.next())
    }

    pub(super) fn floor(&self) -> Floor {
        Floor { high_watermark: self.high_watermark.max(self.committed_end()), log_start: self.log_start }
    }

    pub(super) fn raise_high_watermark(&mut self, reported: Offset) {
        self.high_watermark = self.high_watermark.max(reported);
    }

    pub(super) fn raise_log_start(&mut self, reported: Offset) {
        self.log_start = self.log_start.max(reported);
    }

    /// Returns the records that have not been deleted but that this reader did not receive.
    pub(super) fn missing_from(&self, reader: Reader) -> Vec<Missing> {
        let got = self.readers.get(&reader).map(|reading| &reading.got);
        let is_missing = |offset: &Offset| got.is_none_or(|got| !got.contains(*offset));
        let kept = self.slots.range(self.kept_from()..).filter(|(offset, _)| is_missing(offset));
        let missing = |(offset, slot): (&Offset, &Slot)| Missing {
            offset: *offset,
            record: slot.record,
            is_acknowledged: slot.is_acknowledged,
        };
        kept.map(missing).collect()
    }

    /// Returns all known records, ordered by offset.
    pub(super) fn records(&self) -> impl Iterator<Item = (Offset, RecordId)> {
        self.slots.iter().map(|(offset, slot)| (*offset, slot.record))
    }

    pub(super) fn records_read(&self) -> u64 {
        self.slots.values().filter(|slot| slot.is_read).count() as u64
    }

    /// Returns each case in which a reader skipped records that retention had not deleted. Each item contains
    /// the reader, the offset it expected, and the offset from which it continued.
    pub(super) fn skipped(&self) -> impl Iterator<Item = (Reader, Offset, Offset)> {
        let kept_from = self.kept_from();
        let all = self.readers.iter().flat_map(|(reader, reading)| {
            reading.skipped.iter().map(|(expected, continued)| (*reader, *expected, *continued))
        });
        all.filter(move |(_, _, continued)| *continued > kept_from)
    }

    /// Returns the first offset whose record must still exist.
    fn kept_from(&self) -> Offset {
        if self.has_retention { self.deletable_below.max(self.log_start) } else { self.deletable_below }
    }
}

/// Progress of one reader.
#[derive(Default)]
pub(super) struct Reading {
    next: Offset,
    high_watermark: Offset,
    /// Offsets read since the reader last started.
    got: OffsetSet,
    /// Gaps in the records received from a partition with retention: the expected offset, and the offset from
    /// which the reader continued.
    skipped: Vec<(Offset, Offset)>,
}

impl Reading {
    pub(super) fn start_at(&mut self, offset: Offset) {
        self.next = offset;
        self.got = OffsetSet::default();
    }

    /// Sets the next expected offset to `next` and returns the previous one.
    pub(super) fn advance(&mut self, next: Offset) -> Offset {
        std::mem::replace(&mut self.next, next)
    }

    pub(super) fn skip(&mut self, expected: Offset, continued: Offset) {
        self.skipped.push((expected, continued));
    }

    /// Stores the high watermark received with a batch. Returns the lowest high watermark that would have been
    /// valid. A valid high watermark is not lower than before, and is above all records that the reader has
    /// received.
    pub(super) fn raise_high_watermark(&mut self, told: Offset) -> Offset {
        let least = self.high_watermark.max(self.next);
        self.high_watermark = self.high_watermark.max(told);
        least
    }
}
