//! `CreateTopics`: creates topics, each independently of the others.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_gateway::{ChangedDefaults, CreateTopic, CreatedTopic, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use highwater_types::limits::{KAFKA_CHANGES_AT_ONCE, PARTITIONS_PER_REQUEST_MAX};
use highwater_types::{ConfigOverrides, Gather as _, NodeId};
use uuid::Uuid;

use crate::broker_ids::BrokerIds;
use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::rejection::{Rejection, duplicate, remove_duplicates, timeout};
use crate::topic_configs::{self, topic_configs};

/// Value with which a client leaves the partition count or the replication factor to the cluster.
const CHOSEN_BY_CLUSTER: i32 = -1;

impl Handler {
    pub(crate) async fn create_topics(
        &self,
        call: &Call,
        mut request: CreateTopicsRequest,
    ) -> CreateTopicsResponse {
        let wait_max = timeout(request.timeout_ms);
        let excess = request.topics.split_off(request.topics.len().min(PARTITIONS_PER_REQUEST_MAX));
        let twice = remove_duplicates(&mut request.topics, |topic| &topic.name);
        let created = request
            .topics
            .into_iter()
            .map(|topic| self.create_one(call, topic, request.validate_only, wait_max));
        let mut topics: Vec<CreatableTopicResult> =
            stream::iter(created).buffered(KAFKA_CHANGES_AT_ONCE).collect().await;
        topics.extend(twice.into_iter().map(|name| failed(name, duplicate())));
        topics.extend(excess.into_iter().map(|topic| {
            let message = format!("a request can create {PARTITIONS_PER_REQUEST_MAX} topics");
            failed(topic.name, Rejection::new(Kafka::PolicyViolation, message))
        }));
        CreateTopicsResponse { topics, ..Default::default() }
    }

    async fn create_one(
        &self,
        call: &Call,
        topic: CreatableTopic,
        validate_only: bool,
        wait_max: Duration,
    ) -> CreatableTopicResult {
        let name = topic.name.clone();
        let grant = match call.session.grant_change(to::CreateTopic, &name, validate_only) {
            Ok(grant) => grant,
            Err(error) => return failed(name, error.into()),
        };
        let is_placed = !topic.assignments.is_empty();
        let create = match parse(topic, self.options.ids, validate_only, wait_max) {
            Ok(create) => create,
            Err(rejection) => return failed(name, rejection),
        };
        let configs = topic_configs::canonical(create.configs.clone());
        match grant.create(create).await {
            Ok(created) => succeeded(name, &created, &configs, &grant.changed_defaults()),
            Err(error) if is_placed => failed(name, Rejection::of_placement(&error)),
            Err(error) => failed(name, error.into()),
        }
    }
}

fn parse(
    topic: CreatableTopic,
    ids: BrokerIds,
    validate_only: bool,
    wait_max: Duration,
) -> Result<CreateTopic, Rejection> {
    let (partitions, replicas) = (topic.num_partitions, i32::from(topic.replication_factor));
    let placement = match topic.assignments.is_empty() {
        true => None,
        false if (partitions, replicas) == (CHOSEN_BY_CLUSTER, CHOSEN_BY_CLUSTER) => {
            Some(placement(topic.assignments, ids)?)
        }
        false => {
            let message = "with a manual assignment, the partition count and the replication factor must be -1";
            return Err(Rejection::new(Kafka::InvalidRequest, message));
        }
    };
    let mut configs = ConfigOverrides::new();
    for config in topic.configs {
        let Some(value) = config.value else {
            let message = format!("the setting '{}' has no value", config.name);
            return Err(Rejection::new(Kafka::InvalidConfig, message));
        };
        configs.insert(config.name, value);
    }
    Ok(CreateTopic {
        name: topic.name,
        partitions: positive(partitions).map_err(|()| {
            let message = format!("a topic cannot have {partitions} partitions; -1 means the default");
            Rejection::new(Kafka::InvalidPartitions, message)
        })?,
        replication_factor: positive(replicas).map_err(|()| {
            let message = format!("the replication factor cannot be {replicas}; -1 means the default");
            Rejection::new(Kafka::InvalidReplicationFactor, message)
        })?,
        placement,
        configs,
        validate_only,
        wait_max: Some(wait_max),
    })
}

/// Converts a positive count. Returns `None` if the client leaves the choice to the cluster.
fn positive(count: i32) -> Result<Option<u32>, ()> {
    match u32::try_from(count) {
        Ok(count) if count > 0 => Ok(Some(count)),
        _ if count == CHOSEN_BY_CLUSTER => Ok(None),
        _ => Err(()),
    }
}

/// Orders the replicas by partition. The partitions must be numbered 0, 1, 2 and so on.
fn placement(
    assignments: Vec<CreatableReplicaAssignment>,
    ids: BrokerIds,
) -> Result<Vec<Vec<NodeId>>, Rejection> {
    let count = assignments.len();
    let by_partition: BTreeMap<i32, Vec<i32>> =
        assignments.into_iter().map(|assignment| (assignment.partition_index, assignment.broker_ids)).gather();
    let is_complete = by_partition.len() == count && by_partition.keys().copied().eq((0..).take(count));
    if !is_complete {
        let message = "the assignment must contain each partition once, and the partitions must start at 0";
        return Err(Rejection::new(Kafka::InvalidReplicaAssignment, message));
    }
    by_partition.into_values().map(|brokers| replicas(brokers, ids)).collect()
}

/// Converts the broker ids of a partition's replicas.
pub(crate) fn replicas(brokers: Vec<i32>, ids: BrokerIds) -> Result<Vec<NodeId>, Rejection> {
    if brokers.is_empty() {
        let message = "the assignment has a partition without replicas";
        return Err(Rejection::new(Kafka::InvalidReplicaAssignment, message));
    }
    let node = |broker: i32| {
        let unknown =
            || Rejection::new(Kafka::InvalidReplicaAssignment, format!("there is no broker {broker}"));
        ids.node(broker).ok_or_else(unknown)
    };
    brokers.into_iter().map(node).collect()
}

fn succeeded(
    name: String,
    created: &CreatedTopic,
    configs: &ConfigOverrides,
    defaults: &ChangedDefaults,
) -> CreatableTopicResult {
    let configs = topic_configs(configs, defaults).into_iter().map(|entry| entry.of_created_topic());
    CreatableTopicResult {
        name,
        topic_id: created.id.map_or(Uuid::nil(), |id| id.0),
        num_partitions: wire_index(created.partitions),
        replication_factor: i16::try_from(created.replication_factor).unwrap_or(i16::MAX),
        configs: Some(configs.collect()),
        ..Default::default()
    }
}

fn failed(name: String, rejection: Rejection) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        error_code: rejection.code.code(),
        error_message: Some(rejection.message),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}
