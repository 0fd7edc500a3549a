//! The protobuf messages in buckets and in the logs of partitions, and their conversions. Only this module knows protobuf.
//!
//! Released builds have written these messages, so the meaning of a field number never changes.

mod calls;

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use highwater_storage::history::FileRecord;
use highwater_types::{Gather as _, Offset, PartitionId, RaftGroupId, RestorePointId, Term};
use prost::Message;

use crate::{FormatError, Generation, ManifestVersion, SavedDraft};

#[derive(Clone, PartialEq, Message)]
struct RestorePoint {
    /// A draft has its name here.
    #[prost(string, tag = "1")]
    key: String,
    /// Empty for the first point.
    #[prost(string, tag = "2")]
    previous: String,
    #[prost(bytes = "bytes", tag = "3")]
    metadata: Bytes,
    #[prost(message, repeated, tag = "4")]
    partitions: Vec<PartitionEntry>,
    #[prost(btree_map = "string, string", tag = "5")]
    deleted_topics: BTreeMap<String, String>,
    #[prost(uint32, tag = "6")]
    stale_partitions: u32,
    #[prost(bool, tag = "7")]
    is_consistent: bool,
    /// Empty if there is none.
    #[prost(string, tag = "8")]
    last_consistent: String,
    #[prost(bool, tag = "9")]
    may_tear_transactions: bool,
}

#[derive(Clone, PartialEq, Message)]
struct PartitionEntry {
    /// Topic id, and big-endian index.
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(int64, tag = "2")]
    start: i64,
    #[prost(int64, tag = "3")]
    end: i64,
    #[prost(uint64, tag = "4")]
    term: u64,
    #[prost(message, required, tag = "5")]
    manifest: Manifest,
    #[prost(message, repeated, tag = "6")]
    tail: Vec<ObjectRecord>,
    #[prost(bytes = "bytes", tag = "7")]
    state: Bytes,
    #[prost(bool, tag = "8")]
    is_stale: bool,
    #[prost(bool, tag = "9")]
    is_unverified: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Manifest {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(message, required, tag = "2")]
    bounds: Bounds,
    #[prost(message, repeated, tag = "3")]
    objects: Vec<ObjectRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct ManifestChange {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(message, required, tag = "2")]
    bounds: Bounds,
    #[prost(int64, repeated, tag = "3")]
    removed: Vec<i64>,
    #[prost(message, repeated, tag = "4")]
    added: Vec<ObjectRecord>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Bounds {
    #[prost(bool, tag = "1")]
    is_open: bool,
    #[prost(uint64, tag = "2")]
    generation: u64,
    #[prost(int64, tag = "3")]
    first: i64,
    #[prost(int64, tag = "4")]
    start: i64,
    #[prost(int64, tag = "5")]
    local_start: i64,
    #[prost(int64, tag = "6")]
    end: i64,
    #[prost(int64, tag = "7")]
    clean_below: i64,
    #[prost(int64, tag = "8")]
    restored_end: i64,
    #[prost(bool, tag = "20")]
    has_returned: bool,
    #[prost(int64, tag = "21")]
    keys_removed_below: i64,
    #[prost(uint64, tag = "22")]
    recovered_in: u64,
    #[prost(bool, tag = "23")]
    needs_check: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ObjectRecord {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, required, tag = "2")]
    file: FileRecord,
    #[prost(uint32, tag = "3")]
    index_bytes: u32,
}

#[derive(Clone, PartialEq, Message)]
struct PackContents {
    #[prost(uint64, repeated, tag = "1")]
    object_bytes: Vec<u64>,
}

impl crate::Manifest {
    /// Encodes the manifest for a partition's snapshot.
    pub fn encode(&self) -> Vec<u8> {
        write_manifest(self).encode_to_vec()
    }

    /// Reads what [`Self::encode`] has written.
    ///
    /// # Errors
    /// Returns an error if the bytes are no manifest.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        decode(bytes, "manifest").map(read_manifest)
    }
}

impl crate::ManifestChange {
    /// Encodes the change for a partition's log.
    pub fn encode(&self) -> Vec<u8> {
        let change = ManifestChange {
            version: self.version.0,
            bounds: write_bounds(self.bounds),
            removed: self.removed.iter().map(|offset| offset.0).collect(),
            added: write_objects(&self.added),
        };
        change.encode_to_vec()
    }

    /// Reads what [`Self::encode`] has written.
    ///
    /// # Errors
    /// Returns an error if the bytes are no change.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let change: ManifestChange = decode(bytes, "change of the manifest")?;
        Ok(Self {
            version: ManifestVersion(change.version),
            bounds: read_bounds(change.bounds),
            removed: change.removed.into_iter().map(Offset).collect(),
            added: read_objects(change.added),
        })
    }
}

pub(crate) fn encode_point(point: &crate::RestorePoint) -> Vec<u8> {
    let key_or_empty = |id: Option<RestorePointId>| id.map(|id| id.to_string()).unwrap_or_default();
    let point = RestorePoint {
        key: point.id.to_string(),
        previous: key_or_empty(point.previous),
        metadata: point.metadata.clone(),
        partitions: write_entries(&point.partitions),
        deleted_topics: point.deleted_topics.iter().map(|(name, id)| (name.clone(), id.to_string())).gather(),
        stale_partitions: point.stale_partitions,
        is_consistent: point.is_consistent,
        last_consistent: key_or_empty(point.last_consistent),
        may_tear_transactions: point.may_tear_transactions,
    };
    point.encode_to_vec()
}

/// A reference to another point counts as absent if its key is invalid, because this point can be restored without it.
pub(crate) fn decode_point(description: Bytes) -> Result<crate::RestorePoint, FormatError> {
    let point: RestorePoint = decode(description, "description")?;
    let deleted_topics =
        point.deleted_topics.into_iter().filter_map(|(name, key)| Some((name, RestorePointId::parse(&key)?)));
    Ok(crate::RestorePoint {
        id: RestorePointId::parse(&point.key).ok_or(FormatError::Part("name"))?,
        previous: RestorePointId::parse(&point.previous),
        metadata: point.metadata,
        partitions: read_entries(point.partitions)?,
        deleted_topics: deleted_topics.gather(),
        stale_partitions: point.stale_partitions,
        is_consistent: point.is_consistent,
        last_consistent: RestorePointId::parse(&point.last_consistent),
        may_tear_transactions: point.may_tear_transactions,
    })
}

pub(crate) fn encode_draft(draft: &SavedDraft) -> Vec<u8> {
    let partitions = write_entries(&draft.partitions);
    RestorePoint { key: draft.name.clone(), partitions, ..RestorePoint::default() }.encode_to_vec()
}

pub(crate) fn decode_draft(description: Bytes) -> Result<SavedDraft, FormatError> {
    let draft: RestorePoint = decode(description, "description")?;
    Ok(SavedDraft { name: draft.key, partitions: read_entries(draft.partitions)? })
}

pub(crate) fn encode_file(file: &FileRecord) -> Vec<u8> {
    file.encode_to_vec()
}

pub(crate) fn decode_file(description: Bytes) -> Result<FileRecord, FormatError> {
    decode(description, "description")
}

pub(crate) fn encode_pack_contents(object_bytes: Vec<u64>) -> Vec<u8> {
    PackContents { object_bytes }.encode_to_vec()
}

/// Returns the size of each object.
pub(crate) fn decode_pack_contents(description: Bytes) -> Result<Vec<u64>, FormatError> {
    let contents: PackContents = decode(description, "description")?;
    Ok(contents.object_bytes)
}

fn decode<M: Message + Default>(bytes: impl Buf, part: &'static str) -> Result<M, FormatError> {
    M::decode(bytes).map_err(|_| FormatError::Part(part))
}

fn write_entries(entries: &[crate::PartitionEntry]) -> Vec<PartitionEntry> {
    entries.iter().map(write_entry).collect()
}

fn read_entries(entries: Vec<PartitionEntry>) -> Result<Vec<crate::PartitionEntry>, FormatError> {
    entries.into_iter().map(read_entry).collect()
}

fn write_entry(entry: &crate::PartitionEntry) -> PartitionEntry {
    PartitionEntry {
        id: write_partition(entry.id),
        start: entry.start.0,
        end: entry.end.0,
        term: entry.term.0,
        manifest: write_manifest(&entry.manifest),
        tail: write_objects(&entry.tail),
        state: entry.state.clone(),
        is_stale: entry.is_stale,
        is_unverified: entry.is_unverified,
    }
}

fn read_entry(entry: PartitionEntry) -> Result<crate::PartitionEntry, FormatError> {
    Ok(crate::PartitionEntry {
        id: read_partition(&entry.id)?,
        start: Offset(entry.start),
        end: Offset(entry.end),
        term: Term(entry.term),
        manifest: read_manifest(entry.manifest),
        tail: read_objects(entry.tail),
        state: entry.state,
        is_stale: entry.is_stale,
        is_unverified: entry.is_unverified,
    })
}

fn write_partition(id: PartitionId) -> Vec<u8> {
    RaftGroupId::Partition(id).to_bytes().to_vec()
}

fn read_partition(bytes: &[u8]) -> Result<PartitionId, FormatError> {
    match bytes.try_into().map(RaftGroupId::from_bytes) {
        Ok(RaftGroupId::Partition(id)) => Ok(id),
        Ok(RaftGroupId::Metadata) | Err(_) => Err(FormatError::Part("list of partitions")),
    }
}

fn write_manifest(manifest: &crate::Manifest) -> Manifest {
    Manifest {
        version: manifest.version.0,
        bounds: write_bounds(manifest.bounds),
        objects: write_objects(&manifest.objects),
    }
}

fn read_manifest(manifest: Manifest) -> crate::Manifest {
    crate::Manifest {
        version: ManifestVersion(manifest.version),
        bounds: read_bounds(manifest.bounds),
        objects: read_objects(manifest.objects),
    }
}

fn write_bounds(bounds: crate::Bounds) -> Bounds {
    Bounds {
        is_open: bounds.is_open,
        generation: bounds.generation.0,
        first: bounds.first.0,
        start: bounds.start.0,
        local_start: bounds.local_start.0,
        end: bounds.end.0,
        clean_below: bounds.clean_below.0,
        keys_removed_below: bounds.keys_removed_below.0,
        restored_end: bounds.restored_end.0,
        recovered_in: bounds.recovered_in.0,
        needs_check: bounds.needs_check,
        has_returned: bounds.has_returned,
    }
}

fn read_bounds(bounds: Bounds) -> crate::Bounds {
    crate::Bounds {
        is_open: bounds.is_open,
        generation: Generation(bounds.generation),
        first: Offset(bounds.first),
        start: Offset(bounds.start),
        local_start: Offset(bounds.local_start),
        end: Offset(bounds.end),
        clean_below: Offset(bounds.clean_below),
        keys_removed_below: Offset(bounds.keys_removed_below),
        restored_end: Offset(bounds.restored_end),
        recovered_in: highwater_types::Term(bounds.recovered_in),
        needs_check: bounds.needs_check,
        has_returned: bounds.has_returned,
    }
}

fn write_objects(objects: &[crate::ObjectRecord]) -> Vec<ObjectRecord> {
    let write = |crate::ObjectRecord { key, file, index_bytes }| ObjectRecord { key, file, index_bytes };
    objects.iter().cloned().map(write).collect()
}

fn read_objects(objects: Vec<ObjectRecord>) -> Vec<crate::ObjectRecord> {
    let read = |ObjectRecord { key, file, index_bytes }| crate::ObjectRecord { key, file, index_bytes };
    objects.into_iter().map(read).collect()
}
