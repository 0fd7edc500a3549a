//! Identifiers of nodes, clusters, topics, partitions and Raft groups.
//!
//! Ids stored on disk have a fixed byte layout (`to_bytes`, `from_bytes`) that never changes.

use std::fmt;
use std::str::FromStr;

use uuid::Uuid;

use crate::random::Random;

/// Identifies a node. The operator assigns the ids, which start at 1 and are unique in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies the data of a node. A node gets a new incarnation when its data directory is emptied or replaced.
/// Votes and acknowledgements of the old incarnation are then void.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Identifies one run of a node on its data directory. The epoch increases with each start, so other nodes can
/// distinguish a restarted node from one that was only unreachable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct ProcessEpoch(pub u64);

impl fmt::Display for ProcessEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies a cluster. The id is generated when the cluster is created. Nodes reject data from other
/// clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClusterId(pub Uuid);

impl ClusterId {
    /// Generates a random id.
    pub fn draw(random: &dyn Random) -> Self {
        Self(draw_uuid(random))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for ClusterId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// Identifies a topic. A topic that is deleted and recreated under the same name gets a new id, so that old
/// offsets and data never apply to the new topic (R10).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicId(pub Uuid);

impl TopicId {
    /// Generates a random id. Never returns the nil UUID, which stands for the metadata group.
    pub fn draw(random: &dyn Random) -> Self {
        Self(draw_uuid(random))
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Index of a partition in its topic, starting at 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionIndex(pub u32);

impl fmt::Display for PartitionIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies a partition of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionId {
    /// Id of the topic.
    pub topic: TopicId,
    /// Index of the partition in the topic.
    pub index: PartitionIndex,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// Identifies a Raft group: the metadata group of the cluster, or the group of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RaftGroupId {
    /// The group that replicates the cluster metadata: topics, replica placement and configs.
    Metadata,
    /// The group formed by the replicas of a partition.
    Partition(PartitionId),
}

impl RaftGroupId {
    /// Length of an encoded id, in bytes.
    pub const ENCODED_LEN: usize = 20;

    /// Encodes the id for storage: the topic's UUID, followed by the partition index as a big-endian `u32`.
    /// The metadata group is encoded as all zeros, which is never a topic id.
    pub fn to_bytes(self) -> [u8; Self::ENCODED_LEN] {
        let mut out = [0; Self::ENCODED_LEN];
        if let Self::Partition(partition) = self {
            out[..16].copy_from_slice(partition.topic.0.as_bytes());
            out[16..].copy_from_slice(&partition.index.0.to_be_bytes());
        }
        out
    }

    /// Decodes an id that was encoded by [`RaftGroupId::to_bytes`]. Every input is valid.
    pub fn from_bytes(bytes: [u8; Self::ENCODED_LEN]) -> Self {
        let mut topic = [0; 16];
        topic.copy_from_slice(&bytes[..16]);
        let mut index = [0; 4];
        index.copy_from_slice(&bytes[16..]);
        if topic == [0; 16] {
            return Self::Metadata;
        }
        Self::Partition(PartitionId {
            topic: TopicId(Uuid::from_bytes(topic)),
            index: PartitionIndex(u32::from_be_bytes(index)),
        })
    }
}

impl fmt::Display for RaftGroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Metadata => f.write_str("metadata"),
            Self::Partition(partition) => partition.fmt(f),
        }
    }
}

/// Generates a version 4 UUID from `random`.
pub fn draw_uuid(random: &dyn Random) -> Uuid {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_group_ids_are_restored_from_their_stored_form() {
        let partition = RaftGroupId::Partition(PartitionId {
            topic: TopicId::draw(&crate::SystemRandom),
            index: PartitionIndex(7),
        });
        for group in [RaftGroupId::Metadata, partition] {
            assert_eq!(RaftGroupId::from_bytes(group.to_bytes()), group);
        }
    }
}
