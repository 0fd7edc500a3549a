//! Stores the messages of ordered queues as an idempotent producer (Q3). The queue's leader then refuses a batch that
//! overtakes an earlier one, and recognizes one that is sent again.

use std::time::Duration;

use bytes::Bytes;
use highwater_broker::BrokerError;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_proto::v1;
use highwater_proto::v1::produce_request::Data;
use highwater_records::{BatchBuilder, Header, RecordsError};
use highwater_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use tokio::time::{Instant, sleep};

use crate::length_limit::Reservations;
use crate::{QueueEngine, QueueTopic};
use highwater_gateway::leader_calls::{Effect, Payload};

/// Number of producers that wait for their next call. A new one for each call would push others out of the partition's
/// memory.
const IDLE_PRODUCERS_MAX: usize = 256;

/// Numbers the batches for one queue.
pub(crate) struct Producer {
    next: Stamp,
}

/// The place of a batch among those of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) sequence: Sequence,
}

impl Producer {
    pub(crate) fn new(id: ProducerId) -> Self {
        Self { next: Stamp { id, epoch: ProducerEpoch(0), sequence: Sequence(0) } }
    }

    /// Returns the stamp of the next batch.
    pub(crate) fn stamp(&mut self, messages: usize) -> Stamp {
        let stamp = self.next;
        self.next.sequence = stamp.sequence.plus(messages as i32);
        stamp
    }

    pub(crate) fn is_current(&self, stamp: Stamp) -> bool {
        stamp.epoch == self.next.epoch
    }

    /// Begins a new epoch, whose first batch fences all earlier ones. Returns false if none is left.
    pub(crate) fn restart(&mut self) -> bool {
        let Some(epoch) = self.next.epoch.0.checked_add(1) else { return false };
        (self.next.epoch, self.next.sequence) = (ProducerEpoch(epoch), Sequence(0));
        true
    }
}

impl Stamp {
    /// Builds a batch with this stamp.
    pub(crate) fn batch(self, records: Vec<v1::Record>, now: TimestampMs) -> Result<Data, BrokerError> {
        self.encode(records, now).map(Data::Batch)
    }

    pub(crate) fn encode(self, records: Vec<v1::Record>, now: TimestampMs) -> Result<Bytes, BrokerError> {
        let too_large = |error: RecordsError| BrokerError::new(ErrorCode::MessageTooLarge, error.to_string());
        let (mut builder, mut headers) = (BatchBuilder::new(), Vec::new());
        for record in records {
            headers.clear();
            headers.extend(record.headers.into_iter().map(|header| Header::new(header.key, header.value)));
            let timestamp = record.timestamp_ms.map_or(now, TimestampMs);
            builder
                .append(record.key.as_deref(), record.value.as_deref(), &headers, timestamp)
                .map_err(too_large)?;
        }
        let batch = builder.build_smallest_as(self.id, self.epoch, self.sequence).map_err(too_large)?;
        Ok(batch.into_bytes())
    }
}

impl QueueEngine {
    pub(crate) async fn new_producer(&self) -> Result<Producer, BrokerError> {
        let ids = self.0.broker.producer_ids();
        Ok(Producer::new(self.0.calls.patiently(move || ids.allocate()).await?.id))
    }

    /// Like [`QueueEngine::append`], but retries until `timeout` is over. A caller's own retry could store the messages
    /// twice, and the first attempt could arrive after later messages.
    pub(crate) async fn append_once(
        &self,
        topic: &QueueTopic,
        records: Vec<v1::Record>,
        places: &Reservations,
        timeout: Duration,
    ) -> Result<(), BrokerError> {
        let (shared, deadline) = (&*self.0, Instant::now() + timeout);
        let idle = shared.idle_producers.lock().pop();
        let mut producer = match idle {
            Some(idle) => idle,
            None => self.new_producer().await?,
        };
        let batch = producer.stamp(records.len()).encode(records, shared.broker.clock().latest())?;
        let append = self.append_until(topic, &batch, deadline);
        let appended = if places.is_empty() {
            append.await
        } else {
            // An abandoned append makes no further attempt, but the leader may have queued this one.
            let (engine, topic, copy, places) = (self.clone(), topic.clone(), batch.clone(), places.clone());
            let await_outcome = async move {
                let _ = engine.has_batch(&topic, copy).await;
                drop(places);
            };
            self.detached().run_or_follow_up(append, batch.len(), Box::pin(await_outcome)).await
        };
        // In a new epoch, the producer begins at 0 in whichever queue is next.
        let mut idle = shared.idle_producers.lock();
        if idle.len() < IDLE_PRODUCERS_MAX && producer.restart() {
            idle.push(producer);
        }
        appended
    }

    async fn append_until(
        &self,
        topic: &QueueTopic,
        batch: &Bytes,
        deadline: Instant,
    ) -> Result<(), BrokerError> {
        topic.check_writable()?;
        let (calls, partition) = (self.0.calls.leader_calls(), topic.partition_ref());
        let mut unknown = None;
        loop {
            let left = deadline.saturating_duration_since(Instant::now()).max(RETRY_INTERVAL);
            let Err(error) =
                calls.append(&partition, Payload::Batch(batch.clone()), Effect::Idempotent, left).await
            else {
                return Ok(());
            };
            if error.code == ErrorCode::Timeout {
                unknown = Some(error.clone());
            }
            // Until an attempt may have succeeded, the caller can retry safely, also on another node.
            if unknown.is_none() || !error.code.is_retriable() || Instant::now() >= deadline {
                return Err(unknown.unwrap_or(error));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
