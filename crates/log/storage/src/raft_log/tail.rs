//! The tail of a Raft group's log: the entries after the last applied one. They can still be truncated.
//!
//! Invariant: indexes are contiguous, starting right after the last applied entry. Terms, offsets and an entry's
//! position in the journal never go back. `bytes` is the size of the entries in memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_types::{FilePosition, Offset, RaftIndex};

use crate::disk::Disk;
use crate::entry::{Entry, LogId, Payload};
use crate::journal::file_name::live_path;
use crate::journal::frame::{Change, FrameHeader};
use crate::journal::scan::FlippedBit;
use crate::journal::{BatchPointer, Position};

/// Location of an entry that recovery found in the journal but did not load.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JournaledEntry {
    pub(crate) header: FrameHeader,
    pub(crate) generation: u64,
    pub(crate) payload_at: FilePosition,
    /// CRC32C of the payload. It is verified when the entry is read, because the file may have been corrupted
    /// or recycled after recovery scanned it.
    pub(crate) payload_crc: u32,
    /// A bit of the payload that recovery has found to be wrong in the file.
    pub(crate) flipped_bit: Option<FlippedBit>,
    /// The payload, if the journal only points to the entry's batch.
    pub(crate) pointer: Option<BatchPointer>,
}

impl JournaledEntry {
    pub(crate) fn id(&self) -> LogId {
        self.header.entry_id().expect("only entries are kept in the tail")
    }

    /// Reads the entry from the journal file, or from the segment to which that points.
    ///
    /// # Errors
    /// Returns a description of the problem if the disk fails, or if the file does not contain the entry.
    pub(crate) fn read(&self, disk: &Arc<dyn Disk>, journal_directory: &Path) -> Result<Entry, String> {
        if let Some(pointer) = &self.pointer {
            let batch = pointer.read(&**disk, self.header.group).map_err(|error| error.to_string())?;
            return Ok(Entry { id: self.id(), payload: Payload::Batch(batch) });
        }
        let path = live_path(journal_directory, self.generation);
        let mut payload = vec![0; self.header.payload_len as usize];
        disk.open(&path)
            .and_then(|file| file.read_exact_at(&mut payload, self.payload_at.0))
            .map_err(|error| error.to_string())?;
        if let Some(bit) = self.flipped_bit {
            bit.correct(&mut payload);
        }
        if crc32c::crc32c(&payload) != self.payload_crc {
            return Err(format!("{} no longer has the entry at {}", path.display(), self.payload_at));
        }
        match self.header.change(payload.into()) {
            Some(Change::Append(entry)) => Ok(entry),
            _ => Err(format!("{} does not have the entry at {}", path.display(), self.payload_at)),
        }
    }
}

/// An entry in the tail.
#[derive(Debug, Clone)]
pub(crate) enum TailEntry {
    InMemory(Entry),
    InJournal(JournaledEntry),
}

impl TailEntry {
    pub(crate) fn id(&self) -> LogId {
        match self {
            Self::InMemory(entry) => entry.id,
            Self::InJournal(entry) => entry.id(),
        }
    }
}

#[derive(Debug)]
struct Slot {
    entry: TailEntry,
    /// Log end offset after this entry.
    next_offset: Offset,
    /// Position of the commit batch that contains the entry. `None` until the entry has been written.
    written: Option<Position>,
}

#[derive(Debug)]
pub(crate) struct Tail {
    slots: VecDeque<Slot>,
    /// Raft index of the first slot.
    first: RaftIndex,
    /// Base offset of the first batch in the tail.
    start_offset: Offset,
    /// Total payload size of the entries in memory, in bytes.
    bytes: usize,
}

impl Tail {
    /// Creates an empty tail. The first entry added to it will have the index `first`, and the first batch will
    /// have the base offset `start_offset`.
    pub(crate) fn new(first: RaftIndex, start_offset: Offset) -> Self {
        Self { slots: VecDeque::new(), first, start_offset, bytes: 0 }
    }

    /// Returns the log end offset.
    pub(crate) fn next_offset(&self) -> Offset {
        self.slots.back().map_or(self.start_offset, |slot| slot.next_offset)
    }

    /// Returns the log end offset after the entry `id`, if the tail contains this entry.
    pub(crate) fn offset_after(&self, id: LogId) -> Option<Offset> {
        let place = id.index.0.checked_sub(self.first.0)?;
        let slot = self.slots.get(usize::try_from(place).ok()?)?;
        (slot.entry.id() == id).then_some(slot.next_offset)
    }

    pub(crate) fn first(&self) -> RaftIndex {
        self.first
    }

    pub(crate) fn start_offset(&self) -> Offset {
        self.start_offset
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.entry.id())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends an entry.
    ///
    /// # Panics
    /// Panics if the entry's index is not the next one.
    pub(crate) fn push(&mut self, entry: TailEntry, next_offset: Offset, written: Option<Position>) {
        let expected = self.first.0 + self.slots.len() as u64;
        assert_eq!(entry.id().index.0, expected, "entries of a log are dense");
        let (id, last, end) = (entry.id(), self.last(), self.next_offset());
        assert!(last < Some(id) && end <= next_offset, "{id} ends at {next_offset}, after {last:?} at {end}");
        self.bytes += loaded_bytes(&entry);
        self.slots.push_back(Slot { entry, next_offset, written });
    }

    /// Records that the entries from `from` to `last` (inclusive) were written at `position`.
    ///
    /// If `last` has been truncated since the write began, only slots that have no position yet get this one.
    /// Such a slot may hold a newer entry that has not been written yet. Its position is then too early but
    /// safe, because a replay from there includes the entry. The entry gets its own position once it has been
    /// written.
    pub(crate) fn written(&mut self, from: RaftIndex, last: LogId, position: Position) {
        let Some(end) = last.index.0.checked_sub(self.first.0) else { return };
        let end = usize::try_from(end).unwrap_or(usize::MAX).saturating_add(1).min(self.slots.len());
        let start = usize::try_from(from.0.saturating_sub(self.first.0)).unwrap_or(usize::MAX).min(end);
        let is_complete = self.get(last.index).is_some_and(|entry| entry.id() == last);
        for slot in self.slots.range_mut(start..end) {
            if is_complete || slot.written.is_none() {
                let old = slot.written.replace(position);
                assert!(old.is_none_or(|old| old.lsn <= position.lsn), "{position} comes after {old:?}");
            }
        }
    }

    /// Removes the entries after `index`, or all entries if `index` is `None`.
    pub(crate) fn truncate_after(&mut self, index: Option<RaftIndex>) {
        let keep = index.map_or(0, |index| (index.0 + 1).saturating_sub(self.first.0));
        while self.slots.len() as u64 > keep {
            if let Some(slot) = self.slots.pop_back() {
                self.bytes -= loaded_bytes(&slot.entry);
            }
        }
        let sizes = self.slots.iter().map(|slot| loaded_bytes(&slot.entry));
        debug_assert_eq!(self.bytes, sizes.sum::<usize>(), "a truncation to {index:?} miscounts the tail");
    }

    /// Removes and returns the first entry, which has just been applied.
    pub(crate) fn pop_applied(&mut self) -> Option<TailEntry> {
        let slot = self.slots.pop_front()?;
        self.bytes -= loaded_bytes(&slot.entry);
        assert!(!self.is_empty() || self.bytes == 0, "an empty tail has {} bytes", self.bytes);
        self.first = self.first.next();
        self.start_offset = slot.next_offset;
        Some(slot.entry)
    }

    /// Removes the entries covered by an installed snapshot, up to and including `last`. Later entries are kept
    /// only if the tail contains `last`. Otherwise, the tail becomes empty and continues after `last` at offset
    /// `start_offset`.
    pub(crate) fn advance(&mut self, last: LogId, start_offset: Offset) {
        match self.offset_after(last) {
            Some(_) => {
                while self.first <= last.index {
                    self.pop_applied();
                }
            }
            None => *self = Self::new(last.index.next(), start_offset),
        }
        assert_eq!(self.start_offset, start_offset, "the tail does not continue the snapshot at {last}");
    }

    /// Returns an empty tail that starts at the same index and offset as this one.
    pub(crate) fn emptied(&self) -> Self {
        Self::new(self.first, self.start_offset)
    }

    /// Removes and returns the first entry of a recovered tail, along with the log end offset after that
    /// entry.
    pub(crate) fn pop_journaled(&mut self) -> Option<(JournaledEntry, Offset)> {
        let slot = self.slots.pop_front()?;
        match slot.entry {
            TailEntry::InJournal(entry) => Some((entry, slot.next_offset)),
            TailEntry::InMemory(entry) => {
                panic!("entry {} of a recovered tail is in memory", entry.id)
            }
        }
    }

    pub(crate) fn get(&self, index: RaftIndex) -> Option<&TailEntry> {
        let place = index.0.checked_sub(self.first.0)?;
        self.slots.get(usize::try_from(place).ok()?).map(|slot| &slot.entry)
    }

    /// Replaces an entry with another copy of itself.
    pub(crate) fn replace(&mut self, entry: Entry) {
        let place = self.slots.partition_point(|slot| slot.entry.id() < entry.id);
        let slot = &mut self.slots[place];
        assert_eq!(slot.entry.id(), entry.id, "the tail has the entry");
        assert_eq!(offset_after(&entry.payload, slot.next_offset), slot.next_offset, "{} differs", entry.id);
        self.bytes = self.bytes - loaded_bytes(&slot.entry) + entry.payload.size_bytes();
        slot.entry = TailEntry::InMemory(entry);
    }

    /// Returns the indexes of the entries that are no record batches.
    pub(crate) fn without_records(&self) -> impl Iterator<Item = RaftIndex> {
        let starts = std::iter::once(self.start_offset).chain(self.slots.iter().map(|slot| slot.next_offset));
        let empty = self.slots.iter().zip(starts).filter(|(slot, start)| slot.next_offset == *start);
        empty.map(|(slot, _)| slot.entry.id().index)
    }

    /// Loads into memory all entries that are only in the journal.
    ///
    /// # Errors
    /// Returns the first error from `read`. The entries before the one that could not be read stay loaded.
    pub(crate) fn load(
        &mut self,
        mut read: impl FnMut(&JournaledEntry) -> Result<Entry, String>,
    ) -> Result<(), String> {
        for slot in &mut self.slots {
            if let TailEntry::InJournal(entry) = &slot.entry {
                slot.entry = TailEntry::InMemory(read(entry)?);
                self.bytes += loaded_bytes(&slot.entry);
            }
        }
        Ok(())
    }

    /// Returns the entries after the last one that is only in the journal.
    pub(crate) fn loaded_end(&self) -> Vec<Entry> {
        let newest_first = self.slots.iter().rev().map_while(|slot| match &slot.entry {
            TailEntry::InMemory(entry) => Some(entry.clone()),
            TailEntry::InJournal(_) => None,
        });
        let mut entries: Vec<Entry> = newest_first.collect();
        entries.reverse();
        entries
    }

    /// Returns the record batches that end within `offsets` or at its end, or `None` unless all of them are in memory.
    pub(crate) fn batches_in(&self, offsets: Range<Offset>) -> Option<Vec<Entry>> {
        let first = self.slots.partition_point(|slot| slot.next_offset <= offsets.start);
        let mut batches = Vec::new();
        for slot in self.slots.range(first..).take_while(|slot| slot.next_offset <= offsets.end) {
            let TailEntry::InMemory(entry) = &slot.entry else { return None };
            if matches!(entry.payload, Payload::Batch(_)) {
                batches.push(entry.clone());
            }
        }
        Some(batches)
    }

    /// Returns the journal position of the first entry, or `None` if it has not been written yet.
    pub(crate) fn first_written(&self) -> Option<Position> {
        self.slots.front().and_then(|slot| slot.written)
    }
}

fn loaded_bytes(entry: &TailEntry) -> usize {
    match entry {
        TailEntry::InMemory(entry) => entry.payload.size_bytes(),
        TailEntry::InJournal(_) => 0,
    }
}

/// Returns the log end offset after appending an entry at `offset`. Only record batches consume offsets.
pub(crate) fn offset_after(payload: &Payload, offset: Offset) -> Offset {
    match payload {
        Payload::Batch(batch) => batch.next_offset(),
        Payload::Blank | Payload::Membership(_) | Payload::Control(_) => offset,
    }
}
