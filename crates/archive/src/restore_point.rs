//! A restore point: one object with the cluster's metadata, the state of its groups, and each partition's list of objects.
//!
//! ```text
//!  ├─ protobuf `RestorePoint` ─┼─ trailer ─┤
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_types::{PartitionId, RaftGroupId, TopicId};
use prost::Message;

use crate::trailer::Format;
use crate::{Bounds, FormatError, Manifest, ObjectRecord, trailer};

const MAGIC: &[u8; 8] = b"HWPOINT\0";

/// The contents of a restore point.
#[derive(Clone, PartialEq, Message)]
pub struct RestorePoint {
    /// Its own key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Key of the newest point that the metadata had recorded when this one began, or empty.
    #[prost(string, tag = "2")]
    pub previous: String,
    /// A snapshot of the cluster's metadata.
    #[prost(bytes = "bytes", tag = "3")]
    pub metadata: Bytes,
    /// Ordered by id. A partition without an entry is restored empty.
    #[prost(message, repeated, tag = "4")]
    pub partitions: Vec<PartitionEntry>,
    /// For each name that no topic has any more, the key of the last point with such a topic.
    #[prost(btree_map = "string, string", tag = "5")]
    pub deleted_topics: BTreeMap<String, String>,
    /// Number of partitions that did not answer.
    #[prost(uint32, tag = "6")]
    pub stale_partitions: u32,
    /// Whether each transaction is whole with its offsets, or absent (B8).
    #[prost(bool, tag = "7")]
    pub is_consistent: bool,
    /// Key of the newest consistent point among its predecessors. Empty if there is none, or this one is consistent.
    #[prost(string, tag = "8")]
    pub last_consistent: String,
    /// Whether the cluster used transactions that this point may have torn. A restore then needs the point's number.
    #[prost(bool, tag = "9")]
    pub may_tear_transactions: bool,
}

/// A partition, or a shard of groups, in a restore point. A shard has no offsets and no objects.
#[derive(Clone, PartialEq, Message)]
pub struct PartitionEntry {
    /// Topic id, and big-endian index.
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    /// The log start.
    #[prost(int64, tag = "2")]
    pub start: i64,
    /// The high watermark.
    #[prost(int64, tag = "3")]
    pub end: i64,
    /// Of the leader.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// As the partition's log had it.
    #[prost(message, required, tag = "5")]
    pub manifest: Manifest,
    /// The records from the manifest's end to `end`, which did not fill an object yet.
    #[prost(message, repeated, tag = "6")]
    pub tail: Vec<ObjectRecord>,
    /// A snapshot of the state machine, without producers and without the manifest.
    #[prost(bytes = "bytes", tag = "7")]
    pub state: Bytes,
    /// The partition did not answer, so this is the entry of an earlier point.
    #[prost(bool, tag = "8")]
    pub is_stale: bool,
    /// The tail is from a draft in the bucket, and the leader has yet to compare it with its log. Never set in a point.
    #[prost(bool, tag = "9")]
    pub is_unverified: bool,
}

impl RestorePoint {
    /// Returns the whole object.
    pub fn encode_object(&self) -> Bytes {
        let has_packs = self.objects().any(|object| object.stored_key() != object.key);
        trailer::encode(self, MAGIC, if has_packs { Format::Two } else { Format::One })
    }

    /// Checks every byte.
    ///
    /// # Errors
    /// Returns an error if the object is damaged, or from a newer build.
    pub fn decode_object(bytes: Bytes) -> Result<Self, FormatError> {
        let (_, point): (_, Self) = trailer::decode(bytes, MAGIC)?;
        let is_valid =
            |entry: &PartitionEntry| entry.partition().is_some() && (0..=entry.end).contains(&entry.start);
        match point.partitions.is_sorted_by(|one, next| one.id < next.id)
            && point.partitions.iter().all(is_valid)
        {
            true => Ok(point),
            false => Err(FormatError::Part("list of partitions")),
        }
    }

    /// Finds a partition's entry.
    pub fn entry(&self, id: PartitionId) -> Option<&PartitionEntry> {
        let found = self.partitions.binary_search_by_key(&Some(id), PartitionEntry::partition);
        found.ok().map(|place| &self.partitions[place])
    }

    /// Returns the entries of one topic.
    pub fn entries_of(&self, topic: TopicId) -> &[PartitionEntry] {
        let topic_of = |entry: &PartitionEntry| entry.partition().map(|id| id.topic);
        let rest = &self.partitions[self.partitions.partition_point(|entry| topic_of(entry) < Some(topic))..];
        &rest[..rest.partition_point(|entry| topic_of(entry) == Some(topic))]
    }

    /// Returns all objects that the point lists.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRecord> {
        self.partitions.iter().flat_map(PartitionEntry::objects)
    }
}

impl PartitionEntry {
    /// Returns the entry of an empty partition.
    pub fn new(id: PartitionId) -> Self {
        Self { id: RaftGroupId::Partition(id).to_bytes().to_vec(), ..Self::default() }
    }

    /// Returns `None` if the id is invalid.
    pub fn partition(&self) -> Option<PartitionId> {
        match RaftGroupId::from_bytes(self.id.as_slice().try_into().ok()?) {
            RaftGroupId::Partition(id) => Some(id),
            RaftGroupId::Metadata => None,
        }
    }

    /// Returns the objects, oldest first.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRecord> {
        self.manifest.objects.iter().chain(&self.tail)
    }

    /// Returns the manifest of the restored partition, all of whose records are cold.
    ///
    /// # Errors
    /// Returns an error if the objects overlap.
    pub fn restored_manifest(&self) -> Result<Manifest, FormatError> {
        let (start, end) = (self.start, self.end);
        let bounds = Bounds {
            is_open: start < end,
            first: start,
            start,
            local_start: end,
            end,
            restored_end: end,
            has_returned: false,
            ..self.manifest.bounds
        };
        let objects = self.objects().filter(|object| object.file.next > start).cloned().collect();
        Some(Manifest { version: 1, bounds, objects })
            .filter(Manifest::is_valid)
            .ok_or(FormatError::Part("list of objects"))
    }
}
