//! Finds the records that a range of offsets supersedes, in a fixed amount of memory.
//!
//! A key is known by its hash of 128 bits: 32 choose a slot, and the slot stores the other 96 beside an offset. The hash has a
//! secret key, so that nobody can construct a record that removes one with another key.

use std::ops::Range;

use highwater_records::EncodedRecord;
use highwater_types::Offset;
use siphasher::sip128::SipHasher13;

/// Limits the bits for superseded records to 16 MiB.
const OFFSETS_MAX: usize = 1 << 27;
/// Linear probing gets slow in a fuller table.
const LOAD_PERCENT: usize = 85;
/// Enough for a pass to make progress, whatever the setting.
const SLOTS_MIN: usize = 4;
/// About as many loads from memory as a processor can have in flight.
const PREFETCHED_SLOTS: usize = 16;

/// The newest offset of each key within a range of offsets.
pub struct KeyMap {
    hasher: SipHasher13,
    /// The lowest 32 bits are the newest offset of a key, relative to `offsets.start` and counted from 1. An empty slot is 0.
    slots: Vec<u128>,
    keys_left: usize,
    offsets: Range<Offset>,
    /// One bit for each offset. It saves hashing the records a second time, and decompressing batches without survivors.
    superseded: Vec<u64>,
}

impl KeyMap {
    /// `hash_key` must be random.
    pub fn new(offsets: Range<Offset>, bytes_max: usize, hash_key: &[u8; 16]) -> Self {
        let count = usize::try_from(offsets.end.0 - offsets.start.0).unwrap_or(0).min(OFFSETS_MAX);
        let slots = (count + count / 4 + 2).min(bytes_max / size_of::<u128>()).max(SLOTS_MIN);
        Self {
            hasher: SipHasher13::new_with_key(hash_key),
            slots: vec![0; slots],
            keys_left: slots * LOAD_PERCENT / 100,
            offsets: offsets.start..offsets.start.plus(count as i64),
            superseded: vec![0; count.div_ceil(64)],
        }
    }

    /// Returns the offsets that the map covers. They end earlier than requested once the map is full.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// Covers no offset from `end` on. None of them may have been added.
    pub fn end_at(&mut self, end: Offset) {
        self.offsets.end = self.offsets.end.min(end);
    }

    /// Adds records, which must follow the earlier ones. Ignores those outside [`KeyMap::offsets`].
    pub fn add(&mut self, records: &[EncodedRecord<'_>]) {
        let within = records.iter().filter(|record| self.offsets.contains(&record.offset));
        let hashed: Vec<_> =
            within.filter_map(|record| Some((self.hash(record.key?), record.offset))).collect();
        for group in hashed.chunks(PREFETCHED_SLOTS) {
            // Nearly every slot is a cache miss. These loads do not depend on each other, so the processor overlaps them.
            std::hint::black_box(group.iter().fold(0, |sum, (hash, _)| sum ^ self.slots[self.home(*hash)]));
            for &(hash, offset) in group {
                let slot = self.find(hash);
                match relative_offset(self.slots[slot]) {
                    Some(older) => self.superseded[older / 64] |= 1 << (older % 64),
                    None if self.keys_left > 0 => self.keys_left -= 1,
                    None => {
                        self.offsets.end = offset;
                        return;
                    }
                }
                let counted_from_one = (offset.0 - self.offsets.start.0 + 1) as u128;
                self.slots[slot] = (stored_hash(hash) << 32) | counted_from_one;
            }
        }
    }

    /// Returns whether a newer record in the map has this record's key. A record without a key is never superseded.
    pub fn supersedes(&self, record: &EncodedRecord<'_>) -> bool {
        match record.key {
            Some(key) if record.offset < self.offsets.start => self.slots[self.find(self.hash(key))] != 0,
            _ => self.is_marked(record.offset),
        }
    }

    /// Returns whether the map covers these offsets, and supersedes the record at each of them.
    pub fn supersedes_all(&self, offsets: Range<Offset>) -> bool {
        (offsets.start.0..offsets.end.0).all(|offset| self.is_marked(Offset(offset)))
    }

    fn is_marked(&self, offset: Offset) -> bool {
        if !self.offsets.contains(&offset) {
            return false;
        }
        let bit = (offset.0 - self.offsets.start.0) as usize;
        self.superseded[bit / 64] & (1 << (bit % 64)) != 0
    }

    fn hash(&self, key: &[u8]) -> u128 {
        self.hasher.hash(key).as_u128()
    }

    /// Returns the slot at which the search for a key begins.
    fn home(&self, hash: u128) -> usize {
        ((u64::from(hash as u32) * self.slots.len() as u64) >> 32) as usize
    }

    /// Returns the slot of a key, or the empty one that it would take.
    fn find(&self, hash: u128) -> usize {
        let home = self.home(hash);
        let fits = |slot: &usize| self.slots[*slot] == 0 || stored_hash(self.slots[*slot]) == stored_hash(hash);
        (home..self.slots.len()).chain(0..home).find(fits).expect("the table is never full")
    }
}

/// Returns the 96 bits that a hash and its slot have in common.
fn stored_hash(hash_or_slot: u128) -> u128 {
    hash_or_slot >> 32
}

/// Returns how far a slot's record is from the start of the map, or `None` if the slot is empty.
fn relative_offset(slot: u128) -> Option<usize> {
    (slot as u32 as usize).checked_sub(1)
}
