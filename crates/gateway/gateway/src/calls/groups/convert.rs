//! Converts gRPC messages about consumer groups to broker requests, and the broker's results to gRPC messages.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError, PartitionRef};
use highwater_consumer_groups::{
    Assignor, GroupKind, GroupName, GroupPhase, GroupsError, InstanceId, MemberAnswer, MemberId, PartitionSet,
    Subscription, UnsupportedAssignor,
};
use highwater_proto::v1;
use highwater_types::{PartitionId, PartitionIndex, TopicId, TopicName, limits};

use crate::convert::broker_error::detail;
use crate::convert::{topic_id, topic_ref};

/// Checks the name of a group.
pub fn group(name: &str) -> Result<GroupName, BrokerError> {
    Ok(GroupName::new(name)?)
}

pub(super) fn member(id: &str) -> Result<MemberId, BrokerError> {
    Ok(MemberId::new(id)?)
}

/// Converts the instance id of a member. The id is empty for dynamic members.
pub fn instance(id: &str) -> Result<Option<InstanceId>, BrokerError> {
    match id {
        "" => Ok(None),
        id => Ok(Some(InstanceId::new(id)?)),
    }
}

/// Converts the topics to which a member subscribes.
pub fn subscription(topics: Vec<String>) -> Result<Subscription, BrokerError> {
    let names = topics.into_iter().map(|topic| {
        let name = TopicName::new(&topic).map_err(|error| BrokerError::from(error).with_topic(&topic))?;
        if name.is_internal() {
            let message = format!("'{topic}' is an internal topic; groups cannot subscribe to it");
            return Err(BrokerError::invalid_request(message).with_topic(&topic));
        }
        Ok(name)
    });
    let names = names.collect::<Result<Vec<TopicName>, BrokerError>>()?;
    Ok(Subscription::new(names)?)
}

pub(super) fn assignor(assignor: i32) -> Result<Option<Assignor>, BrokerError> {
    match v1::GroupAssignor::try_from(assignor) {
        Ok(v1::GroupAssignor::Unspecified) => Ok(None),
        Ok(v1::GroupAssignor::Uniform) => Ok(Some(Assignor::Uniform)),
        Ok(v1::GroupAssignor::Range) => Ok(Some(Assignor::Range)),
        Err(_) => Err(GroupsError::from(UnsupportedAssignor { name: assignor.to_string() }).into()),
    }
}

pub(super) fn rebalance_timeout(ms: u32) -> Duration {
    let ms = if ms == 0 { limits::REBALANCE_TIMEOUT_MS_DEFAULT } else { ms };
    Duration::from_millis(u64::from(ms))
}

/// Converts the partitions owned by a member. Identifies topics by id, because the name of a deleted topic
/// might have been reused.
pub(super) fn owned(owned: v1::GroupAssignment) -> Result<PartitionSet, BrokerError> {
    let mut partitions = Vec::new();
    for v1::TopicPartitions { topic, topic_id: id, partitions: indexes } in owned.topics {
        let topic = topic_id(&id).map_err(|error| error.with_topic(topic))?;
        partitions.extend(indexes.into_iter().map(|index| PartitionId { topic, index: PartitionIndex(index) }));
    }
    Ok(PartitionSet::from(partitions))
}

/// Converts the partitions in a `FetchOffsets` or `DeleteOffsets` request.
pub(super) fn partitions(topics: Vec<v1::TopicPartitions>) -> Result<Vec<PartitionRef>, BrokerError> {
    let mut named = Vec::new();
    for v1::TopicPartitions { topic, topic_id, partitions } in topics {
        let topic = topic_ref(topic, &topic_id)?;
        named.extend(
            partitions
                .into_iter()
                .map(|index| PartitionRef { topic: topic.clone(), index: PartitionIndex(index) }),
        );
    }
    Ok(named)
}

/// Converts a member's current assignment and timeouts.
pub(super) fn membership(broker: &Broker, answer: &MemberAnswer) -> v1::GroupMembership {
    v1::GroupMembership {
        member_epoch: answer.epoch.0,
        revision: answer.revision.0,
        assignment: answer.assignment.as_ref().map(|set| assignment(broker, set.iter())),
        is_to_give_up: answer.is_to_give_up,
        heartbeat_interval_ms: millis(answer.heartbeat_interval),
        session_timeout_ms: millis(answer.session_timeout),
    }
}

/// Groups partitions by topic and adds the current topic names.
pub(super) fn assignment(
    broker: &Broker,
    partitions: impl IntoIterator<Item = PartitionId>,
) -> v1::GroupAssignment {
    let mut topics: BTreeMap<TopicId, Vec<u32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic).or_default().push(partition.index.0);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| v1::TopicPartitions {
        topic: broker.cluster().topic_name(topic).unwrap_or_default(),
        topic_id: topic.to_string(),
        partitions,
    });
    v1::GroupAssignment { topics: topics.collect() }
}

pub(super) fn protocol(kind: GroupKind) -> v1::GroupProtocol {
    match kind {
        GroupKind::Consumer => v1::GroupProtocol::Consumer,
        GroupKind::Classic => v1::GroupProtocol::Classic,
    }
}

pub(super) fn state(phase: GroupPhase) -> v1::GroupState {
    match phase {
        GroupPhase::Empty => v1::GroupState::Empty,
        GroupPhase::Assigning => v1::GroupState::Assigning,
        GroupPhase::Reconciling => v1::GroupState::Reconciling,
        GroupPhase::Stable => v1::GroupState::Stable,
    }
}

/// Builds the result for one offset.
pub(super) fn offset_result(
    (topic, partition): (String, u32),
    result: Result<(), BrokerError>,
) -> v1::GroupOffsetResult {
    v1::GroupOffsetResult { topic, partition, error: result.err().map(detail) }
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
