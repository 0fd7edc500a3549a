//! `AlterPartitionReassignments` and `ListPartitionReassignments`: move replicas to other nodes, and list the
//! moves in progress.

use std::collections::{BTreeMap, BTreeSet};

use highwater_gateway::{Grant, MovingPartition, PartitionRef, TopicRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};
use highwater_kafka_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};
use highwater_types::{Gather as _, NodeId};

use crate::create_topics::replicas;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;
use crate::metadata::wire_index;
use crate::rejection::{Rejection, outcome};

impl Handler {
    pub(crate) async fn alter_partition_reassignments(
        &self,
        call: &Call,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let grant = match call.cluster(to::AlterCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return AlterPartitionReassignmentsResponse {
                    error_code: denied.code.code(),
                    error_message: Some(denied.message),
                    ..Default::default()
                };
            }
        };
        let mut responses = Vec::with_capacity(request.topics.len());
        for ReassignableTopic { name, partitions } in request.topics {
            let results =
                self.reassign(&grant, &name, partitions, request.allow_replication_factor_change).await;
            let partitions = results.into_iter().map(|(partition_index, result)| {
                let (error_code, error_message) = outcome(result);
                ReassignablePartitionResponse { partition_index, error_code, error_message }
            });
            responses.push(ReassignableTopicResponse { name, partitions: partitions.collect() });
        }
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: request.allow_replication_factor_change,
            responses,
            ..Default::default()
        }
    }

    /// Starts and cancels reassignments for the partitions of one topic. Returns the result for each
    /// partition.
    async fn reassign(
        &self,
        grant: &Grant<'_, to::AlterCluster>,
        topic: &str,
        partitions: Vec<ReassignablePartition>,
        may_change_factor: bool,
    ) -> Vec<(i32, Result<(), Rejection>)> {
        let mut results = Vec::with_capacity(partitions.len());
        let mut moves = Vec::new();
        for ReassignablePartition { partition_index: index, replicas: wanted } in partitions {
            let partition = PartitionRef { topic: TopicRef::named(topic), index: partition_index(index) };
            match wanted.map(|brokers| replicas(brokers, self.options.ids)) {
                None => results.push((index, self.cancel_reassignment(grant, partition).await)),
                Some(Err(rejection)) => results.push((index, Err(rejection))),
                Some(Ok(wanted)) => match self.check_factor(grant, topic, &wanted, may_change_factor) {
                    Ok(()) => moves.push((index, (partition, wanted))),
                    Err(rejection) => results.push((index, Err(rejection))),
                },
            }
        }
        // Start all moves together, because a topic's replication factor can change only for all of its
        // partitions at once.
        let (indexes, moves): (Vec<i32>, Vec<_>) = moves.into_iter().unzip();
        match grant.assign_replicas(&moves).await {
            Ok(()) => results.extend(indexes.into_iter().map(|index| (index, Ok(())))),
            Err(error) if indexes.len() == 1 => {
                results.extend(indexes.into_iter().map(|index| (index, Err(Rejection::of_placement(&error)))));
            }
            // A single invalid move causes all of them to be rejected. Try each move separately, so that the
            // valid ones start.
            Err(_) => {
                for (index, one) in indexes.into_iter().zip(moves) {
                    let assigned = grant.assign_replicas(&[one]).await;
                    results.push((index, assigned.map_err(|error| Rejection::of_placement(&error))));
                }
            }
        }
        results
    }

    fn check_factor(
        &self,
        grant: &Grant<'_, to::AlterCluster>,
        topic: &str,
        wanted: &[NodeId],
        may_change: bool,
    ) -> Result<(), Rejection> {
        let current = grant.describe_topic(topic)?.summary.replication_factor;
        if may_change || u32::try_from(wanted.len()) == Ok(current) {
            return Ok(());
        }
        let message =
            format!("the topic has {current} replicas per partition, and the request must not change that");
        Err(Rejection::new(Kafka::InvalidReplicationFactor, message))
    }

    async fn cancel_reassignment(
        &self,
        grant: &Grant<'_, to::AlterCluster>,
        partition: PartitionRef,
    ) -> Result<(), Rejection> {
        let (_, cancelled) = grant.cancel_reassignments(Some(vec![partition])).await?;
        match cancelled.is_empty() {
            true => Err(Rejection::new(Kafka::NoReassignmentInProgress, "the partition is not being moved")),
            false => Ok(()),
        }
    }

    pub(crate) fn list_partition_reassignments(
        &self,
        call: &Call,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let grant = match call.cluster(to::DescribeCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return ListPartitionReassignmentsResponse {
                    error_code: denied.code.code(),
                    error_message: Some(denied.message),
                    ..Default::default()
                };
            }
        };
        let asked: Option<BTreeMap<String, BTreeSet<i32>>> = request.topics.map(|topics| {
            topics.into_iter().map(|topic| (topic.name, topic.partition_indexes.into_iter().gather())).gather()
        });
        let is_asked = |moving: &MovingPartition| {
            let Some(asked) = &asked else { return true };
            let index = wire_index(moving.partition.0);
            asked.get(&moving.topic).is_some_and(|indexes| indexes.contains(&index))
        };
        let mut topics: BTreeMap<String, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
        for moving in grant.moving_partitions().into_iter().filter(is_asked) {
            let leaving = moving.removing.iter().filter(|node| !moving.replicas.contains(node));
            let all: Vec<NodeId> = moving.replicas.iter().chain(leaving).copied().collect();
            topics.entry(moving.topic).or_default().push(OngoingPartitionReassignment {
                partition_index: wire_index(moving.partition.0),
                replicas: self.options.ids.brokers(&all),
                adding_replicas: self.options.ids.brokers(&moving.adding),
                removing_replicas: self.options.ids.brokers(&moving.removing),
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| OngoingTopicReassignment { name, partitions });
        ListPartitionReassignmentsResponse { topics: topics.collect(), ..Default::default() }
    }
}
