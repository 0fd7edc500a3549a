//! Encodes and decodes log records. All records of a decision share one log entry.

use bytes::Bytes;
use highwater_types::{LeaderEpoch, Offset, TimestampMs};
use prost::Message;

use super::member::{read_current, read_description, write_current, write_description};
use super::wire::{self, Change};
use super::{FORMAT_VERSION, Reader, classic, share, write_partition, write_partitions, write_topic_id};
use crate::error::GroupsError;
use crate::ids::Epoch;
use crate::record::{CommittedOffset, GroupChange, GroupHead, GroupKind, GroupRecord};
use crate::topics::TopicPartitions;

const READER: Reader = Reader { what: "records" };

/// Encodes the records of one decision. To store several decisions in one log entry, concatenate their encoded
/// records in order.
pub fn encode_records(records: &[GroupRecord]) -> Bytes {
    let records: Vec<wire::Record> = records.iter().map(write_record).collect();
    wire::Records { version: FORMAT_VERSION, records }.encode_to_vec().into()
}

/// Decodes records encoded by [`encode_records`].
///
/// # Errors
/// Returns an error if the bytes are invalid or were written by a newer build.
pub fn decode_records(bytes: &[u8]) -> Result<Vec<GroupRecord>, GroupsError> {
    let encoded: wire::Records = READER.message(bytes)?;
    READER.version(encoded.version)?;
    encoded.records.into_iter().map(|record| read_record(READER, record)).collect()
}

pub(super) fn write_record(record: &GroupRecord) -> wire::Record {
    let change = match &record.change {
        GroupChange::Group(head) => Change::Group(write_head(head)),
        GroupChange::Deleted => Change::Deleted(wire::Deleted {}),
        GroupChange::Member(description) => Change::Member(write_description(description)),
        GroupChange::MemberRemoved(member) => Change::MemberRemoved(member.as_str().to_owned()),
        GroupChange::Target { member, partitions } => Change::Target(wire::Target {
            member: member.as_str().to_owned(),
            topics: write_partitions(partitions),
        }),
        GroupChange::Assigned(epoch) => Change::Assigned(epoch.0),
        GroupChange::Current { member, current } => Change::Current(write_current(member, current)),
        GroupChange::Offset { partition, offset } => Change::Offset(wire::Offset {
            partition: Some(write_partition(*partition)),
            offset: offset.offset.0,
            leader_epoch: offset.leader_epoch.map(|epoch| epoch.0),
            metadata: offset.metadata.clone(),
            committed_at_ms: offset.committed_at.0,
            is_of_kafka_member: offset.is_of_kafka_member,
        }),
        GroupChange::OffsetDeleted(partition) => Change::OffsetDeleted(write_partition(*partition)),
        GroupChange::TopicForgotten(topic) => Change::TopicForgotten(write_topic_id(*topic)),
        GroupChange::TopicBegun(first) => {
            Change::TopicBegun(wire::TopicBegun { topic: write_topic_id(first.topic), count: first.count })
        }
        GroupChange::Generation(generation) => Change::Generation(classic::write_generation(generation)),
        GroupChange::ClassicAssignment { member, assignment } => {
            Change::ClassicAssignment(wire::ClassicAssignment {
                member: member.as_str().to_owned(),
                assignment: assignment.clone(),
            })
        }
        GroupChange::Ledger { partition, change } => Change::Ledger(share::write_ledger(*partition, change)),
        GroupChange::SharedTopicForgotten(topic) => Change::SharedTopicForgotten(write_topic_id(*topic)),
    };
    wire::Record { group: record.group.as_str().to_owned(), change: Some(change) }
}

pub(super) fn read_record(reader: Reader, record: wire::Record) -> Result<GroupRecord, GroupsError> {
    let change = match reader.present(record.change, "kind of record that this build knows")? {
        Change::Group(head) => GroupChange::Group(read_head(reader, head)?),
        Change::Deleted(wire::Deleted {}) => GroupChange::Deleted,
        Change::Member(description) => GroupChange::Member(read_description(reader, description)?),
        Change::MemberRemoved(member) => GroupChange::MemberRemoved(reader.member(&member)?),
        Change::Target(target) => GroupChange::Target {
            member: reader.member(&target.member)?,
            partitions: reader.partitions(&target.topics)?,
        },
        Change::Assigned(epoch) => GroupChange::Assigned(Epoch(epoch)),
        Change::Current(current) => GroupChange::Current {
            member: reader.member(&current.member)?,
            current: read_current(reader, &current)?,
        },
        Change::Offset(offset) => read_offset(reader, offset)?,
        Change::OffsetDeleted(partition) => GroupChange::OffsetDeleted(reader.partition(&partition)?),
        Change::TopicForgotten(topic) => GroupChange::TopicForgotten(reader.topic(&topic)?),
        Change::TopicBegun(first) => {
            GroupChange::TopicBegun(TopicPartitions { topic: reader.topic(&first.topic)?, count: first.count })
        }
        Change::Generation(generation) => {
            GroupChange::Generation(classic::read_generation(reader, generation)?)
        }
        Change::ClassicAssignment(assigned) => GroupChange::ClassicAssignment {
            member: reader.member(&assigned.member)?,
            assignment: assigned.assignment,
        },
        Change::Ledger(ledger) => share::read_ledger(reader, ledger)?,
        Change::SharedTopicForgotten(topic) => GroupChange::SharedTopicForgotten(reader.topic(&topic)?),
    };
    Ok(GroupRecord { group: reader.group(&record.group)?, change })
}

fn read_offset(reader: Reader, offset: wire::Offset) -> Result<GroupChange, GroupsError> {
    let partition = reader.partition(&reader.present(offset.partition, "partition")?)?;
    let offset = CommittedOffset {
        offset: Offset(offset.offset),
        leader_epoch: offset.leader_epoch.map(LeaderEpoch),
        metadata: offset.metadata,
        committed_at: TimestampMs(offset.committed_at_ms),
        is_of_kafka_member: offset.is_of_kafka_member,
    };
    Ok(GroupChange::Offset { partition, offset })
}

fn write_head(head: &GroupHead) -> wire::Group {
    let kind = match head.kind {
        GroupKind::Consumer => wire::Kind::Consumer,
        GroupKind::Classic => wire::Kind::Classic,
    };
    let topics = head.topics.iter().map(|(name, known)| wire::NamedTopic {
        name: name.as_str().to_owned(),
        topic: write_topic_id(known.topic),
        count: known.count,
    });
    wire::Group {
        kind: kind.into(),
        epoch: head.epoch.0,
        topics: topics.collect(),
        empty_since_ms: head.empty_since.map(|since| since.0),
        protocol_type: head.protocol_type.clone(),
    }
}

fn read_head(reader: Reader, head: wire::Group) -> Result<GroupHead, GroupsError> {
    let kind = match head.kind() {
        wire::Kind::Consumer => GroupKind::Consumer,
        wire::Kind::Classic => GroupKind::Classic,
        wire::Kind::Unspecified => {
            return Err(reader.malformed("a group is of a kind that this build does not know"));
        }
    };
    let topic = |topic: &wire::NamedTopic| {
        let known = TopicPartitions { topic: reader.topic(&topic.topic)?, count: topic.count };
        Ok((reader.topic_name(&topic.name)?, known))
    };
    Ok(GroupHead {
        kind,
        epoch: Epoch(head.epoch),
        topics: head.topics.iter().map(topic).collect::<Result<_, GroupsError>>()?,
        empty_since: head.empty_since_ms.map(TimestampMs),
        protocol_type: head.protocol_type,
    })
}
