//! The persisted form of a history, in a checkpoint or in an installed snapshot.

use std::sync::Arc;

use highwater_types::Offset;
use prost::Message;

use super::file::HistoryFile;
use super::{Contents, Folder};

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
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FileRecord {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    /// Offset of the first record.
    #[prost(int64, tag = "2")]
    pub(super) base: i64,
    /// Offset after the last record.
    #[prost(int64, tag = "3")]
    pub(super) next: i64,
    #[prost(uint64, tag = "4")]
    pub(super) size: u64,
    /// CRC32C of the index, which has a checksum for each byte of the file.
    #[prost(fixed32, tag = "5")]
    pub(super) index_crc: u32,
    #[prost(sint64, tag = "6")]
    pub(super) max_timestamp: i64,
    #[prost(int64, optional, tag = "7")]
    pub(super) first_tombstone: Option<i64>,
    #[prost(int64, optional, tag = "8")]
    pub(super) last_tombstone: Option<i64>,
    /// Takes the place of the segments' run table when a consumer asks where an epoch ends.
    #[prost(message, repeated, tag = "9")]
    pub(super) epochs: Vec<EpochStart>,
}

/// The first record of a leader epoch within a file.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct EpochStart {
    #[prost(uint64, tag = "1")]
    pub(super) term: u64,
    #[prost(int64, tag = "2")]
    pub(super) offset: i64,
}

impl HistoryManifest {
    pub(crate) fn of(contents: &Contents) -> Self {
        Self {
            files: contents.files.iter().map(|file| file.record.clone()).collect(),
            end: contents.end.0,
            clean_below: contents.cleanliness.clean_below.0,
            tombstones_from: contents.cleanliness.tombstones_from.0,
            erased_below: contents.erased_below.0,
            freed_share: contents.freed_share,
        }
    }

    pub(super) fn into_contents(self, folder: &Arc<Folder>) -> Contents {
        let files = self.files.into_iter().map(|record| Arc::new(HistoryFile::new(Arc::clone(folder), record)));
        let (clean_below, tombstones_from) = (Offset(self.clean_below), Offset(self.tombstones_from));
        Contents {
            files: files.inspect(|file| file.keep()).collect(),
            end: Offset(self.end),
            cleanliness: Cleanliness { clean_below, tombstones_from },
            erased_below: Offset(self.erased_below),
            freed_share: self.freed_share,
        }
    }
}
