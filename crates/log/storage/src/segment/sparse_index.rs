//! Sparse index of one segment. Each entry contains the position and base offset of a batch, the
//! number of batches before it in the segment, and the largest timestamp in those batches.
//!
//! The index is only a hint. Checksums already reveal corrupt entries in the index files, but readers also
//! check the header of the batch that an entry points to.
//!
//! A segment of 1 GiB has up to 6 MiB of entries, and a node has a thousand segments open. Only the newest entries
//! therefore stay in memory. The older ones form blocks, which a lookup reads from the index files.
//!
//! Invariant: `blocks.len() * BLOCK_ENTRIES ≤ persisted`.

use highwater_types::{Offset, TimestampMs};

use super::batch_scanner::BatchLocation;
use super::extent::Extent;
use super::index_entry::{IndexChain, IndexEntry, OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES, location_in};
use super::run_table::Run;

/// A block is one page of each index file.
pub(crate) const BLOCK_ENTRIES: usize = 256;

/// What a lookup searches for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Seek {
    Offset(Offset),
    /// The batch that has this many batches before it in the segment.
    Ordinal(u32),
    /// The first record at or after `from` whose timestamp is at least `time`.
    Time {
        time: TimestampMs,
        from: Offset,
    },
}

impl Seek {
    fn last_skipped_to(self, entries: &[IndexEntry], base: Offset) -> Option<IndexEntry> {
        entries[..entries.partition_point(|entry| self.skips_to(entry, base))].last().copied()
    }

    /// Returns whether the batches before the entry can be skipped.
    fn skips_to(self, entry: &IndexEntry, base: Offset) -> bool {
        let at = entry.floor(base);
        match self {
            Self::Offset(offset) => at.offset <= offset,
            Self::Ordinal(ordinal) => at.ordinal <= ordinal,
            Self::Time { time, from } => at.offset <= from || entry.newest_before < time,
        }
    }
}

/// What the entries in memory say about a lookup.
pub(crate) enum Found {
    /// A scan starts here.
    Batch(BatchLocation),
    InBlock(Block),
}

/// What stays in memory of a block.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block {
    pub(crate) number: usize,
    first: IndexEntry,
    /// Running checksums of the entries before the block.
    chain: IndexChain,
}

impl Block {
    /// Looks up an offset in the block's part of the `.index` file, without decoding the other entries. Returns `None` if
    /// that part is corrupt.
    pub(crate) fn floor(&self, base: Offset, offset: Offset, bytes: &[u8]) -> Option<BatchLocation> {
        let entries = bytes.as_chunks().0;
        let count = entries.partition_point(|entry| location_in(entry, base).offset <= offset);
        let last = entries[..count].last().filter(|_| self.chain.continues_with(&entries[..count]))?;
        Some(location_in(last, base)).filter(|at| at.offset <= offset)
    }
}

/// Index entries of a segment and how many of them have been written to the index files.
#[derive(Debug)]
pub(crate) struct SparseIndex {
    base: Offset,
    blocks: Vec<Block>,
    /// Running checksums of the entries in all blocks.
    blocks_chain: IndexChain,
    /// Entries of the block that was read last. A consumer that catches up needs it many times.
    loaded_block: Vec<IndexEntry>,
    /// Entries after the blocks.
    entries: Vec<IndexEntry>,
    /// Number of leading entries present in both files.
    persisted: usize,
    /// Running checksums up to and including the last persisted entry.
    chain: IndexChain,
    /// Whether the files contain other data after the persisted entries.
    excess: bool,
}

/// Encoded entries not yet written to the index files.
pub(crate) struct PendingEntries {
    /// Number of entries already in the files.
    pub(crate) after: usize,
    /// Number of new entries.
    pub(crate) count: usize,
    /// Whether the files contain other data after the existing entries. If so, they must be truncated before
    /// new entries are written.
    pub(crate) cut: bool,
    /// New bytes for the `.index` file.
    pub(crate) offset: Vec<u8>,
    /// New bytes for the `.timeindex` file.
    pub(crate) time: Vec<u8>,
    chain: IndexChain,
}

impl SparseIndex {
    /// Creates an empty index that has no files yet.
    pub(crate) fn empty(base: Offset) -> Self {
        let chain = IndexChain::new(base);
        Self {
            base,
            blocks: Vec::new(),
            blocks_chain: chain,
            loaded_block: Vec::new(),
            entries: Vec::new(),
            persisted: 0,
            chain,
            excess: false,
        }
    }

    /// Creates an empty index that will replace the existing index files.
    pub(crate) fn replacing(base: Offset) -> Self {
        Self { excess: true, ..Self::empty(base) }
    }

    /// Reads entries from both files. Stops at the first entry that is invalid, outside the extent or
    /// inconsistent with the runs.
    pub(crate) fn from_files(extent: &Extent, runs: &[Run], offset: &[u8], time: &[u8]) -> Self {
        let mut index = Self::empty(extent.base);
        let (offsets, offset_rest) = offset.as_chunks::<OFFSET_ENTRY_BYTES>();
        let (times, time_rest) = time.as_chunks::<TIME_ENTRY_BYTES>();
        for (offset, time) in offsets.iter().zip(times) {
            let mut chain = index.chain;
            let Ok(entry) = chain.decode(offset, time) else {
                break;
            };
            if !index.accepts(&entry, extent, runs) {
                break;
            }
            index.entries.push(entry);
            index.chain = chain;
        }
        index.persisted = index.entries.len();
        index.excess = !offset_rest.is_empty()
            || !time_rest.is_empty()
            || offsets.len() != index.persisted
            || times.len() != index.persisted;
        index.unload_old_entries();
        index
    }

    /// Returns the number of entries. It fits in 32 bits, because a segment has fewer than 2^32 bytes.
    pub(crate) fn len(&self) -> u32 {
        u32::try_from(self.entries_in_blocks() + self.entries.len()).unwrap_or(u32::MAX)
    }

    /// Returns the location of the last indexed batch and the largest timestamp in the batches before it.
    pub(crate) fn last(&self) -> (BatchLocation, TimestampMs) {
        match self.entries.last() {
            Some(entry) => (entry.floor(self.base), entry.newest_before),
            None => (BatchLocation::start(self.base), TimestampMs::NONE),
        }
    }

    /// Adds an entry for a batch after the last indexed one.
    pub(crate) fn push(&mut self, at: BatchLocation, newest_before: TimestampMs) {
        let (Ok(relative_offset), Ok(position)) =
            (u32::try_from(at.offset.0 - self.base.0), u32::try_from(at.position))
        else {
            // Unreachable, because the log starts a new segment before offsets or positions exceed 32 bits.
            // Even if this did happen, a missing index entry would only make lookups of the batch slower.
            return;
        };
        let entry = IndexEntry { relative_offset, position, ordinal: at.ordinal, newest_before };
        if self.follows(&entry) {
            self.entries.push(entry);
        }
    }

    /// Returns the location of the last indexed batch from which a scan finds what it seeks.
    ///
    /// `read_block` gets the number of a block and returns the block's bytes in both
    /// files. If they are missing or corrupt, the scan merely starts earlier in the block.
    pub(crate) fn floor(
        &mut self,
        seek: Seek,
        read_block: impl FnOnce(usize) -> Option<[Vec<u8>; 2]>,
    ) -> BatchLocation {
        let base = self.base;
        let Block { number, first, mut chain } = match self.find(seek) {
            Found::Batch(at) => return at,
            Found::InBlock(block) => block,
        };
        if self.loaded_block.first() != Some(&first) {
            let Some([offsets, times]) = read_block(number) else { return first.floor(base) };
            let encoded = offsets.as_chunks().0.iter().zip(times.as_chunks().0);
            self.loaded_block.clear();
            self.loaded_block.extend(encoded.map_while(|(offset, time)| chain.decode(offset, time).ok()));
        }
        seek.last_skipped_to(&self.loaded_block, base).unwrap_or(first).floor(base)
    }

    /// Does the part of a lookup that needs no file.
    pub(crate) fn find(&self, seek: Seek) -> Found {
        if let Some(entry) = seek.last_skipped_to(&self.entries, self.base) {
            return Found::Batch(entry.floor(self.base));
        }
        let after = self.blocks.partition_point(|block| seek.skips_to(&block.first, self.base));
        self.blocks[..after]
            .last()
            .map_or(Found::Batch(BatchLocation::start(self.base)), |it| Found::InBlock(*it))
    }

    /// Returns whether the files contain exactly the entries of this index.
    pub(crate) fn is_persisted(&self) -> bool {
        self.persisted == self.entries_in_blocks() + self.entries.len() && !self.excess
    }

    /// Returns the entries not yet written to the files.
    pub(crate) fn pending(&self) -> PendingEntries {
        let entries = &self.entries[self.persisted - self.entries_in_blocks()..];
        let mut pending = PendingEntries {
            after: self.persisted,
            count: entries.len(),
            cut: self.excess,
            offset: Vec::with_capacity(entries.len() * OFFSET_ENTRY_BYTES),
            time: Vec::with_capacity(entries.len() * TIME_ENTRY_BYTES),
            chain: self.chain,
        };
        for entry in entries {
            let (offset, time) = pending.chain.encode(entry);
            pending.offset.extend_from_slice(&offset);
            pending.time.extend_from_slice(&time);
        }
        pending
    }

    /// Records that `pending` has been written to the files.
    pub(crate) fn mark_persisted(&mut self, pending: &PendingEntries) {
        self.persisted = pending.after + pending.count;
        self.chain = pending.chain;
        self.excess = false;
        self.unload_old_entries();
    }

    fn entries_in_blocks(&self) -> usize {
        self.blocks.len() * BLOCK_ENTRIES
    }

    /// Turns persisted entries into blocks. At least a block's worth stays, for readers near the end of the log.
    fn unload_old_entries(&mut self) {
        let count = ((self.persisted - self.entries_in_blocks()) / BLOCK_ENTRIES).saturating_sub(1);
        if count == 0 {
            return;
        }
        let (old, recent) = self.entries.split_at(count * BLOCK_ENTRIES);
        for block in old.chunks(BLOCK_ENTRIES) {
            self.blocks.push(Block { number: self.blocks.len(), first: block[0], chain: self.blocks_chain });
            for entry in block {
                self.blocks_chain.encode(entry);
            }
        }
        self.entries = recent.to_vec();
        assert!(self.entries_in_blocks() <= self.persisted, "blocks are in the files");
    }

    /// Returns whether an entry can follow the last one.
    fn follows(&self, entry: &IndexEntry) -> bool {
        match self.entries.last() {
            Some(last) => {
                last.relative_offset < entry.relative_offset
                    && last.position < entry.position
                    && last.ordinal < entry.ordinal
                    && last.newest_before <= entry.newest_before
            }
            None => entry.relative_offset > 0 && entry.position > 0 && entry.ordinal > 0,
        }
    }

    /// Returns whether an entry from the files can follow the last one and is consistent with the extent and
    /// the runs.
    fn accepts(&self, entry: &IndexEntry, extent: &Extent, runs: &[Run]) -> bool {
        let at = entry.floor(self.base);
        if !self.follows(entry) || at.position >= extent.size || at.offset >= extent.next {
            return false;
        }
        let after = runs.partition_point(|run| run.first_offset <= at.offset);
        runs[..after].last().is_some_and(|run| {
            run.position.0 <= at.position && (run.ordinal..run.ordinal + run.batches).contains(&at.ordinal)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gibibyte_of_small_batches_is_indexed_exactly_with_64_kib_of_memory() {
        const BATCHES: u32 = 1 << 18;
        let at = |ordinal: u32| BatchLocation {
            offset: Offset(ordinal.into()),
            position: u64::from(ordinal) << 12,
            ordinal,
        };
        let (mut index, mut offsets, mut times) = (SparseIndex::empty(Offset(0)), Vec::new(), Vec::new());
        for ordinal in 1..BATCHES {
            index.push(at(ordinal), TimestampMs(0));
            if ordinal % 1000 == 0 {
                let pending = index.pending();
                index.mark_persisted(&pending);
                offsets.extend(pending.offset);
                times.extend(pending.time);
            }
        }
        let mut reads = 0;
        for ordinal in 0..BATCHES {
            let found = index.floor(Seek::Ordinal(ordinal), |number| {
                reads += 1;
                Some([&offsets, &times].map(|file| file[number << 12..][..1 << 12].to_vec()))
            });
            assert_eq!(found, at(ordinal));
        }
        assert_eq!(reads, index.blocks.len());
        let entries = index.entries.capacity() + index.loaded_block.capacity();
        assert!(entries * size_of::<IndexEntry>() + index.blocks.capacity() * size_of::<Block>() <= 64 << 10);
    }
}
