//! What Kafka has now: its topics, their settings, and where each partition begins and ends.

use std::collections::{BTreeMap, BTreeSet};

use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use highwater_kafka_wire::messages::metadata::MetadataResponseTopic;
use highwater_types::{Clock as _, ConfigOverrides, Offset, SystemClock, TimestampMs};
use uuid::Uuid;

use crate::error::check;
use crate::kafka::Kafka;
use crate::settings::{self, TopicSettings};
use crate::{Choice, MoveError};

/// Confluent's registry keeps its schemas here. Only that program could read the topic.
const REGISTRY_TOPIC: &str = "_schemas";
/// What Kafka takes in place of a time.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
pub(crate) const READ_COMMITTED: i8 = 1;
const READ_UNCOMMITTED: i8 = 0;

pub(crate) struct Survey {
    pub(crate) cluster_id: String,
    /// No record beyond the ends is older.
    pub(crate) began_at: TimestampMs,
    /// Those to move, by name.
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The names of all that Kafka has.
    pub(crate) all_names: BTreeSet<String>,
    /// Whether the options leave any out.
    pub(crate) is_partial: bool,
    pub(crate) warnings: Vec<String>,
}

pub(crate) struct Topic {
    /// Nil if Kafka, or its `inter.broker.protocol.version`, is older than 2.8.
    pub(crate) id: Uuid,
    pub(crate) settings: TopicSettings,
    pub(crate) partitions: Vec<Partition>,
}

/// Invariant: `start ≤ stable_end ≤ end`.
#[derive(Clone)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) index: i32,
    pub(crate) leader: i32,
    pub(crate) leader_epoch: i32,
    /// Inclusive.
    pub(crate) start: Offset,
    /// Exclusive. An open transaction begins here, unless this is `end`.
    pub(crate) stable_end: Offset,
    pub(crate) end: Offset,
}

impl Survey {
    /// Reads every start anew, also that of an idle partition (M6). `own_defaults` are those that were changed in Highwater.
    pub(crate) async fn take(
        kafka: &Kafka,
        wanted: &Choice,
        own_defaults: &ConfigOverrides,
    ) -> Result<Self, MoveError> {
        let (began_at, metadata) = (SystemClock.now(), kafka.metadata().await?);
        let (mut topics, mut all_names, mut warnings) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        let mut is_partial = false;
        for topic in metadata.topics {
            let name = topic.name.clone().unwrap_or_default();
            is_partial |= !topic.is_internal && !wanted.has_topic(&name);
            if name == REGISTRY_TOPIC && wanted.has_topic(&name) {
                warnings.push(format!("{name} stays: `highwater schema import` moves a schema registry"));
            } else if !topic.is_internal && wanted.has_topic(&name) {
                topics.insert(name.clone(), Topic::of(&name, topic)?);
            }
            all_names.insert(name);
        }
        if topics.is_empty() {
            return Err(MoveError::NoTopic);
        }
        let cluster_id = metadata.cluster_id.unwrap_or_default();
        let mut survey = Self { cluster_id, began_at, topics, all_names, is_partial, warnings };
        read_bounds(kafka, survey.topics.values_mut().flat_map(|topic| &mut topic.partitions).collect())
            .await?;
        let names: Vec<_> = survey.topics.keys().cloned().collect();
        for (topic, settings) in
            survey.topics.values_mut().zip(settings::of_topics(kafka, &names, own_defaults).await?)
        {
            topic.settings = settings;
        }
        Ok(survey)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.values().flat_map(|topic| &topic.partitions)
    }
}

/// Sets where the partitions begin and end now.
pub(crate) async fn read_bounds(kafka: &Kafka, mut partitions: Vec<&mut Partition>) -> Result<(), MoveError> {
    ask(&mut partitions, kafka, EARLIEST, READ_UNCOMMITTED, |partition| &mut partition.start).await?;
    ask(&mut partitions, kafka, LATEST, READ_UNCOMMITTED, |partition| &mut partition.end).await?;
    ask(&mut partitions, kafka, LATEST, READ_COMMITTED, |partition| &mut partition.stable_end).await?;
    for partition in partitions {
        partition.stable_end = partition.stable_end.max(partition.start);
        partition.end = partition.end.max(partition.stable_end);
    }
    Ok(())
}

/// Sends one request to each leader, and stores the offsets in `field`.
async fn ask(
    partitions: &mut [&mut Partition],
    kafka: &Kafka,
    timestamp: i64,
    isolation_level: i8,
    field: fn(&mut Partition) -> &mut Offset,
) -> Result<(), MoveError> {
    let mut wanted = BTreeMap::<i32, BTreeMap<String, Vec<ListOffsetsPartition>>>::new();
    for &Partition { ref topic, index: partition_index, leader, leader_epoch, .. } in
        partitions.iter().map(|partition| &**partition)
    {
        let query = ListOffsetsPartition { partition_index, current_leader_epoch: leader_epoch, timestamp };
        wanted.entry(leader).or_default().entry(topic.clone()).or_default().push(query);
    }
    let mut answers = BTreeMap::new();
    for (leader, topics) in wanted {
        let topics =
            topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions }).collect();
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
        for topic in kafka.call::<ListOffsetsResponse>(leader, Api::ListOffsets, &request).await?.topics {
            answers
                .extend(topic.partitions.into_iter().map(|it| ((topic.name.clone(), it.partition_index), it)));
        }
    }
    for partition in partitions {
        let answer = answers.get(&(partition.topic.clone(), partition.index));
        answer
            .map_or(Ok(()), |answer| check(answer.error_code, || format!("list the offsets of {partition}")))?;
        let offset = answer.map(|answer| answer.offset).filter(|offset| *offset >= 0);
        *field(partition) = Offset(offset.ok_or_else(|| MoveError::NoAnswer { what: partition.to_string() })?);
    }
    Ok(())
}

impl Topic {
    fn of(name: &str, mut described: MetadataResponseTopic) -> Result<Self, MoveError> {
        check(described.error_code, || format!("describe {name}"))?;
        described.partitions.sort_by_key(|partition| partition.partition_index);
        let partitions = described.partitions.iter().zip(0..).map(|(partition, index)| {
            if partition.leader_id < 0 || partition.partition_index != index {
                return Err(MoveError::NoLeader { partition: format!("{name}-{index}") });
            }
            let (leader, leader_epoch, zero) = (partition.leader_id, partition.leader_epoch, Offset::ZERO);
            Ok(Partition {
                topic: name.to_owned(),
                index,
                leader,
                leader_epoch,
                start: zero,
                stable_end: zero,
                end: zero,
            })
        });
        let partitions = partitions.collect::<Result<_, _>>()?;
        Ok(Self { id: described.topic_id, settings: TopicSettings::default(), partitions })
    }
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
