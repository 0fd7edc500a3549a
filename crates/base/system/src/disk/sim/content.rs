//! Contents of a simulated file: the durable data and the page cache.
//!
//! Invariants:
//! - Cached and durable pages are equal, except for pages in `dirty` and pages abandoned after a failed sync.
//! - In every `Image`, all bytes past the end of the file are zero, so extending a file always exposes zeros.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::random::SeededRandom;

/// Page size, the unit of writeback.
pub(super) const PAGE_BYTES: usize = 4096;
/// Sector size. A torn page is a mix of old and new sectors.
const SECTOR_BYTES: usize = 512;

type Page = [u8; PAGE_BYTES];

/// One version of a file's contents. Missing pages are all zeros.
#[derive(Debug, Clone, Default)]
struct Image {
    pages: BTreeMap<u64, Arc<Page>>,
    length: u64,
}

impl Image {
    /// Fills `out` with the data at `position`. Data past the end reads as zeros.
    fn read(&self, out: &mut [u8], position: u64) {
        for (page, within, part) in spans(position, out.len()) {
            match self.pages.get(&page) {
                Some(bytes) => out[part].copy_from_slice(&bytes[within]),
                None => out[part].fill(0),
            }
        }
    }

    fn write(&mut self, bytes: &[u8], position: u64) {
        for (page, within, part) in spans(position, bytes.len()) {
            let bytes = &bytes[part];
            if bytes.iter().all(|byte| *byte == 0)
                && (bytes.len() == PAGE_BYTES || !self.pages.contains_key(&page))
            {
                self.pages.remove(&page);
                continue;
            }
            let page = self.pages.entry(page).or_insert_with(|| Arc::new([0; PAGE_BYTES]));
            Arc::make_mut(page)[within].copy_from_slice(bytes);
        }
        self.length = self.length.max(position + bytes.len() as u64);
    }

    /// Sets the length. Data past the new end is zeroed.
    fn set_len(&mut self, length: u64) {
        if length < self.length {
            drop(self.pages.split_off(&length.div_ceil(PAGE_BYTES as u64)));
            let within = (length % PAGE_BYTES as u64) as usize;
            // If the rest of the page is already zero, leave the page unchanged, so that both images keep
            // sharing it.
            if let Some(page) = self.pages.get_mut(&(length / PAGE_BYTES as u64))
                && page[within..].iter().any(|byte| *byte != 0)
            {
                Arc::make_mut(page)[within..].fill(0);
            }
        }
        self.length = length;
    }

    fn copy_page(&mut self, from: &Self, page: u64) {
        match from.pages.get(&page) {
            Some(bytes) => self.pages.insert(page, Arc::clone(bytes)),
            None => self.pages.remove(&page),
        };
    }

    /// Copies part of a page from `from`: the sectors selected by the `sectors` bitmap.
    fn tear_page(&mut self, from: &Self, page: u64, sectors: u64) {
        let mut torn = self.pages.get(&page).map_or([0; PAGE_BYTES], |bytes| **bytes);
        let newer = from.pages.get(&page).map_or([0; PAGE_BYTES], |bytes| **bytes);
        for sector in 0..PAGE_BYTES / SECTOR_BYTES {
            if sectors >> sector & 1 == 1 {
                let bytes = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
                torn[bytes.clone()].copy_from_slice(&newer[bytes]);
            }
        }
        self.pages.insert(page, Arc::new(torn));
    }

    fn to_vec(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.length as usize];
        self.read(&mut bytes, 0);
        bytes
    }
}

/// Cached and durable contents of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    cached: Image,
    durable: Image,
    /// Pages waiting for writeback.
    dirty: BTreeSet<u64>,
    length_is_dirty: bool,
    /// Total size of the blocks allocated to the file, in bytes.
    owned_bytes: u64,
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.cached.length
    }

    /// Returns the disk space used by the file, in bytes.
    pub(super) fn owned_bytes(&self) -> u64 {
        self.owned_bytes
    }

    /// Returns the disk space the file would use after a write or allocation up to `end` (exclusive).
    pub(super) fn owned_after(&self, end: u64) -> u64 {
        self.owned_bytes.max(end.next_multiple_of(PAGE_BYTES as u64))
    }

    pub(super) fn allocate(&mut self, end: u64) {
        self.owned_bytes = self.owned_after(end);
    }

    pub(super) fn read(&self, out: &mut [u8], position: u64) {
        self.cached.read(out, position);
    }

    pub(super) fn write(&mut self, bytes: &[u8], position: u64) {
        if bytes.is_empty() {
            return;
        }
        let end = position + bytes.len() as u64;
        self.owned_bytes = self.owned_after(end);
        self.length_is_dirty |= end > self.cached.length;
        self.cached.write(bytes, position);
        self.dirty.extend(spans(position, bytes.len()).map(|(page, ..)| page));
    }

    pub(super) fn set_len(&mut self, length: u64) {
        let page = PAGE_BYTES as u64;
        if length < self.cached.length {
            self.dirty.extend(length / page..self.cached.length.div_ceil(page));
        }
        self.owned_bytes = self.owned_bytes.min(length.next_multiple_of(page));
        self.length_is_dirty |= length != self.cached.length;
        self.cached.set_len(length);
    }

    /// Makes all dirty pages and the length durable.
    pub(super) fn sync(&mut self) {
        for page in std::mem::take(&mut self.dirty) {
            self.durable.copy_page(&self.cached, page);
        }
        if std::mem::take(&mut self.length_is_dirty) {
            self.durable.set_len(self.cached.length);
        }
        self.trim_durable();
    }

    /// Marks dirty pages as clean without making them durable, as the kernel does after a failed sync.
    pub(super) fn give_up_dirty(&mut self) {
        self.dirty.clear();
        self.length_is_dirty = false;
    }

    /// Writes back a random dirty page, as the kernel may do at any time.
    pub(super) fn write_back_one(&mut self, random: &mut SeededRandom) {
        if self.dirty.is_empty() {
            return;
        }
        let nth = random.below(self.dirty.len() as u64) as usize;
        let Some(page) = self.dirty.iter().nth(nth).copied() else {
            return;
        };
        self.dirty.remove(&page);
        self.durable.copy_page(&self.cached, page);
        // The durable length must cover the page just written back.
        let reached = self.cached.length.min((page + 1) * PAGE_BYTES as u64);
        self.durable.length = self.durable.length.max(reached);
        self.trim_durable();
    }

    /// Simulates a power loss. Each dirty page is kept, lost or torn. An unsynced length change is kept, lost
    /// or partially applied.
    pub(super) fn lose_power(&mut self, random: &mut SeededRandom) {
        for page in std::mem::take(&mut self.dirty) {
            match random.below(8) {
                0..=2 => {}
                3..=5 => self.durable.copy_page(&self.cached, page),
                _ => {
                    let sectors = random.next();
                    self.durable.tear_page(&self.cached, page, sectors);
                }
            }
        }
        if std::mem::take(&mut self.length_is_dirty) {
            let (short, long) = (self.durable.length, self.cached.length);
            let length = match random.below(3) {
                0 => short,
                1 => long,
                _ if short < long => short + random.below(long - short),
                _ => long,
            };
            self.durable.length = length;
        }
        self.trim_durable();
        self.cached = self.durable.clone();
        self.owned_bytes = self.owned_bytes.max(self.cached.length.next_multiple_of(PAGE_BYTES as u64));
    }

    /// Corrupts the file by overwriting data in both the cache and the durable image.
    pub(super) fn overwrite(&mut self, bytes: &[u8], position: u64) {
        let extends = position + bytes.len() as u64 > self.cached.length;
        let durable_length = self.durable.length;
        self.cached.write(bytes, position);
        self.durable.write(bytes, position);
        self.durable.length = if extends { self.cached.length } else { durable_length };
        self.trim_durable();
    }

    /// Corrupts the file by changing its length in both the cache and the durable image.
    pub(super) fn truncate(&mut self, length: u64) {
        self.set_len(length);
        self.sync();
        self.durable.set_len(length);
    }

    pub(super) fn cached_bytes(&self) -> Vec<u8> {
        self.cached.to_vec()
    }

    pub(super) fn durable_bytes(&self) -> Vec<u8> {
        self.durable.to_vec()
    }

    /// Restores the invariant that data past the durable length is zero.
    fn trim_durable(&mut self) {
        let length = self.durable.length;
        self.durable.length = u64::MAX;
        self.durable.set_len(length);
    }
}

/// Splits a range of `length` bytes at page boundaries. Each item contains the page number, the range within
/// the page, and the range within the caller's buffer.
fn spans(position: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == length {
            return None;
        }
        let at = position + done as u64;
        // The cast is lossless: the remainder is less than a page.
        let within = (at % PAGE_BYTES as u64) as usize;
        let count = (PAGE_BYTES - within).min(length - done);
        let span = (at / PAGE_BYTES as u64, within..within + count, done..done + count);
        done += count;
        Some(span)
    })
}
