//! Names the objects that contain records. A name is used once, and says enough to decide about its deletion (B4).

use std::fmt;

use highwater_types::{ClusterId, PartitionId, PartitionIndex, TopicId};

/// `{cluster}/{topic id}/{partition}/{owner's number}.{metadata version}.{nonce}.{records or tail}`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObjectKey {
    /// The only cluster that may delete the object.
    pub cluster: ClusterId,
    /// The partition that has uploaded it.
    pub partition: PartitionId,
    /// The only place in which it can be listed for the first time.
    pub owner: Owner,
    /// The topic was created in this version of the metadata, or before.
    pub metadata_version: u64,
    /// Tells attempts apart, also those of two leaders.
    pub nonce: u64,
}

/// What an object was uploaded for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// This version of the partition's manifest.
    Manifest(u64),
    /// The restore point with this number.
    RestorePoint(u64),
}

impl ObjectKey {
    /// Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let mut parts = key.split(['/', '.']);
        let (cluster, topic) = (parts.next()?.parse().ok()?, TopicId(parts.next()?.parse().ok()?));
        let partition = PartitionId { topic, index: PartitionIndex(parts.next()?.parse().ok()?) };
        let (number, metadata_version) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let nonce = u64::from_str_radix(parts.next()?, 16).ok()?;
        let owner = if parts.next()? == "tail" { Owner::RestorePoint(number) } else { Owner::Manifest(number) };
        Some(Self { cluster, partition, owner, metadata_version, nonce })
            .filter(|parsed| parsed.to_string() == key)
    }

    /// Returns the start of the keys of a partition's own objects.
    pub fn prefix(cluster: ClusterId, partition: PartitionId) -> String {
        format!("{cluster}/{}/{}/", partition.topic, partition.index)
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, kind) = match self.owner {
            Owner::Manifest(version) => (version, "records"),
            Owner::RestorePoint(number) => (number, "tail"),
        };
        let prefix = Self::prefix(self.cluster, self.partition);
        write!(f, "{prefix}{number}.{}.{:016x}.{kind}", self.metadata_version, self.nonce)
    }
}
