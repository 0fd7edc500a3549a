//! The format of a run, and searches in it. All numbers are big-endian.
//!
//! ```text
//! file:   | page | page | … | fence | fence | … | footer |
//!
//! entry:  0      8                12     a page has 341, and the last page the rest
//!         | hash | offset - first |
//! fence:  0                      12                  16     one for each page
//!         | the page's first entry | the page's CRC32C |
//! footer: 0       8     16     24            32                40        48        52       56
//!         | first | end | term | clean below | tombstones from | entries | version | CRC32C |
//! ```
//!
//! The footer's checksum covers the fences too. They stay in memory, at 0.05 bytes for each record, so a search reads
//! one page. They also tie each page to its file: a page from another one fails its check. The checksum also covers the
//! file's path, because the run of another partition could have the same offsets and term.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use bytes::{Buf as _, BufMut as _};
use highwater_storage::disk::{CachedFile, Disk};
use highwater_storage::history::Cleanliness;
use highwater_types::{Offset, Term};

use super::{Direction, KeyEntry, KeyHash, RUN_OFFSETS_MAX, RunSource};

const VERSION: u32 = 1;
pub(super) const ENTRY_BYTES: usize = 12;
pub(super) const PAGE_ENTRIES: usize = 341;
pub(super) const PAGE_BYTES: usize = PAGE_ENTRIES * ENTRY_BYTES;
const FENCE_BYTES: usize = ENTRY_BYTES + 4;
const FOOTER_BYTES: usize = 56;
const _: () = assert!(PAGE_BYTES <= 4096);

/// Fills a buffer with the file's bytes at a position.
pub(super) type ReadAt<'a> = dyn Fn(&mut [u8], u64) -> io::Result<()> + 'a;

/// What is kept in memory of a run.
pub(super) struct RunFile {
    pub(super) path: PathBuf,
    pub(super) cached: CachedFile,
    pub(super) source: RunSource,
    pub(super) entry_count: u64,
    pub(super) fences: Vec<Fence>,
}

#[derive(Clone, Copy)]
pub(super) struct Fence {
    pub(super) first: KeyEntry,
    pub(super) checksum: u32,
}

impl RunFile {
    pub(super) fn open(disk: &dyn Disk, path: PathBuf) -> io::Result<Self> {
        let file = disk.open(&path)?;
        let footer_at = file.len()?.checked_sub(FOOTER_BYTES as u64).ok_or_else(damaged)?;
        let mut footer = [0; FOOTER_BYTES];
        file.read_exact_at(&mut footer, footer_at)?;
        let mut fields = &footer[..];
        let offsets = Offset(fields.get_i64())..Offset(fields.get_i64());
        let term = Term(fields.get_u64());
        let cleanliness =
            Cleanliness { clean_below: Offset(fields.get_i64()), tombstones_from: Offset(fields.get_i64()) };
        let entry_count = fields.get_u64();
        let span =
            offsets.end.0.checked_sub(offsets.start.0).filter(|span| (1..=RUN_OFFSETS_MAX).contains(span));
        if offsets.start < Offset::ZERO || span.is_none_or(|span| entry_count > span.unsigned_abs()) {
            return Err(damaged());
        }
        let (fences_at, pages) = (entry_count * ENTRY_BYTES as u64, entry_count.div_ceil(PAGE_ENTRIES as u64));
        if fences_at + pages * FENCE_BYTES as u64 != footer_at {
            return Err(damaged());
        }
        let mut trailer = vec![0; pages as usize * FENCE_BYTES];
        file.read_exact_at(&mut trailer, fences_at)?;
        let (fences, _) = trailer.as_chunks::<FENCE_BYTES>();
        let fences = fences
            .iter()
            .map(|fence| &fence[..])
            .map(|mut fence| Fence { first: take_entry(&mut fence, offsets.start), checksum: fence.get_u32() });
        let fences = fences.collect();
        let source = RunSource { offsets, term, cleanliness };
        let opened = Self { path, cached: CachedFile::default(), source, entry_count, fences };
        // This compares the version and the checksum.
        if opened.trailer().ends_with(&footer) { Ok(opened) } else { Err(damaged()) }
    }

    /// Encodes the fences and the footer.
    pub(super) fn trailer(&self) -> Vec<u8> {
        let RunSource { offsets, term, cleanliness } = &self.source;
        let mut bytes = Vec::with_capacity(self.fences.len() * FENCE_BYTES + FOOTER_BYTES);
        for fence in &self.fences {
            put_entry(&mut bytes, fence.first, offsets.start);
            bytes.put_u32(fence.checksum);
        }
        bytes.put_i64(offsets.start.0);
        bytes.put_i64(offsets.end.0);
        bytes.put_u64(term.0);
        bytes.put_i64(cleanliness.clean_below.0);
        bytes.put_i64(cleanliness.tombstones_from.0);
        bytes.put_u64(self.entry_count);
        bytes.put_u32(VERSION);
        let of_path = crc32c::crc32c(self.path.as_os_str().as_encoded_bytes());
        bytes.put_u32(crc32c::crc32c_append(of_path, &bytes));
        bytes
    }

    /// Returns the offsets of at most `limit` entries within `wanted`, in the order of the search.
    pub(super) fn find(
        &self,
        read: &ReadAt<'_>,
        wanted: Range<KeyEntry>,
        direction: Direction,
        limit: usize,
    ) -> io::Result<Vec<Offset>> {
        let first = self.fences.partition_point(|fence| fence.first <= wanted.start).saturating_sub(1);
        let mut pages = first..self.fences.partition_point(|fence| fence.first < wanted.end);
        let (mut found, mut buffer) = (Vec::new(), [0; PAGE_BYTES]);
        while found.len() < limit {
            let next = if direction == Direction::Forward { pages.next() } else { pages.next_back() };
            let Some(page) = next else { break };
            let entries = self.read_page(read, page, &mut buffer)?;
            let [from, below] =
                [wanted.start, wanted.end].map(|bound| entries.partition_point(|it| self.decode(it) < bound));
            let offsets = entries[from..below.max(from)].iter().map(|entry| self.decode(entry).offset);
            match direction {
                Direction::Forward => found.extend(offsets),
                Direction::Backward => found.extend(offsets.rev()),
            }
        }
        found.truncate(limit);
        Ok(found)
    }

    /// Returns all entries in order.
    pub(super) fn entries(&self, disk: &dyn Disk) -> io::Result<impl Iterator<Item = io::Result<KeyEntry>>> {
        let (file, mut buffer) = (disk.open(&self.path)?, [0; PAGE_BYTES]);
        let read = move |out: &mut [u8], position| file.read_exact_at(out, position);
        Ok((0..self.fences.len()).flat_map(move |page| match self.read_page(&read, page, &mut buffer) {
            Ok(entries) => entries.iter().map(|entry| Ok(self.decode(entry))).collect(),
            Err(error) => vec![Err(error)],
        }))
    }

    fn read_page<'a>(
        &self,
        read: &ReadAt<'_>,
        page: usize,
        buffer: &'a mut [u8; PAGE_BYTES],
    ) -> io::Result<&'a [[u8; ENTRY_BYTES]]> {
        let entries = (self.entry_count - (page * PAGE_ENTRIES) as u64).min(PAGE_ENTRIES as u64);
        let bytes = &mut buffer[..entries as usize * ENTRY_BYTES];
        read(bytes, (page * PAGE_BYTES) as u64)?;
        if crc32c::crc32c(bytes) != self.fences[page].checksum {
            return Err(damaged());
        }
        Ok(bytes.as_chunks().0)
    }

    fn decode(&self, entry: &[u8; ENTRY_BYTES]) -> KeyEntry {
        take_entry(&mut &entry[..], self.source.offsets.start)
    }
}

pub(super) fn put_entry(bytes: &mut Vec<u8>, entry: KeyEntry, first: Offset) {
    bytes.put_u64(entry.hash.0);
    bytes.put_u32(u32::try_from(entry.offset.0 - first.0).expect("an entry is within its run"));
}

fn take_entry(bytes: &mut &[u8], first: Offset) -> KeyEntry {
    // The numbers of a damaged file are decoded before their checksum is known.
    KeyEntry { hash: KeyHash(bytes.get_u64()), offset: Offset(first.0.wrapping_add(bytes.get_u32().into())) }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is incomplete or damaged")
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use highwater_storage::disk::SimDisk;

    use super::*;

    #[test]
    fn every_changed_bit_and_every_cut_is_noticed() {
        let entry = KeyEntry { hash: KeyHash::of(b"ada"), offset: Offset(7) };
        // With another hash function, the files on a disk would hide their keys.
        assert_eq!(entry.hash, KeyHash(0x655d_057b_8cdf_11dd));
        let source =
            RunSource { offsets: Offset(5)..Offset(9), term: Term(2), cleanliness: Cleanliness::default() };
        let mut intact = Vec::new();
        put_entry(&mut intact, entry, Offset(5));
        let fences = vec![Fence { first: entry, checksum: crc32c::crc32c(&intact) }];
        intact.extend(
            RunFile { path: "run".into(), cached: CachedFile::default(), source, entry_count: 1, fences }
                .trailer(),
        );
        let read = |bytes: &[u8]| {
            let disk = SimDisk::new(1);
            disk.create("run".as_ref())?.write_all_at(&mut [IoSlice::new(bytes)], 0)?;
            RunFile::open(&disk, "run".into())?.entries(&disk)?.collect::<io::Result<Vec<_>>>()
        };
        assert_eq!(read(&intact).unwrap(), [entry]);
        for bit in 0..intact.len() * 8 {
            let mut changed = intact.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&changed).is_err() && read(&intact[..bit / 8]).is_err(), "bit {bit}");
        }
    }
}
