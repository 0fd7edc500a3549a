//! Names the objects that contain records. A name is used once, and says enough to decide about its deletion (B4).

use std::fmt;

use highwater_types::{ClusterId, MetadataVersion, PartitionId, PartitionIndex, PointNumber, TopicId};

use crate::ManifestVersion;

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
    pub metadata_version: MetadataVersion,
    /// Tells attempts apart, also those of two leaders.
    pub nonce: u64,
}

/// What an object was uploaded for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// This version of the partition's manifest.
    Manifest(ManifestVersion),
    /// The restore point with this number.
    RestorePoint(PointNumber),
}

impl ObjectKey {
    /// Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let mut parts = key.split(['/', '.']);
        let cluster = parts.next()?.parse().ok()?;
        let topic = TopicId(parts.next()?.parse().ok()?);
        let index = PartitionIndex(parts.next()?.parse().ok()?);
        let number = parts.next()?.parse().ok()?;
        let metadata_version = MetadataVersion(parts.next()?.parse().ok()?);
        let nonce = u64::from_str_radix(parts.next()?, 16).ok()?;
        let owner = match parts.next()? {
            "tail" => Owner::RestorePoint(PointNumber(number)),
            _ => Owner::Manifest(ManifestVersion(number)),
        };
        let parsed = Self { cluster, partition: PartitionId { topic, index }, owner, metadata_version, nonce };
        // Another spelling of the same numbers is not a key that a node has written.
        (parsed.to_string() == key).then_some(parsed)
    }

    /// Returns the start of the keys of a partition's own objects.
    pub fn prefix(cluster: ClusterId, partition: PartitionId) -> String {
        format!("{cluster}/{}/{}/", partition.topic, partition.index)
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, kind) = match self.owner {
            Owner::Manifest(ManifestVersion(version)) => (version, "records"),
            Owner::RestorePoint(PointNumber(number)) => (number, "tail"),
        };
        let prefix = Self::prefix(self.cluster, self.partition);
        write!(f, "{prefix}{number}.{}.{:016x}.{kind}", self.metadata_version, self.nonce)
    }
}
