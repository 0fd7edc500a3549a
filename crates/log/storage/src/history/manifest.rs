//! The persisted form of a history, in a checkpoint or in an installed snapshot.

use std::ops::Range;
use std::sync::Arc;

use highwater_records::{Batch, EncodedRecord, RecordsError};
use highwater_types::{FilePosition, Offset, TimestampMs};
use prost::Message;

use super::file::HistoryFile;
use super::{Contents, Folder};
use crate::segment::SegmentInfo;

/// Which records compaction has removed from a replica, or from a part of one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cleanliness {
    /// No record below this offset has an older one with the same key.
    pub clean_below: Offset,
    /// A tombstone at or above this offset is gone only if a newer record has its key.
    pub tombstones_from: Offset,
}

/// Lists the files of a history.
#[derive(Clone, PartialEq, Message)]
pub struct HistoryManifest {
    #[prost(message, repeated, tag = "1")]
    files: Vec<FileRecord>,
    #[prost(int64, tag = "2")]
    end: i64,
    #[prost(int64, tag = "3")]
    clean_below: i64,
    #[prost(int64, tag = "4")]
    tombstones_from: i64,
    #[prost(int64, tag = "5")]
    erased_below: i64,
    #[prost(float, optional, tag = "6")]
    freed_share: Option<f32>,
    #[prost(int64, tag = "7")]
    keys_removed_below: i64,
    #[prost(int64, tag = "8")]
    keys_erased_below: i64,
}

/// Describes the batches of a history file, or of an object in a bucket.
#[derive(Clone, PartialEq, Message)]
pub struct FileRecord {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    /// Offset of the first record.
    #[prost(int64, tag = "2")]
    pub base: i64,
    /// Offset after the last record.
    #[prost(int64, tag = "3")]
    pub next: i64,
    /// Bytes of all batches.
    #[prost(uint64, tag = "4")]
    pub size: u64,
    /// CRC32C of the index, which has a checksum for each byte of the file.
    #[prost(fixed32, tag = "5")]
    pub index_crc: u32,
    /// Largest timestamp of all batches.
    #[prost(sint64, tag = "6")]
    pub max_timestamp: i64,
    /// Offset of the first tombstone. A transaction's marker counts as a tombstone.
    #[prost(int64, optional, tag = "7")]
    pub first_tombstone: Option<i64>,
    /// Offset of the last tombstone.
    #[prost(int64, optional, tag = "8")]
    pub last_tombstone: Option<i64>,
    /// Takes the place of the segments' run table when a consumer asks where an epoch ends.
    #[prost(message, repeated, tag = "9")]
    pub epochs: Vec<EpochStart>,
}

/// The first record of a leader epoch within a file.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct EpochStart {
    /// The leader epoch.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Offset of the epoch's first record in the file.
    #[prost(int64, tag = "2")]
    pub offset: i64,
}

impl FileRecord {
    /// Returns the offsets from the first record to after the last.
    pub fn offsets(&self) -> Range<Offset> {
        Offset(self.base)..Offset(self.next)
    }

    /// Describes the file for retention and compaction.
    pub fn info(&self) -> SegmentInfo {
        SegmentInfo {
            base: Offset(self.base),
            next: Offset(self.next),
            size: FilePosition(self.size),
            max_timestamp: TimestampMs(self.max_timestamp),
            first_index: None,
            last_index: None,
            created: None,
            sealed: true,
        }
    }

    /// Returns whether a tombstone may be within `offsets`. The answer is exact for a range that starts at 0.
    pub fn has_tombstones(&self, offsets: &Range<Offset>) -> bool {
        let span = self.first_tombstone.zip(self.last_tombstone);
        !offsets.is_empty()
            && span.is_some_and(|(first, last)| first < offsets.end.0 && last >= offsets.start.0)
    }

    /// Counts the next batch.
    pub fn push(&mut self, batch: &Batch) {
        assert!(batch.base_offset().0 >= self.next, "the batches of a file do not overlap");
        if self.size == 0 {
            self.base = batch.base_offset().0;
            self.max_timestamp = TimestampMs::NONE.0;
        }
        let term = u64::try_from(batch.partition_leader_epoch().0).unwrap_or(0);
        if self.epochs.last().is_none_or(|last| last.term != term) {
            self.epochs.push(EpochStart { term, offset: batch.base_offset().0 });
        }
        self.next = batch.next_offset().0;
        self.size += batch.size_in_bytes() as u64;
        self.max_timestamp = self.max_timestamp.max(batch.max_timestamp().0);
    }

    /// Counts those records of a batch that `keeps` accepts, and returns them. A batch that loses none is not compressed again.
    ///
    /// # Errors
    /// Returns an error if the batch is damaged. A new checksum would hide that for good.
    pub fn push_filtered(
        &mut self,
        batch: Batch,
        keeps: impl Fn(&EncodedRecord<'_>) -> bool,
    ) -> Result<Vec<Batch>, RecordsError> {
        batch.verify()?;
        let unpacked = batch.unpack()?;
        let mut records = unpacked.records()?;
        let count = records.len();
        records.retain(keeps);
        for tombstone in records.iter().filter(|record| record.is_tombstone) {
            self.first_tombstone.get_or_insert(tombstone.offset.0);
            self.last_tombstone = Some(tombstone.offset.0);
        }
        let kept =
            if records.len() == count { vec![batch] } else { unpacked.pack(&records, batch.compression())? };
        kept.iter().for_each(|batch| self.push(batch));
        Ok(kept)
    }
}

impl HistoryManifest {
    pub(crate) fn of(contents: &Contents) -> Self {
        Self {
            files: contents.files.iter().map(|file| file.record.clone()).collect(),
            end: contents.end.0,
            clean_below: contents.cleanliness.clean_below.0,
            tombstones_from: contents.cleanliness.tombstones_from.0,
            erased_below: contents.erased_below.0,
            keys_removed_below: contents.keys_removed_below.0,
            keys_erased_below: contents.keys_erased_below.0,
            freed_share: contents.freed_share,
        }
    }

    pub(super) fn into_contents(self, folder: &Arc<Folder>) -> Contents {
        let files = self.files.into_iter().map(|record| Arc::new(HistoryFile::new(Arc::clone(folder), record)));
        Contents {
            files: files.inspect(|file| file.keep()).collect(),
            end: Offset(self.end),
            cleanliness: Cleanliness {
                clean_below: Offset(self.clean_below),
                tombstones_from: Offset(self.tombstones_from),
            },
            erased_below: Offset(self.erased_below),
            keys_removed_below: Offset(self.keys_removed_below),
            keys_erased_below: Offset(self.keys_erased_below),
            freed_share: self.freed_share,
        }
    }
}
