//! `Produce`: appends one batch to each partition in the request.
//!
//! `acks=1` is treated like `acks=all`: a batch is acknowledged once it is below the high watermark, and
//! therefore on a majority of the replicas.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use highwater_gateway::quotas::Counted;
use highwater_gateway::{
    BrokerError, FirstSequence, InTransaction, PendingProduce, Produced, Submission, TopicRef, TopicWriter,
};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use highwater_types::limits::{PRODUCE_TIMEOUT_MS_DEFAULT, PRODUCE_TIMEOUT_MS_MAX};
use highwater_types::{ErrorCode, Sequence, TimestampMs, TopicId};
use tokio::time::Instant;
use uuid::Uuid;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::leader_hint::CurrentLeader;
use crate::list_offsets::partition_index;
use crate::metadata::wire_index;
use crate::rejected_producers::{ProducerBatch, UNKNOWN_TOPIC};

/// Value of `acks` with which a client waits for the replicas.
const ACKS_ALL: i16 = -1;
/// Time that a batch with `acks=all` has to reach the log, even if the request has a shorter timeout.
const APPEND_TIMEOUT_MS_MIN: u64 = 1000;
/// A request with this many batches waits in the partitions' queues until the connection's earlier requests are
/// answered, as every request does in Kafka. The requests behind it then share its rounds of replication, so a node
/// gets more efficient as it falls behind. Smaller requests gain more from overlapping.
const HELD_BATCHES_MIN: usize = 8;

/// First version that needs no `AddPartitionsToTxn` (KIP-890).
const ENLISTS_SINCE: i16 = 12;
/// Reason for rejecting a batch that is not allowed to be its producer's first one.
const NOT_FIRST: &str = "the partition does not know this producer, and an earlier batch may still be missing; send the batches again, in order";
/// Reason for rejecting a batch whose predecessor may still be retried.
const OVERTAKES: &str =
    "an earlier batch of this producer has not been stored; send the batches again, in order";
/// Reason for rejecting all batches of a topic.
const NOT_ALLOWED: &str = "the user has no right to write to this topic, or to use this transactional id";

/// A request's batches, queued in their partitions.
pub(crate) struct SubmittedProduce {
    topics: Vec<SubmittedTopic>,
    /// `None` unless the batches are held.
    held_since: Option<Instant>,
}

struct SubmittedTopic {
    name: String,
    id: Uuid,
    partitions: Vec<SubmittedBatch>,
}

struct SubmittedBatch {
    index: i32,
    /// `None` unless the producer is idempotent.
    producer: Option<ProducerBatch>,
    state: BatchState,
}

enum BatchState {
    /// Not queued yet; see [`Submission::Waiting`]. Occurs only within [`Handler::submit_produce`].
    Waiting(TopicRef, BoxFuture<'static, Result<PendingProduce, BrokerError>>),
    Queued(TopicRef, PendingProduce),
    /// Rejected by the broker.
    Failed(TopicRef, BrokerError),
    /// Rejected before it reached the broker.
    Invalid(Kafka, &'static str),
}

impl SubmittedProduce {
    fn batches(&mut self) -> impl Iterator<Item = &mut SubmittedBatch> {
        self.topics.iter_mut().flat_map(|topic| &mut topic.partitions)
    }

    fn release(&mut self) {
        self.batches().for_each(|batch| batch.state.release());
    }

    /// The batches wait together, so that the waits do not add up, and a transaction's partitions share an entry of the
    /// coordinator's log.
    async fn wait_until_queued(&mut self) {
        let mut waits = Vec::new();
        for batch in self.batches() {
            if batch.state.is_waiting() {
                waits.push(batch.state.wait_until_queued());
            }
        }
        join_all(waits).await;
    }
}

impl BatchState {
    fn new(topic: TopicRef, submission: Result<Submission, BrokerError>) -> Self {
        match submission {
            Ok(Submission::Waiting(queued)) => Self::Waiting(topic, queued),
            Ok(Submission::Queued(pending)) => Self::Queued(topic, pending),
            Err(error) => Self::Failed(topic, error),
        }
    }

    fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting(..))
    }

    async fn wait_until_queued(&mut self) {
        if let Self::Waiting(topic, queued) = self {
            let submission = queued.await.map(Submission::Queued);
            *self = Self::new(topic.clone(), submission);
        }
    }

    fn release(&mut self) {
        if let Self::Queued(_, pending) = self {
            pending.release();
        }
    }
}

impl Handler {
    /// Queues the batches in a request. When this function returns, their order in the log is fixed.
    pub(crate) async fn submit_produce(
        &self,
        call: &Call,
        request: ProduceRequest,
        counted: Counted,
    ) -> SubmittedProduce {
        let rejected = reject_all(&request);
        let deadline = Instant::now() + timeout_of(&request);
        let is_announced = call.version.number < ENLISTS_SINCE;
        // Some clients send an empty id instead of none.
        let transaction =
            request.transactional_id.filter(|id| !id.is_empty()).map(|id| InTransaction { id, is_announced });
        let batch_count: usize = request.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
        let is_held = batch_count >= HELD_BATCHES_MIN;
        let mut has_waiting = false;
        let mut topics = Vec::with_capacity(request.topic_data.len());
        for TopicProduceData { name, topic_id, partition_data } in request.topic_data {
            let writer = match self.topic_ref(&name, topic_id) {
                Ok(topic) => call
                    .session
                    .writer(topic, transaction.clone(), counted)
                    .map_err(|error| (errors::produce_code(&error), NOT_ALLOWED)),
                Err(code) => Err((code, "no topic has this id")),
            };
            let mut partitions = Vec::with_capacity(partition_data.len());
            for PartitionProduceData { index, records } in partition_data {
                let batch = records.unwrap_or_default();
                let producer = ProducerBatch::of(&batch);
                let mut state = match (rejected, &writer) {
                    (Some((code, reason)), _) => BatchState::Invalid(code, reason),
                    (None, Err((code, reason))) => BatchState::Invalid(*code, reason),
                    (None, Ok(writer)) => {
                        let submission =
                            self.submit_batch(call, writer, index, batch, producer, deadline).await;
                        BatchState::new(writer.topic().clone(), submission)
                    }
                };
                if !is_held {
                    state.release();
                }
                has_waiting |= state.is_waiting();
                partitions.push(SubmittedBatch { index, producer, state });
            }
            topics.push(SubmittedTopic { name, id: topic_id, partitions });
        }
        let mut submitted = SubmittedProduce { topics, held_since: is_held.then(Instant::now) };
        if has_waiting {
            // A partition without a majority must not hold up the others.
            if transaction.is_none() {
                submitted.release();
            }
            submitted.wait_until_queued().await;
        }
        submitted
    }

    /// Hands a batch to its partition.
    async fn submit_batch(
        &self,
        call: &Call,
        writer: &TopicWriter<'_>,
        index: i32,
        batch: Bytes,
        producer: Option<ProducerBatch>,
        deadline: Instant,
    ) -> Result<Submission, BrokerError> {
        let partition = writer.partition(partition_index(index));
        let topic = writer.topic();
        let location = partition.location();
        let resumes =
            |batch: &ProducerBatch| batch.sequence != Sequence(0) && !location.knows_producer(batch.producer);
        let first = match producer.filter(resumes) {
            None => FirstSequence::Zero,
            // Older clients continue their sequence over transactions, also in a topic that was created again.
            Some(producer) if producer.is_transactional && call.version.number >= ENLISTS_SINCE => {
                FirstSequence::OfTransaction
            }
            Some(producer) => {
                call.wait_for_earlier_produces().await;
                let term = location.term_after_other_leader();
                match self.rejected_producers.lock().may_overtake(producer, &topic.name, index, term) {
                    true => FirstSequence::Zero,
                    false => FirstSequence::Any,
                }
            }
        };
        partition.submit(batch, first, call.memory.clone(), deadline)
    }

    /// Waits until every batch in a request is committed or has failed. Call this for one request at a time,
    /// in the order in which the requests were submitted.
    pub(crate) async fn produce_response(
        &self,
        call: &Call,
        mut submitted: SubmittedProduce,
    ) -> ProduceResponse {
        if let Some(queued_at) = submitted.held_since {
            call.rounds.begin(queued_at).await;
        }
        submitted.release();
        let mut response = ProduceResponse::default();
        for SubmittedTopic { name, id, partitions } in submitted.topics {
            let mut partition_responses = Vec::with_capacity(partitions.len());
            // The last batch usually commits last. Waiting for it first saves a wake-up for each of the others.
            for batch in partitions.into_iter().rev() {
                partition_responses
                    .push(self.batch_response(call, &name, batch, &mut response.node_endpoints).await);
            }
            partition_responses.reverse();
            response.responses.push(TopicProduceResponse { name, topic_id: id, partition_responses });
        }
        if submitted.held_since.is_some() {
            call.rounds.note_complete();
        }
        response
    }

    async fn batch_response(
        &self,
        call: &Call,
        name: &str,
        batch: SubmittedBatch,
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> PartitionProduceResponse {
        let SubmittedBatch { index, producer, state } = batch;
        let note_rejection = |topic: &str, term| {
            producer
                .into_iter()
                .for_each(|producer| self.rejected_producers.lock().add(producer, topic, index, term));
        };
        let (topic, mut error) = match state {
            BatchState::Waiting(..) => {
                unreachable!("`submit_produce` waits until each batch is queued or rejected")
            }
            BatchState::Queued(topic, pending) => match pending.await {
                Ok(produced) => return succeeded(index, &produced),
                Err(error) => (topic, error),
            },
            BatchState::Failed(topic, error) => (topic, error),
            BatchState::Invalid(code, reason) => {
                note_rejection(if code == Kafka::UnknownTopicId { UNKNOWN_TOPIC } else { name }, None);
                return failed(index, code, reason.to_owned());
            }
        };
        // Only a leader checks sequences. After any other error, the client may turn to another node.
        let term = match error.code {
            ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducerId => {
                call.session.term_after_other_leader(&topic, partition_index(index))
            }
            _ => None,
        };
        let may_overtake = producer
            .is_some_and(|batch| self.rejected_producers.lock().may_overtake(batch, &topic.name, index, term));
        note_rejection(&topic.name, term);
        Box::pin(self.wait_for_successor(&mut error)).await;
        let (code, reason) = match error.code {
            ErrorCode::OutOfOrderSequence if may_overtake => (errors::SEND_AGAIN, OVERTAKES.to_owned()),
            ErrorCode::UnknownProducerId => (errors::produce_code(&error), NOT_FIRST.to_owned()),
            _ => (errors::produce_code(&error), error.to_string()),
        };
        // After a sequence error, clients use the log start to find out whether retention has caused it.
        let log_start = call.session.log_start(&topic, partition_index(index));
        PartitionProduceResponse {
            log_start_offset: log_start.map_or(-1, |offset| offset.0),
            current_leader: self.producer_leader(&error, endpoints),
            record_errors: record_errors(&error),
            ..failed(index, code, reason)
        }
    }

    /// Returns the leader to which the client should send the batch after this error, and adds the leader's
    /// address to the endpoints (KIP-951).
    fn producer_leader(&self, error: &BrokerError, endpoints: &mut Vec<NodeEndpoint>) -> LeaderIdAndEpoch {
        let Some(CurrentLeader { broker, epoch }) = self.leader_after(error) else {
            return LeaderIdAndEpoch::default();
        };
        let node_id = self.options.ids.broker(broker.node);
        if endpoints.iter().all(|endpoint| endpoint.node_id != node_id) {
            let port = i32::from(broker.port);
            endpoints.push(NodeEndpoint { node_id, host: broker.host, port, rack: broker.rack });
        }
        LeaderIdAndEpoch { leader_id: node_id, leader_epoch: epoch.0 }
    }

    /// Returns the topic that a request refers to, either by name or by id.
    pub(crate) fn topic_ref(&self, name: &str, id: Uuid) -> Result<TopicRef, Kafka> {
        if id.is_nil() {
            return Ok(TopicRef::named(name));
        }
        let id = TopicId(id);
        let name = self.gateway.cluster().topic_name(id).ok_or(Kafka::UnknownTopicId)?;
        Ok(TopicRef { name, id: Some(id) })
    }
}

/// Returns the time after which the batches of a request fail. Kafka always appends a batch, and uses the request's
/// timeout only to wait for the followers.
fn timeout_of(request: &ProduceRequest) -> Duration {
    let min = if request.acks == ACKS_ALL { APPEND_TIMEOUT_MS_MIN } else { PRODUCE_TIMEOUT_MS_DEFAULT };
    Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0).clamp(min, PRODUCE_TIMEOUT_MS_MAX))
}

/// Returns the error for a request that must be rejected as a whole.
fn reject_all(request: &ProduceRequest) -> Option<(Kafka, &'static str)> {
    (!(-1..=1).contains(&request.acks)).then_some((Kafka::InvalidRequiredAcks, "acks must be 0, 1 or all (-1)"))
}

/// Returns whether any batch in the request failed.
pub(crate) fn has_error(response: &ProduceResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.any(|partition| partition.error_code != Kafka::None.code())
}

fn succeeded(index: i32, produced: &Produced) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: produced.base_offset.0,
        log_append_time_ms: produced.log_append_time.unwrap_or(TimestampMs::NONE).0,
        log_start_offset: produced.log_start.0,
        ..Default::default()
    }
}

/// Lists the invalid records in a batch, so that the producer can resend the valid ones.
fn record_errors(error: &BrokerError) -> Vec<BatchIndexAndErrorMessage> {
    let record = |index: &u32| BatchIndexAndErrorMessage {
        batch_index: wire_index(*index),
        batch_index_error_message: Some(error.to_string()),
    };
    error.invalid_records.iter().map(record).collect()
}

fn failed(index: i32, code: Kafka, message: String) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: code.code(),
        base_offset: -1,
        error_message: Some(message),
        ..Default::default()
    }
}
