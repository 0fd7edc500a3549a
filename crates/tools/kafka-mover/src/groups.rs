//! Reads the offsets of Kafka's groups in the topics that move, and commits them in Highwater.

use std::collections::{BTreeMap, HashMap};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{Admin, OffsetCommit, TopicPartition};
use highwater_kafka_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use highwater_kafka_wire::messages::metadata::MetadataResponseTopic;
use highwater_kafka_wire::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_types::limits::{GROUP_NAME_BYTES_MAX, OFFSET_METADATA_BYTES_MAX};
use highwater_types::{Offset, PartitionIndex};

use crate::error::check;
use crate::handover::Handover;
use crate::kafka::Kafka;
use crate::survey::Survey;
use crate::{Choice, MoveError};

/// Each needs a connection.
pub(crate) const CONCURRENT_GROUPS: usize = 16;
/// The leaders of its partitions are the coordinators.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Exists in Highwater for a moment, at the end of a pass.
const FIRST_GROUP: &str = "highwater-kafka-move";
/// The states of a group without members.
const IDLE: [&str; 2] = ["Empty", "Dead"];
/// The protocol types of groups that read topics. The workers of Connect or of a registry only share their tasks.
const CONSUMERS: [&str; 2] = ["consumer", "streams"];

#[derive(Default)]
pub(crate) struct Groups {
    /// Those that read a topic that moves.
    pub(crate) all: Vec<Group>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) struct Group {
    pub(crate) name: String,
    /// Without Kafka's epochs, with which consumers would stall or start again (M4).
    offsets: Vec<OffsetCommit>,
    has_members: bool,
    /// Whether it has consumers, but no offset in any topic. Any topic could be theirs.
    has_unknown_topics: bool,
    /// Whether an open transaction has offsets of it.
    is_unstable: bool,
}

impl Groups {
    pub(crate) async fn read(kafka: &Kafka, survey: &Survey, wanted: &Choice) -> Result<Self, MoveError> {
        let (mut groups, mut listed) = (Self::default(), Vec::new());
        // A request by name would make an old Kafka create the topic.
        let topics = kafka.metadata().await?.topics;
        let offsets_topic = topics.iter().find(|topic| topic.name.as_deref() == Some(OFFSETS_TOPIC));
        offsets_topic.map_or(Ok(()), require_coordinators)?;
        for broker in kafka.brokers() {
            let answer: ListGroupsResponse =
                kafka.call(broker, Api::ListGroups, &ListGroupsRequest::default()).await?;
            check(answer.error_code, || "list the groups".to_owned())?;
            for group in answer.groups.into_iter().filter(|group| wanted.has_group(&group.group_id)) {
                match group.protocol_type.as_str() {
                    "share" => groups.warnings.push(format!(
                        "the share group {} cannot move, and starts at the first record: let it finish in Kafka, and set \
                         share.auto.offset.reset=latest for it in Highwater",
                        group.group_id
                    )),
                    _ => listed.push((broker, group)),
                }
            }
        }
        let reads = stream::iter(listed).map(|(broker, group)| Group::read(kafka, broker, group, survey));
        groups.all = reads.buffered(CONCURRENT_GROUPS).try_collect().await?;
        let unknown = groups.all.iter().filter(|group| group.has_unknown_topics && survey.is_partial);
        groups.warnings.extend(unknown.map(|Group { name, .. }| {
            format!("the group {name} has members, but no offsets: stop them before --finish if they read one of these topics")
        }));
        if offsets_topic.is_none() && !groups.all.is_empty() {
            groups.warnings.push(format!(
                "Kafka's user may not describe {OFFSETS_TOPIC}: check that all its partitions have a leader, or groups are missed"
            ));
        }
        groups.all.retain(|group| {
            !group.offsets.is_empty() || group.is_unstable || (group.has_unknown_topics && !survey.is_partial)
        });
        Ok(groups)
    }

    /// Makes a new cluster elect its coordinators now, instead of while the clients are stopped. Its first group does that.
    pub(crate) async fn start_coordinators(admin: &Admin) {
        // A commit must name a partition, which need not exist.
        let commit = OffsetCommit::new(TopicPartition::new(FIRST_GROUP, PartitionIndex(0)), Offset::ZERO);
        // This only saves time. The commits of `--finish` report what is wrong.
        if admin.commit_offsets(FIRST_GROUP, &[commit]).await.is_ok() {
            drop(admin.delete_group(FIRST_GROUP).await);
        }
    }

    /// Says why the offsets could still change (M1).
    pub(crate) fn activity(&self) -> impl Iterator<Item = String> {
        self.all.iter().filter_map(|Group { name, has_members, is_unstable, .. }| {
            match (has_members, is_unstable) {
                (true, _) => Some(format!(
                    "the group {name} has members: stop them, and wait until their sessions have ended"
                )),
                (_, true) => {
                    Some(format!("an open transaction has offsets of the group {name}: wait for its timeout"))
                }
                _ => None,
            }
        })
    }
}

impl Group {
    async fn read(
        kafka: &Kafka,
        coordinator: i32,
        listed: ListedGroup,
        survey: &Survey,
    ) -> Result<Self, MoveError> {
        let (name, has_members) = (listed.group_id, !IDLE.contains(&listed.group_state.as_str()));
        let request = OffsetFetchRequest {
            group_id: name.clone(),
            topics: None,
            require_stable: true,
            ..Default::default()
        };
        let answer: OffsetFetchResponse = kafka.call(coordinator, Api::OffsetFetch, &request).await?;
        let what = || format!("list the offsets of the group {name}");
        check(answer.error_code, what)?;
        let has_unknown_topics =
            has_members && answer.topics.is_empty() && CONSUMERS.contains(&listed.protocol_type.as_str());
        let (mut offsets, mut is_unstable) = (Vec::new(), false);
        for topic in answer.topics {
            let Some(moving) = survey.topics.get(&topic.name) else { continue };
            for committed in topic.partitions {
                if committed.error_code == ErrorCode::UnstableOffsetCommit.code() {
                    is_unstable = true;
                    continue;
                }
                check(committed.error_code, what)?;
                let index = committed.partition_index.cast_unsigned();
                let Some(partition) =
                    moving.partitions.get(index as usize).filter(|_| committed.committed_offset >= 0)
                else {
                    continue;
                };
                // Beyond the end, it would skip the next records.
                let offset = Offset(committed.committed_offset).min(partition.end);
                let commit =
                    OffsetCommit::new(TopicPartition::new(topic.name.as_str(), PartitionIndex(index)), offset);
                offsets.push(OffsetCommit { metadata: committed.metadata.unwrap_or_default(), ..commit });
            }
        }
        Ok(Self { name, offsets, has_members, has_unknown_topics, is_unstable })
    }

    /// Returns the offsets in the `moved` topics that Highwater has not reached. A group that runs there never goes back.
    pub(crate) async fn missing(
        &self,
        admin: &Admin,
        moved: impl Fn(&str) -> bool,
    ) -> Result<Vec<OffsetCommit>, MoveError> {
        let mut offsets = self.offsets.clone();
        offsets.retain(|commit| moved(&commit.partition.topic));
        if !offsets.is_empty() {
            let partitions: Vec<_> = offsets.iter().map(|commit| commit.partition.clone()).collect();
            let present = admin.fetch_offsets(&self.name, &partitions).await?.into_iter();
            let present: HashMap<_, _> = present.filter_map(|it| Some((it.partition, it.offset?))).collect();
            offsets
                .retain(|commit| present.get(&commit.partition).is_none_or(|offset| *offset < commit.offset));
        }
        Ok(offsets)
    }

    /// Says why Highwater cannot have this group.
    pub(crate) fn oddity(&self) -> Option<String> {
        if !(1..=GROUP_NAME_BYTES_MAX).contains(&self.name.len()) {
            return Some(format!("a name has 1 to {GROUP_NAME_BYTES_MAX} bytes"));
        }
        let is_too_long = self.offsets.iter().any(|commit| commit.metadata.len() > OFFSET_METADATA_BYTES_MAX);
        is_too_long.then(|| format!("the metadata of an offset has at most {OFFSET_METADATA_BYTES_MAX} bytes"))
    }

    /// Returns the offsets that `--finish` commits: those of new topics, and those that have risen in Kafka since an earlier
    /// `--finish`, because the clients have returned there (M8). `has_moved` says which topics Highwater still has.
    pub(crate) async fn to_commit(
        &self,
        admin: &Admin,
        handover: &Handover,
        has_moved: impl Fn(&str) -> bool,
    ) -> Result<Vec<OffsetCommit>, MoveError> {
        let checksums = self.checksums();
        let is_due = |topic: &str| {
            let has_changed = |earlier: &BTreeMap<String, u32>| earlier.get(&self.name) != checksums.get(topic);
            !(has_moved(topic) && handover.topics.contains(topic))
                || handover.offsets.get(topic).is_some_and(has_changed)
        };
        let mut offsets = self.missing(admin, |topic| has_moved(topic) && is_due(topic)).await?;
        offsets.extend(self.offsets.iter().filter(|commit| !has_moved(&commit.partition.topic)).cloned());
        Ok(offsets)
    }

    pub(crate) fn note_in(&self, handover: &mut Handover) {
        for (topic, checksum) in self.checksums() {
            handover.offsets.entry(topic.to_owned()).or_default().insert(self.name.clone(), checksum);
        }
    }

    /// Returns one for each topic. The order of the partitions does not count.
    fn checksums(&self) -> BTreeMap<&str, u32> {
        let mut checksums = BTreeMap::<&str, u32>::new();
        for OffsetCommit { partition, offset, .. } in &self.offsets {
            let sum = checksums.entry(&partition.topic).or_default();
            *sum = sum.wrapping_add(crc32c::crc32c(format!("{} {offset}", partition.partition).as_bytes()));
        }
        checksums
    }

    /// All its topics must exist in Highwater.
    pub(crate) async fn commit(&self, admin: &Admin, handover: &Handover) -> Result<(), MoveError> {
        let missing = self.to_commit(admin, handover, |_| true).await?;
        if !missing.is_empty() {
            admin.commit_offsets(&self.name, &missing).await?.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }
}

/// No broker lists the groups of a partition without a leader, and none reports an error (M4).
fn require_coordinators(offsets_topic: &MetadataResponseTopic) -> Result<(), MoveError> {
    check(offsets_topic.error_code, || format!("describe {OFFSETS_TOPIC}"))?;
    match offsets_topic.partitions.iter().find(|partition| partition.leader_id < 0) {
        Some(offline) => {
            Err(MoveError::NoCoordinator { partition: format!("{OFFSETS_TOPIC}-{}", offline.partition_index) })
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use highwater_kafka_wire::messages::metadata::MetadataResponsePartition;

    use super::*;

    #[test]
    fn the_move_waits_for_a_coordinator_that_is_offline_and_names_it() {
        let with_leaders = |leaders: [i32; 2]| {
            let partition = |(leader_id, partition_index)| MetadataResponsePartition {
                leader_id,
                partition_index,
                ..Default::default()
            };
            let partitions = leaders.into_iter().zip(0..).map(partition).collect();
            require_coordinators(&MetadataResponseTopic { partitions, ..Default::default() })
        };
        with_leaders([0, 1]).unwrap();
        let error = with_leaders([0, -1]).unwrap_err();
        assert!(
            error.is_passing() && error.to_string().starts_with("__consumer_offsets-1 has no leader"),
            "{error}"
        );
    }
}
