//! `AddPartitionsToTxn`, `AddOffsetsToTxn` and `EndTxn`: what a transactional producer asks its coordinator.

use highwater_gateway::{PartitionRef, TopicRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use highwater_kafka_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopicResult,
};
use highwater_kafka_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use highwater_transactions::{End, Ended, Outcome, Producer};
use highwater_types::{ProducerEpoch, ProducerId};

use crate::errors::{self, transaction_code};
use crate::handler::Call;
use crate::list_offsets::partition_index;

/// First version of `EndTxn` after which the producer has a new epoch (KIP-890).
const ENDS_EPOCH_SINCE: i16 = 5;

pub(crate) fn producer(id: i64, epoch: i16) -> Producer {
    Producer::new(ProducerId(id), ProducerEpoch(epoch))
}

/// Adds all partitions or none.
pub(crate) async fn add_partitions(
    call: &Call,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    // Has an entry for each partition in the request, unless the client may not use the id.
    let mut refusals = Vec::new();
    let added = async {
        let grant = call.session.grant(to::Transact, &request.transactional_id)?;
        let mut additions = Vec::new();
        for topic in &request.topics {
            for index in &topic.partitions {
                let partition =
                    PartitionRef { topic: TopicRef::named(&topic.name), index: partition_index(*index) };
                let checked = grant.check_partition(&partition);
                refusals.push(checked.as_ref().err().map(errors::code));
                additions.extend(checked.ok());
            }
        }
        if additions.len() < refusals.len() {
            return Ok(Kafka::OperationNotAttempted);
        }
        let producer = producer(request.producer_id, request.producer_epoch);
        grant.add(producer, additions, call.connection).await.map(|()| Kafka::None)
    };
    let code = added.await.unwrap_or_else(|error| transaction_code(call, &error));
    let mut refusals = refusals.into_iter();
    let results = request.topics.into_iter().map(|topic| {
        let results = topic.partitions.into_iter().map(|partition_index| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: refusals.next().flatten().unwrap_or(code).code(),
        });
        AddPartitionsToTxnTopicResult { name: topic.name, results_by_partition: results.collect() }
    });
    AddPartitionsToTxnResponse { results_by_topic: results.collect(), ..Default::default() }
}

pub(crate) async fn add_offsets(call: &Call, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let added = async {
        let grant = call.session.grant(to::Transact, &request.transactional_id)?;
        let group = grant.check_group(&request.group_id)?;
        grant.add(producer(request.producer_id, request.producer_epoch), vec![group], call.connection).await
    };
    let code = added.await.map_or_else(|error| transaction_code(call, &error), |()| Kafka::None);
    AddOffsetsToTxnResponse { error_code: code.code(), ..Default::default() }
}

/// Returns `None` if the connection must be closed, so that a client that still waits asks again on a new one.
pub(crate) async fn end(call: &Call, request: EndTxnRequest) -> Option<EndTxnResponse> {
    let end = End {
        producer: producer(request.producer_id, request.producer_epoch),
        outcome: Outcome::from_commit_flag(request.committed),
        ends_epoch: call.version.number >= ENDS_EPOCH_SINCE,
        awaits_markers: false,
    };
    let ended = async {
        call.session
            .grant(to::Transact, &request.transactional_id)?
            .end_on_connection(end, call.connection)
            .await
    };
    match ended.await {
        Ok(Ended::StaleConnection) => None,
        Ok(Ended::Next(next)) => Some(EndTxnResponse {
            producer_id: next.id().0,
            producer_epoch: next.epoch().0,
            ..Default::default()
        }),
        Err(error) => {
            Some(EndTxnResponse { error_code: transaction_code(call, &error).code(), ..Default::default() })
        }
    }
}
