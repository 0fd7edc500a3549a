//! A restore point: one object with the cluster's metadata, the state of its groups, and each partition's list of objects.
//!
//! ```text
//!  ├─ protobuf `RestorePoint` ─┼─ trailer ─┤
//! ```
//!
//! Invariant: the entries are ordered by partition, and no partition has two.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_types::{Offset, PartitionId, RestorePointId, TopicId};

use crate::{FormatError, ObjectRecord, PartitionEntry, trailer, wire};

const MAGIC: &[u8; 8] = b"HWPOINT\0";

/// The contents of a restore point.
#[derive(Debug, Clone, PartialEq)]
pub struct RestorePoint {
    /// Lets a reader notice a point that is stored under another one's key.
    pub id: RestorePointId,
    /// The newest point that the metadata had recorded when this one began.
    pub previous: Option<RestorePointId>,
    /// A snapshot of the cluster's metadata.
    pub metadata: Bytes,
    /// The entries are ordered by id. A partition without an entry is restored empty.
    pub partitions: Vec<PartitionEntry>,
    /// For each name that no topic has any more, the last point with such a topic.
    pub deleted_topics: BTreeMap<String, RestorePointId>,
    /// Number of partitions that did not answer.
    pub stale_partitions: u32,
    /// Whether each transaction is whole with its offsets, or absent (B8).
    pub is_consistent: bool,
    /// The newest consistent point among its predecessors. `None` if there is none, or this one is consistent.
    pub last_consistent: Option<RestorePointId>,
    /// Whether the cluster used transactions that this point may have torn. A restore then needs the point's number.
    pub may_tear_transactions: bool,
}

/// The tails that were uploaded for an unfinished restore point. The bucket has them in the format of a point.
#[derive(Debug, Clone, PartialEq)]
pub struct SavedDraft {
    /// Says which point the draft is for.
    pub name: String,
    /// The entries are ordered by id.
    pub partitions: Vec<PartitionEntry>,
}

impl RestorePoint {
    /// Returns a point without metadata and without partitions.
    pub fn new(id: RestorePointId) -> Self {
        Self {
            id,
            previous: None,
            metadata: Bytes::new(),
            partitions: Vec::new(),
            deleted_topics: BTreeMap::new(),
            stale_partitions: 0,
            is_consistent: false,
            last_consistent: None,
            may_tear_transactions: false,
        }
    }

    /// Returns the whole object.
    pub fn encode_object(&self) -> Bytes {
        seal(wire::encode_point(self), &self.partitions)
    }

    /// Checks every byte.
    ///
    /// # Errors
    /// Returns an error if the object is damaged, or from a newer build.
    pub fn decode_object(bytes: Bytes) -> Result<Self, FormatError> {
        let point = wire::decode_point(trailer::decode(bytes, MAGIC)?.description)?;
        check_entries(&point.partitions)?;
        Ok(point)
    }

    /// Finds a partition's entry.
    pub fn entry(&self, id: PartitionId) -> Option<&PartitionEntry> {
        let place = self.partitions.binary_search_by_key(&id, |entry| entry.id).ok()?;
        Some(&self.partitions[place])
    }

    /// Returns the entries of one topic.
    pub fn entries_of(&self, topic: TopicId) -> &[PartitionEntry] {
        let rest = &self.partitions[self.partitions.partition_point(|entry| entry.id.topic < topic)..];
        &rest[..rest.partition_point(|entry| entry.id.topic == topic)]
    }

    /// Returns all objects that the point lists.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRecord> {
        self.partitions.iter().flat_map(PartitionEntry::objects)
    }

    /// Returns the keys in the bucket that these objects need. A pack comes once for each object in it.
    pub fn stored_keys(&self) -> impl Iterator<Item = String> {
        self.objects().map(|object| object.stored_key().to_owned())
    }
}

impl SavedDraft {
    /// Returns the whole object.
    pub fn encode_object(&self) -> Bytes {
        seal(wire::encode_draft(self), &self.partitions)
    }

    /// Checks every byte.
    ///
    /// # Errors
    /// Returns an error if the object is damaged, or from a newer build.
    pub fn decode_object(bytes: Bytes) -> Result<Self, FormatError> {
        let draft = wire::decode_draft(trailer::decode(bytes, MAGIC)?.description)?;
        check_entries(&draft.partitions)?;
        Ok(draft)
    }
}

fn seal(description: Vec<u8>, entries: &[PartitionEntry]) -> Bytes {
    assert!(is_ordered(entries), "no build could restore a point whose partitions are out of order");
    trailer::encode(description, MAGIC)
}

fn check_entries(entries: &[PartitionEntry]) -> Result<(), FormatError> {
    let has_valid_offsets = |entry: &PartitionEntry| (Offset::ZERO..=entry.end).contains(&entry.start);
    if is_ordered(entries) && entries.iter().all(has_valid_offsets) {
        Ok(())
    } else {
        Err(FormatError::Part("list of partitions"))
    }
}

fn is_ordered(entries: &[PartitionEntry]) -> bool {
    entries.is_sorted_by(|one, next| one.id < next.id)
}
