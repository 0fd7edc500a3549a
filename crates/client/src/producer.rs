//! Producer: batches records by partition, preserves their order, retries without duplicates, and reports the
//! outcome of each record.
//!
//! Callers append records to the accumulator, and one task per producer sends them.
//! [`ProducerConfig::buffer_bytes`] bounds the memory used by buffered records.

mod accumulator;
mod batch;
mod buffer_limit;
mod config;
mod identity;
mod key_partitioner;
mod outcome;
mod partition_queue;
mod partition_route;
mod produce_stream;
mod produce_streams;
mod record;
mod requests;
mod sender;
mod status;
mod sticky_partition;
mod topic_cache;

use std::sync::Arc;

use highwater_proto::v1::TransactionHandle;
use highwater_types::Clock;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::JoinHandle;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::topic::TopicMetadata;

use accumulator::Accumulator;
use batch::BatchNumber;
use buffer_limit::BufferLimit;
use sender::Sender;
use status::ProducerStatus;
use topic_cache::TopicCache;

pub use config::ProducerConfig;
pub use highwater_records::{murmur2, partition_for_key};
pub use key_partitioner::{KeyPartitioner, Partitioner};
pub use record::{Delivered, Delivery, ProducerRecord};
pub use status::ProducerStats;

/// Sends records to any number of topics. Can be shared by reference or in an `Arc`.
///
/// Within a partition, records are appended in the order in which their `send` calls returned. To send all
/// buffered records before dropping a producer, call [`Producer::close`]. Otherwise, records that have not been
/// sent yet are discarded, and records in flight may or may not be appended.
///
/// Each batch goes to its partition's leader, over one stream per node. If a leader changes or fails,
/// unacknowledged batches are resent to the new leader in their original order. Other partitions are not
/// affected. No error is returned until the delivery timeout expires. With [`ProducerConfig::idempotence`]
/// (the default), retries never duplicate or reorder records. Without it, a batch whose response was lost may
/// be appended twice.
pub struct Producer {
    accumulator: Arc<Accumulator>,
    clock: Arc<dyn Clock>,
    config: ProducerConfig,
    buffer: BufferLimit,
    topics: Arc<TopicCache>,
    status: Arc<ProducerStatus>,
    done_below: watch::Receiver<BatchNumber>,
    sender: JoinHandle<()>,
    transaction: watch::Sender<Option<TransactionHandle>>,
}

/// What a record needs before it can be appended: the metadata of its topic, and buffer space.
type Prepared = (Arc<TopicMetadata>, OwnedSemaphorePermit);

impl Producer {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        config: ProducerConfig,
        transaction: Option<TransactionHandle>,
    ) -> Result<Self, ClientError> {
        config.check()?;
        let config = config.bounded();
        let accumulator =
            Arc::new(Accumulator::new(&config, transaction.is_some(), Arc::clone(&cluster.config.random)));
        let status = Arc::new(ProducerStatus::default());
        let (done, done_below) = watch::channel(BatchNumber::default());
        let (transaction, transactions) = watch::channel(transaction);
        let sender = Sender::new(
            Arc::clone(&accumulator),
            Arc::clone(&cluster),
            config.idempotence,
            transactions,
            Arc::clone(&status),
            done,
        );
        let buffer = BufferLimit::new(config.buffer_bytes);
        let clock = Arc::clone(&cluster.config.clock);
        let topics = Arc::new(TopicCache::new(cluster, config.metadata_age_max));
        let sender = tokio::spawn(sender.run());
        Ok(Self { accumulator, clock, config, buffer, topics, status, done_below, sender, transaction })
    }

    /// Sends further records within the next transaction. All earlier ones must have been acknowledged.
    pub(crate) fn continue_in(&self, transaction: TransactionHandle) {
        self.transaction.send_replace(Some(transaction));
    }

    /// Returns what the next flush would report, without waiting.
    pub(crate) fn take_failure(&self) -> Option<ClientError> {
        self.status.take_failure()
    }

    /// Queues a record for sending and returns a [`Delivery`], which reports the outcome. Waits for buffer
    /// space and, for the first record of a topic, for the topic's metadata. Never waits longer than the
    /// delivery timeout.
    ///
    /// Cancel-safe: if the future is dropped, nothing is sent.
    ///
    /// # Errors
    /// Returns an error immediately if the topic or partition does not exist, or if the record can never be
    /// sent. Returns [`ClientError::DeliveryTimeout`] if the wait exceeds the delivery timeout.
    pub async fn send(&self, topic: &str, record: ProducerRecord) -> Result<Delivery, ClientError> {
        // Let other tasks run now and then, even if the caller sends in a loop and never has to wait.
        consume_budget().await;
        if let Some((topic, memory)) = self.prepare_now(topic, &record) {
            match self.append(&topic, &record, memory) {
                Err(ClientError::NoSuchPartition { .. }) => {}
                outcome => return outcome,
            }
        }
        let (topic, memory) = self.prepare(topic, &record).await?;
        self.append(&topic, &record, memory)
    }

    /// Like [`Producer::send`], but returns an error instead of waiting. Use this to drop records or throttle
    /// their source when the buffer is full. The record is only borrowed, so you can retry with the same one.
    ///
    /// Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns [`ClientError::BufferFull`] if the buffer has no room for the record, and
    /// [`ClientError::TopicLoading`] until the topic's metadata has been loaded. To wait for the metadata, call
    /// [`Producer::partition_count`]. Both errors are retriable. Otherwise, returns the same errors as
    /// [`Producer::send`].
    pub fn try_send(&self, topic: &str, record: &ProducerRecord) -> Result<Delivery, ClientError> {
        let topic = self.topics.get_now(topic, self.status.topics_generation())?;
        let memory = self.buffer.try_reserve(record)?;
        self.append(&topic, record, memory)
    }

    /// Returns the number of partitions of a topic, querying the cluster if the topic is not cached. Useful
    /// for checking that a topic exists before sending the first record. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or if the cluster is unreachable for the whole delivery
    /// timeout.
    pub async fn partition_count(&self, topic: &str) -> Result<u32, ClientError> {
        let deadline = Instant::now() + self.config.delivery_timeout;
        self.topic(topic, deadline).await.map(|topic| topic.partitions)
    }

    /// Sends all buffered records immediately and waits until they have been acknowledged or have failed.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns the first failure since the previous flush.
    pub async fn flush(&self) -> Result<(), ClientError> {
        let target = self.accumulator.flush();
        let mut done_below = self.done_below.clone();
        done_below.wait_for(|done_below| *done_below >= target).await.map_err(|_| ClientError::Closed)?;
        self.status.take_failure().map_or(Ok(()), Err)
    }

    /// Flushes and closes the producer. If the future is dropped, records that have not been sent yet are
    /// discarded.
    ///
    /// # Errors
    /// Returns the same errors as [`Producer::flush`].
    pub async fn close(self) -> Result<(), ClientError> {
        let outcome = self.flush().await;
        self.accumulator.close();
        outcome
    }

    /// Returns counts of acknowledged records, failed records and acknowledged batches since the producer
    /// started.
    pub fn stats(&self) -> ProducerStats {
        self.status.stats()
    }

    /// Returns the error currently preventing the producer from sending, if any. Useful for showing users
    /// what the program is waiting for.
    pub fn last_error(&self) -> Option<ClientError> {
        self.status.last_error()
    }

    /// Returns the topic's metadata and buffer space for the record, or `None` if that needs a wait or fails. This is
    /// enough for most records, and a timeout for each of them would cost more than the record itself.
    fn prepare_now(&self, topic: &str, record: &ProducerRecord) -> Option<Prepared> {
        let topic = self.topics.find_fresh(topic, self.status.topics_generation())?;
        Some((topic, self.buffer.try_reserve(record).ok()?))
    }

    /// Like `prepare_now`, but waits for the metadata and the buffer space.
    async fn prepare(&self, topic: &str, record: &ProducerRecord) -> Result<Prepared, ClientError> {
        let deadline = Instant::now() + self.config.delivery_timeout;
        let topic = self.topic(topic, deadline).await?;
        let memory = self.buffer.reserve(record, deadline).await?;
        Ok((topic, memory.ok_or_else(|| self.timed_out(self.last_error()))?))
    }

    fn append(
        &self,
        topic: &TopicMetadata,
        record: &ProducerRecord,
        memory: OwnedSemaphorePermit,
    ) -> Result<Delivery, ClientError> {
        let chosen = record
            .partition
            .or_else(|| self.config.partitioner.partition(&topic.name, record, topic.partitions))
            .map(|partition| topic.check(partition))
            .transpose()
            // The partition may have been added since the metadata was loaded.
            .inspect_err(|_| self.topics.expire(&topic.name))?;
        let timestamp = record.timestamp.unwrap_or_else(|| self.clock.now());
        self.accumulator.append(topic, chosen, record, timestamp, memory)
    }

    async fn topic(&self, name: &str, deadline: Instant) -> Result<Arc<TopicMetadata>, ClientError> {
        let topic = self.topics.get(name, self.status.topics_generation(), deadline).await;
        topic.map_err(|error| if error.is_retriable() { self.timed_out(Some(error)) } else { error })
    }

    fn timed_out(&self, last_error: Option<ClientError>) -> ClientError {
        ClientError::delivery_timeout(self.config.delivery_timeout, false, last_error)
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.accumulator.close();
        self.sender.abort();
    }
}
