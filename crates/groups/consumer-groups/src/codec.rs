//! Encodes and decodes records and snapshots as versioned protobuf messages. Invalid bytes always result in
//! an error, never in a panic or a partial value.

mod classic;
mod member;
mod record;
mod share;
mod snapshot;
mod wire;

pub use record::{decode_records, encode_records};
pub(crate) use snapshot::{decode_snapshot, encode_snapshot};

use highwater_group_member::PartitionSet;
use highwater_types::{PartitionId, PartitionIndex, TopicId, TopicName};
use prost::Message;
use uuid::Uuid;

use crate::error::GroupsError;
use crate::ids::{GroupName, MemberId};

/// Latest format version for records and snapshots. This build reads all versions from 1 up to this one. The
/// version is incremented for each new record type.
const FORMAT_VERSION: u32 = 6;

/// Decodes messages of one kind, and names that kind in errors.
#[derive(Clone, Copy)]
struct Reader {
    what: &'static str,
}

impl Reader {
    fn message<M: Message + Default>(self, bytes: &[u8]) -> Result<M, GroupsError> {
        M::decode(bytes).map_err(|error| self.malformed(error.to_string()))
    }

    fn version(self, version: u32) -> Result<(), GroupsError> {
        match version {
            0 => Err(self.malformed("it states no version")),
            1..=FORMAT_VERSION => Ok(()),
            _ => Err(GroupsError::UnknownVersion { what: self.what, version, newest: FORMAT_VERSION }),
        }
    }

    fn present<T>(self, field: Option<T>, name: &str) -> Result<T, GroupsError> {
        field.ok_or_else(|| self.malformed(format!("it has no {name}")))
    }

    fn group(self, text: &str) -> Result<GroupName, GroupsError> {
        GroupName::new(text).map_err(|error| self.malformed(error.to_string()))
    }

    fn member(self, text: &str) -> Result<MemberId, GroupsError> {
        MemberId::new(text).map_err(|error| self.malformed(error.to_string()))
    }

    fn topic_name(self, text: &str) -> Result<TopicName, GroupsError> {
        TopicName::new(text).map_err(|error| self.malformed(error.to_string()))
    }

    fn topic(self, bytes: &[u8]) -> Result<TopicId, GroupsError> {
        match Uuid::from_slice(bytes) {
            Ok(uuid) if !uuid.is_nil() => Ok(TopicId(uuid)),
            Ok(_) => Err(self.malformed("a topic's id is all zeros")),
            Err(_) => Err(self.malformed(format!("a topic's id has {} bytes, not 16", bytes.len()))),
        }
    }

    fn partition(self, partition: &wire::Partition) -> Result<PartitionId, GroupsError> {
        Ok(PartitionId { topic: self.topic(&partition.topic)?, index: PartitionIndex(partition.index) })
    }

    fn partitions(self, topics: &[wire::Topic]) -> Result<PartitionSet, GroupsError> {
        let mut partitions = Vec::new();
        for topic in topics {
            let id = self.topic(&topic.topic)?;
            partitions.extend(
                topic.indexes.iter().map(|index| PartitionId { topic: id, index: PartitionIndex(*index) }),
            );
        }
        Ok(partitions.into())
    }

    fn malformed(self, detail: impl Into<String>) -> GroupsError {
        GroupsError::Malformed { what: self.what, detail: detail.into() }
    }
}

fn write_topic_id(topic: TopicId) -> Vec<u8> {
    topic.0.as_bytes().to_vec()
}

fn write_partition(partition: PartitionId) -> wire::Partition {
    wire::Partition { topic: write_topic_id(partition.topic), index: partition.index.0 }
}

fn write_partitions(partitions: &PartitionSet) -> Vec<wire::Topic> {
    let topic = |(topic, run): (TopicId, &[PartitionId])| wire::Topic {
        topic: write_topic_id(topic),
        indexes: run.iter().map(|partition| partition.index.0).collect(),
    };
    partitions.by_topic().map(topic).collect()
}
