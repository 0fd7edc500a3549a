//! `CreatePartitions`: adds partitions to topics.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_gateway::{AddPartitions, TopicRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use highwater_types::limits::KAFKA_CHANGES_AT_ONCE;

use crate::create_topics::replicas;
use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, duplicate, outcome, remove_duplicates, timeout};

impl Handler {
    pub(crate) async fn create_partitions(
        &self,
        call: &Call,
        mut request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let wait_max = timeout(request.timeout_ms);
        let twice = remove_duplicates(&mut request.topics, |topic| &topic.name);
        let added = request.topics.into_iter().map(|topic| async {
            let name = topic.name.clone();
            let added = self.add_partitions(call, topic, request.validate_only, wait_max).await;
            result(name, added)
        });
        let mut results: Vec<CreatePartitionsTopicResult> =
            stream::iter(added).buffered(KAFKA_CHANGES_AT_ONCE).collect().await;
        results.extend(twice.into_iter().map(|name| result(name, Err(duplicate()))));
        CreatePartitionsResponse { results, ..Default::default() }
    }

    async fn add_partitions(
        &self,
        call: &Call,
        topic: CreatePartitionsTopic,
        validate_only: bool,
        wait_max: Duration,
    ) -> Result<(), Rejection> {
        let grant = call.session.grant_change(to::AddPartitions, &topic.name, validate_only)?;
        let before = grant.partition_count().unwrap_or_default();
        let total = u32::try_from(topic.count).unwrap_or_default();
        let placement = match topic.assignments {
            None => None,
            Some(assignments) if assignments.len() as u64 == u64::from(total.saturating_sub(before)) => {
                let placed =
                    assignments.into_iter().map(|assignment| replicas(assignment.broker_ids, self.options.ids));
                Some(placed.collect::<Result<Vec<_>, _>>()?)
            }
            Some(assignments) => {
                let message = format!(
                    "the topic has {before} partitions and would get {total}, but the request assigns the replicas of {}",
                    assignments.len()
                );
                return Err(Rejection::new(Kafka::InvalidReplicaAssignment, message));
            }
        };
        let is_placed = placement.is_some();
        let topic = TopicRef::named(topic.name);
        let add = AddPartitions { topic, total, placement, validate_only, wait_max: Some(wait_max) };
        match grant.add_partitions(add).await {
            Ok(_) => Ok(()),
            Err(error) if is_placed => Err(Rejection::of_placement(&error)),
            Err(error) => Err(error.into()),
        }
    }
}

fn result(name: String, added: Result<(), Rejection>) -> CreatePartitionsTopicResult {
    let (error_code, error_message) = outcome(added);
    CreatePartitionsTopicResult { name, error_code, error_message }
}
