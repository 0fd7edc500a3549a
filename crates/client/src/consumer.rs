//! Consumer that reads partitions of a topic, batch by batch or record by record, and recovers from
//! connection failures.

mod assignment;
mod config;
mod offset_out_of_range;
mod partition_discovery;
mod record;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use highwater_types::{LogEnds, Offset, PartitionIndex};
use tokio_stream::Stream;

use crate::admin::Admin;
use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::group::PartitionLag;
use crate::reader::{ReadBatch, ReadError, ReadSet, Reader};

use assignment::Assignment;
use partition_discovery::PartitionDiscovery;
use record::OpenBatch;

pub use config::{ConsumerConfig, StartPosition};
pub use offset_out_of_range::OutOfRange;
pub use record::{ConsumedBatch, ConsumedRecord, Records};

/// Reads some or all partitions of a topic without joining a consumer group or committing offsets. You choose
/// the start position and can seek at any time.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # use highwater_client::{Client, NewTopic, ProducerConfig, ProducerRecord};
/// # let node = highwater_server::EmbeddedNode::in_memory().await?;
/// # let client = Client::in_process(node.dial())?;
/// # client.admin().create_topic(NewTopic::new("orders")).await?;
/// # let producer = client.producer(ProducerConfig::default())?;
/// # for order in ["one", "two", "three"] { producer.send("orders", ProducerRecord::value(order)).await?; }
/// # producer.close().await?;
/// use highwater_client::{ConsumerConfig, Offset, PartitionIndex, StartPosition};
/// use tokio_stream::StreamExt;
///
/// let config = ConsumerConfig::starting_at(StartPosition::Earliest);
/// let mut consumer = client.consumer("orders", &[], config).await?;
/// let mut records = consumer.records();
/// while let Some(consumed) = records.next().await {
///     let consumed = consumed?;
///     println!("{} at {}: {:?}", consumed.partition, consumed.record.offset, consumed.record.value);
/// #   if consumed.record.offset == Offset(2) { break; }
/// }
/// // Re-read from the second record.
/// consumer.seek(PartitionIndex(0), StartPosition::Offset(Offset(1)))?;
/// # assert_eq!(consumer.next_record().await?.expect("a record").record.offset, Offset(1));
/// # node.shutdown().await?;
/// # Ok(())
/// # }
/// ```
///
/// The consumer is a [`Stream`] of batches, and [`Consumer::records`] is a [`Stream`] of records. Both return
/// the records of each partition in order, without gaps or duplicates. The consumer reads ahead by at most
/// [`ConsumerConfig::credit_bytes`]. Dropping it stops reading.
///
/// Partitions are read from their leaders. If a leader changes or fails, the consumer switches to the new one
/// without returning an error. While a partition has no leader, the consumer keeps retrying for up to
/// [`ConsumerConfig::retry_for`].
///
/// An error in a partition stops only that partition, until you call [`Consumer::seek`] on it. The stream ends
/// when all partitions have stopped.
#[derive(Debug)]
pub struct Consumer {
    cluster: Arc<Cluster>,
    config: ConsumerConfig,
    reader: Reader,
    assignment: Assignment,
    open: Option<OpenBatch>,
    /// Checks for new partitions. Present only if the consumer reads all partitions of the topic.
    discovery: Option<PartitionDiscovery>,
}

impl Consumer {
    pub(crate) async fn start(
        cluster: Arc<Cluster>,
        topic: &str,
        partitions: &[PartitionIndex],
        config: ConsumerConfig,
    ) -> Result<Self, ClientError> {
        config.check()?;
        let config = config.bounded();
        let topic = cluster.topic(topic).await?;
        let set = Arc::new(ReadSet::default());
        let mut assignment = Assignment::new(Arc::clone(&set), topic.clone());
        assignment.assign(topic, partitions, config.start)?;
        let reader = Reader::start(Arc::clone(&cluster), config.reader(), set);
        let mut consumer = Self { cluster, config, reader, assignment, open: None, discovery: None };
        consumer.set_discovery(partitions.is_empty());
        Ok(consumer)
    }

    /// Returns the next batch, or `None` once all partitions have stopped. Waits while all partitions are
    /// paused. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if reading fails. An error that names a partition stops only that partition. Any
    /// other error stops the consumer.
    pub async fn next_batch(&mut self) -> Result<Option<ConsumedBatch>, ClientError> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await.transpose()
    }

    /// Returns the next record, or `None` once all partitions have stopped. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`Consumer::next_batch`].
    pub async fn next_record(&mut self) -> Result<Option<ConsumedRecord>, ClientError> {
        std::future::poll_fn(|context| self.poll_record(context)).await.transpose()
    }

    /// Returns a [`Stream`] of individual records. [`Consumer::next_batch`] is faster for many small records.
    pub fn records(&mut self) -> Records<'_> {
        Records(self)
    }

    /// Replaces the assigned partitions. An empty slice assigns all partitions, including future ones.
    /// Partitions that stay assigned keep their position and remain paused if they were paused. New partitions
    /// start at [`ConsumerConfig::start`], and so do all partitions of a topic that was deleted and recreated.
    ///
    /// Cancel-safe: if the future is dropped, nothing changes.
    ///
    /// # Errors
    /// Returns an error if the topic or a partition does not exist, or if no server is reachable. The
    /// assignment then stays unchanged.
    pub async fn assign(&mut self, partitions: &[PartitionIndex]) -> Result<(), ClientError> {
        let topic = self.cluster.topic(&self.assignment.topic().name).await?;
        let is_same = topic.id == self.assignment.topic().id;
        self.assignment.assign(topic, partitions, self.config.start)?;
        self.open.take_if(|open| !is_same || self.assignment.check(open.partition).is_err());
        self.set_discovery(partitions.is_empty());
        Ok(())
    }

    /// Moves to a different position in a partition. Also resumes the partition if it was paused or stopped by
    /// an error. Discards any records read ahead.
    ///
    /// # Errors
    /// Returns [`ClientError::NotAssigned`] if the partition is not assigned to this consumer.
    pub fn seek(&mut self, partition: PartitionIndex, to: StartPosition) -> Result<(), ClientError> {
        let partition = self.assignment.check(partition)?;
        self.open.take_if(|open| open.partition == partition);
        self.assignment.begin(partition, to);
        Ok(())
    }

    /// Moves to a different position (for example, a point in time) in all partitions. Equivalent to calling
    /// [`Consumer::seek`] on each partition.
    pub fn seek_all(&mut self, to: StartPosition) {
        self.open = None;
        for partition in self.assignment.indexes().to_vec() {
            self.assignment.begin(partition, to);
        }
    }

    /// Pauses a partition. Until [`Consumer::resume`] is called, the consumer neither returns the partition's
    /// records nor prefetches them.
    ///
    /// # Errors
    /// Returns [`ClientError::NotAssigned`] if the partition is not assigned to this consumer.
    pub fn pause(&mut self, partition: PartitionIndex) -> Result<(), ClientError> {
        let partition = self.assignment.check(partition)?;
        self.open.take_if(|open| open.partition == partition);
        self.assignment.pause(partition);
        Ok(())
    }

    /// Resumes a paused partition at its current position.
    ///
    /// # Errors
    /// Returns [`ClientError::NotAssigned`] if the partition is not assigned to this consumer.
    pub fn resume(&mut self, partition: PartitionIndex) -> Result<(), ClientError> {
        let partition = self.assignment.check(partition)?;
        self.assignment.resume(partition);
        Ok(())
    }

    /// Returns the assigned partitions in ascending order.
    pub fn partitions(&self) -> &[PartitionIndex] {
        self.assignment.indexes()
    }

    /// Returns the consumer's position in a partition: the offset after the last returned record, or the
    /// start offset if no record has been returned yet. Returns `None` until the cluster has reported the
    /// start offset.
    pub fn position(&self, partition: PartitionIndex) -> Option<Offset> {
        self.assignment.position(partition)
    }

    /// Returns the error currently preventing the consumer from reading, if any. Useful for showing users
    /// what the program is waiting for.
    pub fn last_error(&self) -> Option<ClientError> {
        self.reader.last_error()
    }

    /// Returns the position and lag of each partition, based on the last records received. Does not query the
    /// cluster.
    pub fn lag(&self) -> Vec<PartitionLag> {
        self.assignment.lag()
    }

    /// Asks the leaders where the assigned partitions end.
    pub(crate) fn log_ends(
        &self,
    ) -> impl Future<Output = Result<Vec<(PartitionIndex, LogEnds)>, ClientError>> + use<> {
        let (admin, topic, partitions) = (
            Admin::new(Arc::clone(&self.cluster)),
            Arc::clone(&self.assignment.topic().name),
            self.partitions().to_vec(),
        );
        async move {
            let ends = admin.log_ends(&topic, &partitions).await?;
            Ok(partitions.into_iter().zip(ends).collect())
        }
    }

    pub(crate) fn poll_record(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<ConsumedRecord, ClientError>>> {
        loop {
            if let Some(open) = &mut self.open
                && let Some((record, next)) = open.next()
            {
                let partition = open.partition;
                self.assignment.on_delivered(partition, next);
                return Poll::Ready(Some(Ok(ConsumedRecord { partition, record })));
            }
            self.open = None;
            match ready!(self.poll_read(context)) {
                // A batch without records only reports the partition's position.
                Some(Ok(batch)) if batch.records.is_empty() => {
                    self.assignment.on_delivered(batch.partition, batch.next_offset);
                }
                Some(Ok(batch)) => self.open = Some(OpenBatch::new(batch)),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
    }

    /// Returns the next batch from the reader without advancing the partition's position.
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<ConsumedBatch, ClientError>>> {
        self.add_new_partitions(context);
        while !self.assignment.is_over() {
            match ready!(self.reader.poll_next(context)) {
                Some(Ok(ReadBatch { id, records, next_offset, end })) => {
                    if let Some(partition) = self.assignment.of_cursor(id) {
                        let high_watermark = self.assignment.on_watermark(partition, end);
                        let batch = ConsumedBatch { partition, records, next_offset, high_watermark };
                        return Poll::Ready(Some(Ok(batch)));
                    }
                }
                Some(Err(ReadError { ids, error })) => {
                    match error.partition() {
                        Some(_) => self.assignment.end(&ids),
                        None => self.assignment.end_all(),
                    }
                    return Poll::Ready(Some(Err(error)));
                }
                None => break,
            }
        }
        Poll::Ready(None)
    }

    fn set_discovery(&mut self, has_all: bool) {
        let (cluster, topic) = (&self.cluster, &self.assignment.topic().name);
        let discovery =
            || PartitionDiscovery::new(Arc::clone(cluster), Arc::clone(topic), self.config.metadata_age_max);
        self.discovery = has_all.then(discovery);
    }

    /// Adds the topic's new partitions. They are read from the beginning, because they contain only records
    /// written after the consumer started.
    fn add_new_partitions(&mut self, context: &mut Context<'_>) {
        while let Some(discovery) = &mut self.discovery
            && let Poll::Ready(topic) = discovery.poll(context)
        {
            // Ignore the partitions of a recreated topic. Reads of the old topic return an error, and the
            // caller then decides whether to read the new topic.
            if topic.id == self.assignment.topic().id {
                // Cannot fail, since all of these partitions exist.
                let _ = self.assignment.assign(topic, &[], StartPosition::Earliest);
            }
        }
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumedBatch, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let batch = match self.open.take().and_then(OpenBatch::rest) {
            Some(rest) => Some(Ok(rest)),
            None => ready!(self.poll_read(context)),
        };
        if let Some(Ok(batch)) = &batch {
            self.assignment.on_delivered(batch.partition, batch.next_offset);
        }
        Poll::Ready(batch)
    }
}
