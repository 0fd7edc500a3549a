//! `ListTransactions`, `DescribeTransactions` and `WriteTxnMarkers`: what `kafka-transactions.sh` needs.

use std::collections::BTreeSet;

use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use highwater_kafka_wire::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionListing,
};
use highwater_kafka_wire::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use highwater_transactions::{Outcome, Phase, Status, Transaction};
use highwater_types::{ErrorCode, PartitionIndex, TimestampMs};

use crate::errors;
use crate::handler::Call;
use crate::metadata::wire_index;
use crate::topic_pattern::TopicPattern;
use crate::transactions::producer;

/// The states by which a Kafka client may filter. The last two never occur here.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
];

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Empty => "Empty",
        Phase::Ongoing => "Ongoing",
        Phase::Prepare(Outcome::Commit) => "PrepareCommit",
        Phase::Prepare(Outcome::Abort) => "PrepareAbort",
        Phase::Complete(Outcome::Commit) => "CompleteCommit",
        Phase::Complete(Outcome::Abort) => "CompleteAbort",
    }
}

/// Lists the ids that this node coordinates. Clients ask every node.
pub(crate) async fn list(
    call: &Call,
    request: ListTransactionsRequest,
    now: TimestampMs,
) -> ListTransactionsResponse {
    let failed = |code: Kafka| ListTransactionsResponse { error_code: code.code(), ..Default::default() };
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(TopicPattern::new).transpose() else {
        return failed(Kafka::InvalidRegularExpression);
    };
    let mut list = call.session.local_transactions().await;
    if !list.errors.is_empty() {
        return failed(Kafka::CoordinatorLoadInProgress);
    }
    let states = BTreeSet::from_iter(request.state_filters);
    let producers = BTreeSet::from_iter(request.producer_id_filters);
    list.transactions.retain(|Transaction { id, status, .. }| {
        (states.is_empty() || states.contains(state(status.phase)))
            && (producers.is_empty() || producers.contains(&status.producer.id().0))
            && (request.duration_filter < 0
                || now.0.saturating_sub(status.began_at.0) > request.duration_filter)
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
    });
    let listings = list.transactions.into_iter().map(|Transaction { id, status, .. }| TransactionListing {
        transactional_id: id,
        producer_id: status.producer.id().0,
        transaction_state: state(status.phase).to_owned(),
    });
    let unknown_state_filters = states.into_iter().filter(|name| !STATES.contains(&name.as_str())).collect();
    ListTransactionsResponse {
        transaction_states: listings.collect(),
        unknown_state_filters,
        ..Default::default()
    }
}

pub(crate) async fn describe(
    call: &Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut response = DescribeTransactionsResponse::default();
    // Each id only once, because a small request could otherwise cause a huge response.
    for transactional_id in BTreeSet::from_iter(request.transactional_ids) {
        let described =
            async { call.session.grant(to::DescribeTransaction, &transactional_id)?.describe().await };
        response.transaction_states.push(match described.await {
            Ok((transaction, partitions)) => {
                transaction_state(transactional_id, &transaction.status, &partitions)
            }
            Err(error) => {
                let is_unknown = error.code == ErrorCode::UnknownTransactionalId;
                let code = if is_unknown { Kafka::TransactionalIdNotFound } else { errors::group_code(&error) };
                TransactionState { error_code: code.code(), transactional_id, ..Default::default() }
            }
        });
    }
    response
}

/// `partitions` must be ordered by topic.
fn transaction_state(
    transactional_id: String,
    status: &Status,
    partitions: &[(String, PartitionIndex)],
) -> TransactionState {
    let topics = partitions.chunk_by(|(topic, _), (next, _)| topic == next).map(|of_topic| {
        let (topic, _) = &of_topic[0];
        TopicData {
            topic: topic.clone(),
            partitions: of_topic.iter().map(|(_, index)| wire_index(index.0)).collect(),
        }
    });
    let began_at = if status.phase == Phase::Empty { TimestampMs::NONE } else { status.began_at };
    TransactionState {
        error_code: Kafka::None.code(),
        transactional_id,
        transaction_state: state(status.phase).to_owned(),
        transaction_timeout_ms: i32::try_from(status.timeout_ms).unwrap_or(i32::MAX),
        transaction_start_time_ms: began_at.0,
        producer_id: status.producer.id().0,
        producer_epoch: status.producer.epoch().0,
        topics: topics.collect(),
    }
}

/// Only aborts. A commit needs all records of the transaction, and only its producer knows whether they have arrived.
pub(crate) async fn write_markers(call: &Call, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let grant = call.cluster(to::AlterCluster);
    let mut markers = Vec::new();
    for marker in request.markers {
        let code = match &grant {
            Err(denied) => denied.code,
            Ok(_) if marker.transaction_result => Kafka::InvalidRequest,
            Ok(grant) => {
                let aborted =
                    grant.abort_transaction_of(producer(marker.producer_id, marker.producer_epoch)).await;
                aborted.map_or_else(|error| errors::read_code(&error), |()| Kafka::None)
            }
        };
        let topics = marker.topics.into_iter().map(|topic| {
            let result =
                |partition_index| WritableTxnMarkerPartitionResult { partition_index, error_code: code.code() };
            WritableTxnMarkerTopicResult {
                name: topic.name,
                partitions: topic.partition_indexes.into_iter().map(result).collect(),
            }
        });
        markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.collect() });
    }
    WriteTxnMarkersResponse { markers }
}
