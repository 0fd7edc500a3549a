//! An object with records: a history file, followed by its index and its description.
//!
//! ```text
//!  ├─ batches ─┼─ block index ─┼─ protobuf `FileRecord` ─┼─ trailer ─┤
//! ```
//!
//! A manifest has the checksum of the index, and the index has a checksum for each byte of the batches.

use bytes::Bytes;
use highwater_records::{Batch, EncodedRecord, RecordsError, split_compacted_batches};
use highwater_storage::history::{Block, BlockIndex, FileRecord};
use highwater_types::{Offset, Term, TimestampMs};

use crate::pack::locate;
use crate::trailer::Body;
use crate::{FormatError, trailer, wire};

const MAGIC: &[u8; 8] = b"HWOBJECT";
/// Smaller batches are copied together, because each part of an upload costs a system call.
const SHARED_BYTES_MIN: usize = 32 << 10;
/// Small batches are copied into parts of about this size, so that their buffer stays small.
const PART_BYTES: usize = 1 << 20;

/// An object as a manifest lists it.
#[derive(Debug, Clone, PartialEq)]
pub struct ObjectRecord {
    /// The object's key, relative to `storage.url`.
    pub key: String,
    /// Tombstones are counted only once a pass of compaction has read the object.
    pub file: FileRecord,
    /// Size of the block index, which follows the batches.
    pub index_bytes: u32,
}

/// A whole object whose checksums are right.
#[derive(Debug, Clone)]
pub struct Object {
    /// The description that is stored in the object.
    pub file: FileRecord,
    /// The batches, ordered by offset.
    pub batches: Vec<Batch>,
}

/// Builds an object in memory.
#[derive(Default)]
pub struct ObjectWriter {
    file: FileRecord,
    index: BlockIndex,
    parts: Vec<Bytes>,
    small_batches: Vec<u8>,
}

impl ObjectRecord {
    /// Returns the offset of the first record.
    pub fn base_offset(&self) -> Offset {
        self.file.offsets().start
    }

    /// Returns the offset after the last record.
    pub fn next_offset(&self) -> Offset {
        self.file.offsets().end
    }

    /// Returns the latest timestamp of all batches.
    pub fn max_timestamp(&self) -> TimestampMs {
        TimestampMs(self.file.max_timestamp)
    }

    /// Returns each leader's term with the offset of its first record in the object, oldest first.
    pub fn terms(&self) -> impl DoubleEndedIterator<Item = (Term, Offset)> {
        self.file.epochs.iter().map(|epoch| (Term(epoch.term), Offset(epoch.offset)))
    }

    /// Returns the term of the last record at or before `offset`.
    pub fn term_at(&self, offset: Offset) -> Option<Term> {
        self.terms().rfind(|(_, first)| *first <= offset).map(|(term, _)| term)
    }

    /// Returns the key under which the bucket has the object. All objects in a pack have the same one.
    pub fn stored_key(&self) -> &str {
        locate(&self.key).stored_key
    }

    /// Returns whether its batches and its index fit into this many bytes under [`ObjectRecord::stored_key`]. A tool that
    /// copies a directory leaves a shorter file if it is interrupted.
    pub fn fits_in(&self, stored_bytes: u64) -> bool {
        let in_pack = locate(&self.key).bytes_in_pack;
        stored_bytes
            >= in_pack.map_or(self.file.size.saturating_add(self.index_bytes.into()), |bytes| bytes.end)
    }

    pub(crate) fn is_packed(&self) -> bool {
        locate(&self.key).bytes_in_pack.is_some()
    }
}

impl Object {
    /// Checks every byte.
    ///
    /// # Errors
    /// Returns the first damage.
    pub fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        let Body { data, description } = trailer::decode(bytes, MAGIC)?;
        let file = wire::decode_file(description)?;
        let index = usize::try_from(file.size).ok().and_then(|size| data.get(size..)).unwrap_or_default();
        let mut batches = Vec::new();
        for block in decode_index(&file, index)?.blocks_from(Offset(i64::MIN)) {
            for batch in split_compacted_batches(checked_block(&data, 0, block)?) {
                batches.push(batch?);
            }
        }
        Ok(Self { file, batches })
    }
}

impl ObjectWriter {
    /// Describes the batches so far.
    pub fn file(&self) -> &FileRecord {
        &self.file
    }

    /// Appends a batch as it is.
    ///
    /// # Errors
    /// Returns an error if the batch is damaged.
    pub fn append(&mut self, batch: Batch) -> Result<(), RecordsError> {
        batch.verify()?;
        self.file.push(&batch);
        self.store(batch);
        Ok(())
    }

    /// Appends those records of a batch that `keeps` accepts, and counts their tombstones.
    ///
    /// # Errors
    /// Returns an error if the batch is damaged.
    pub fn append_filtered(
        &mut self,
        batch: Batch,
        keeps: impl Fn(&EncodedRecord<'_>) -> bool,
    ) -> Result<(), RecordsError> {
        for kept in self.file.push_filtered(batch, keeps)? {
            self.store(kept);
        }
        Ok(())
    }

    /// Returns the object's record and its bytes, or `None` if it has no batch.
    pub fn finish(mut self, key: String) -> Option<(ObjectRecord, Vec<Bytes>)> {
        self.end_part();
        let index = self.index.encode();
        if index.is_empty() {
            return None;
        }
        let batch_bytes: u64 = self.parts.iter().map(|part| part.len() as u64).sum();
        assert_eq!(batch_bytes, self.file.size, "readers look for the index at the size in the description");
        let index_bytes = u32::try_from(index.len()).expect("an object has far fewer blocks");
        self.file.index_crc = crc32c::crc32c(&index);
        self.parts.push(index.into());
        self.parts.push(trailer::encode(wire::encode_file(&self.file), MAGIC));
        Some((ObjectRecord { key, file: self.file, index_bytes }, self.parts))
    }

    fn store(&mut self, batch: Batch) {
        self.index.push(&batch);
        let is_shared = batch.size_in_bytes() >= SHARED_BYTES_MIN;
        if is_shared || self.small_batches.len() >= PART_BYTES {
            self.end_part();
        }
        if is_shared {
            self.parts.push(batch.into_bytes());
        } else {
            self.small_batches.extend_from_slice(batch.bytes());
        }
    }

    fn end_part(&mut self) {
        if !self.small_batches.is_empty() {
            self.parts.push(Bytes::copy_from_slice(&self.small_batches));
            self.small_batches.clear();
        }
    }
}

/// Returns the size of the objects' batches.
pub fn total_bytes<'a>(objects: impl IntoIterator<Item = &'a ObjectRecord>) -> u64 {
    objects.into_iter().map(|object| object.file.size).sum()
}

/// Reads the record of an object of `size` bytes from its last bytes. Returns `None` if they are damaged.
pub(crate) fn describe(key: String, size: u64, end: Bytes) -> Option<ObjectRecord> {
    let unread_bytes = size.checked_sub(end.len() as u64)?;
    let Body { data, description } = trailer::decode(end, MAGIC).ok()?;
    let file = wire::decode_file(description).ok()?;
    let index_bytes = (unread_bytes + data.len() as u64).checked_sub(file.size)?.try_into().ok()?;
    Some(ObjectRecord { key, file, index_bytes })
}

pub(crate) fn decode_index(file: &FileRecord, bytes: &[u8]) -> Result<BlockIndex, FormatError> {
    BlockIndex::decode(bytes, file.index_crc, file.size).ok_or(FormatError::Part("index"))
}

/// Cuts a block out of the bytes that begin at `position` of its object.
pub(crate) fn checked_block(bytes: &Bytes, position: u64, block: &Block) -> Result<Bytes, FormatError> {
    let found = bytes.get((block.start - position) as usize..(block.end - position) as usize);
    let intact = found.filter(|found| crc32c::crc32c(found) == block.crc);
    intact.map(|intact| bytes.slice_ref(intact)).ok_or(FormatError::Block(block.start))
}
