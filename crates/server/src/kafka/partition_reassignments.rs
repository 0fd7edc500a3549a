//! `AlterPartitionReassignments` and `ListPartitionReassignments`: move replicas to other nodes, and list the
//! moves in progress.

use std::collections::{BTreeMap, BTreeSet};

use highwater_broker::{MovingPartition, PartitionRef, TopicRef};
use highwater_kafka::ErrorCode as Kafka;
use highwater_kafka::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};
use highwater_kafka::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};
use highwater_types::NodeId;

use super::create_topics::replicas;
use super::handler::Handler;
use super::list_offsets::partition_index;
use super::metadata::wire_index;
use super::rejection::{Rejection, outcome};

impl Handler {
    pub(super) async fn alter_partition_reassignments(
        &self,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let mut responses = Vec::with_capacity(request.topics.len());
        for ReassignableTopic { name, partitions } in request.topics {
            let results = self.reassign(&name, partitions, request.allow_replication_factor_change).await;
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
        topic: &str,
        partitions: Vec<ReassignablePartition>,
        may_change_factor: bool,
    ) -> Vec<(i32, Result<(), Rejection>)> {
        let mut results = Vec::with_capacity(partitions.len());
        let mut moves = Vec::new();
        for ReassignablePartition { partition_index: index, replicas: wanted } in partitions {
            let partition = PartitionRef { topic: TopicRef::named(topic), index: partition_index(index) };
            match wanted.map(|brokers| replicas(brokers, self.options.ids)) {
                None => results.push((index, self.cancel_reassignment(partition).await)),
                Some(Err(rejection)) => results.push((index, Err(rejection))),
                Some(Ok(wanted)) => match self.check_factor(topic, &wanted, may_change_factor) {
                    Ok(()) => moves.push((index, (partition, wanted))),
                    Err(rejection) => results.push((index, Err(rejection))),
                },
            }
        }
        // Start all moves together, because a topic's replication factor can change only for all of its
        // partitions at once.
        let (indexes, moves): (Vec<i32>, Vec<_>) = moves.into_iter().unzip();
        match self.broker.admin().assign_replicas(&moves).await {
            Ok(()) => results.extend(indexes.into_iter().map(|index| (index, Ok(())))),
            Err(error) if indexes.len() == 1 => {
                results.extend(indexes.into_iter().map(|index| (index, Err(Rejection::of_placement(&error)))));
            }
            // A single invalid move causes all of them to be rejected. Try each move separately, so that the
            // valid ones start.
            Err(_) => {
                for (index, one) in indexes.into_iter().zip(moves) {
                    let assigned = self.broker.admin().assign_replicas(&[one]).await;
                    results.push((index, assigned.map_err(|error| Rejection::of_placement(&error))));
                }
            }
        }
        results
    }

    fn check_factor(&self, topic: &str, wanted: &[NodeId], may_change: bool) -> Result<(), Rejection> {
        let current = self.broker.topics().describe(topic, false)?.summary.replication_factor;
        if may_change || u32::try_from(wanted.len()) == Ok(current) {
            return Ok(());
        }
        let message =
            format!("the topic has {current} replicas per partition, and the request must not change that");
        Err(Rejection::new(Kafka::InvalidReplicationFactor, message))
    }

    async fn cancel_reassignment(&self, partition: PartitionRef) -> Result<(), Rejection> {
        let (_, cancelled) = self.broker.admin().cancel_reassignments(Some(vec![partition])).await?;
        match cancelled.is_empty() {
            true => Err(Rejection::new(Kafka::NoReassignmentInProgress, "the partition is not being moved")),
            false => Ok(()),
        }
    }

    pub(super) fn list_partition_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let asked: Option<BTreeMap<String, BTreeSet<i32>>> = request.topics.map(|topics| {
            topics
                .into_iter()
                .map(|topic| (topic.name, topic.partition_indexes.into_iter().collect()))
                .collect()
        });
        let is_asked = |moving: &MovingPartition| {
            let Some(asked) = &asked else { return true };
            let index = wire_index(moving.partition.0);
            asked.get(&moving.topic).is_some_and(|indexes| indexes.contains(&index))
        };
        let mut topics: BTreeMap<String, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
        for moving in self.broker.admin().moving_partitions().into_iter().filter(is_asked) {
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
