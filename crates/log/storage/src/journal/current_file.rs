//! Writes a journal file from front to back, without making the kernel read it.
//!
//! A spare file waits long enough to drop out of the page cache. A write to part of a page would then wait until the rest
//! has been read from the device. The first write to each page therefore fills that page up with zeros.

use std::io::{self, IoSlice};
use std::sync::Arc;

use crate::disk::DiskFile;

/// This also suffices where pages are larger, because a file system reads only the blocks that a write covers in part.
const PAGE_BYTES: u64 = 4096;
/// Zeros that follow a small write to unprepared blocks, so that the next small commits sync as fast as usual.
const AHEAD_BYTES: u64 = 64 << 10;
static ZEROS: [u8; (AHEAD_BYTES + PAGE_BYTES) as usize] = [0; _];

/// The file that the journal currently writes. Invariant: `end ≤ capacity`.
pub(super) struct CurrentFile {
    file: Arc<dyn DiskFile>,
    capacity: u64,
    /// End of the last write, without its zeros. The rest of the file is free space.
    end: u64,
    /// From here on, blocks may be only allocated. The first write to such a block makes the sync change metadata.
    pub(super) prepared: u64,
}

impl CurrentFile {
    pub(super) fn new(file: Arc<dyn DiskFile>, capacity: u64) -> Self {
        Self { file, capacity, end: 0, prepared: capacity }
    }

    pub(super) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Writes `parts` at `position`, which may leave a gap after the last write.
    pub(super) fn write<'a>(
        &mut self,
        parts: impl IntoIterator<Item = &'a [u8]>,
        position: u64,
    ) -> io::Result<()> {
        let filled = self.end.next_multiple_of(PAGE_BYTES);
        let before = if position > filled { position % PAGE_BYTES } else { 0 };
        let mut slices: Vec<_> = [zeros(before)].into_iter().chain(parts).map(IoSlice::new).collect();
        let end = position - before + slices.iter().map(|slice| slice.len() as u64).sum::<u64>();
        assert!(self.end <= position && end <= self.capacity, "{position}..{end} is free space of the file");
        if end > filled {
            let ahead = if end > self.prepared && end - position < AHEAD_BYTES / 4 { AHEAD_BYTES } else { 0 };
            let zeros_end = (end + ahead).next_multiple_of(PAGE_BYTES).min(self.capacity);
            slices.push(IoSlice::new(zeros(zeros_end - end)));
            self.prepared = self.prepared.max(zeros_end);
        }
        slices.retain(|slice| !slice.is_empty());
        self.end = end;
        self.file.write_all_at(&mut slices, position - before)
    }

    pub(super) fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

fn zeros<'a>(len: u64) -> &'a [u8] {
    &ZEROS[..usize::try_from(len).expect("less than ZEROS")]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk as _, SimDisk};

    #[test]
    fn only_a_small_write_to_unprepared_blocks_prepares_the_next_ones() {
        let file = SimDisk::new(1).create("allocated".as_ref()).unwrap();
        let mut current = CurrentFile { prepared: 0, ..CurrentFile::new(Arc::clone(&file), 1 << 20) };
        let written_kibibytes = [4, 4, 200, 4].map(|kibibytes| {
            current.write([&vec![1; kibibytes << 10][..]], current.end).unwrap();
            file.len().unwrap() >> 10
        });
        assert_eq!(written_kibibytes, [68, 68, 208, 276]);
    }

    #[test]
    fn a_write_needs_no_old_byte_of_its_pages_and_spares_earlier_writes() {
        const OLD: u8 = 0xff;
        let mut expected = vec![OLD; 30_000];
        let file = SimDisk::new(1).create("recycled".as_ref()).unwrap();
        file.write_all_at(&mut [IoSlice::new(&expected)], 0).unwrap();
        let mut current = CurrentFile::new(Arc::clone(&file), expected.len() as u64);
        // Within a page, up to its end, across pages, after small and large gaps, and in the file's incomplete last page.
        let writes = [0..64, 64..4096, 4096..4100, 4104..9000, 12_000..12_100, 21_000..21_008, 28_000..29_000];
        for (range, value) in writes.into_iter().zip(1..) {
            current.write([&vec![value; range.len()][..]], range.start as u64).unwrap();
            expected[range].fill(value);
            for page in expected.chunks_mut(PAGE_BYTES as usize).filter(|page| page.contains(&value)) {
                page.iter_mut().filter(|byte| **byte == OLD).for_each(|byte| *byte = 0);
            }
            let mut found = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
            file.read_exact_at(&mut found, 0).unwrap();
            assert!(found == expected, "after write {value}");
        }
    }
}
