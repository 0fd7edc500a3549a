//! Stream queues: logs that each consumer reads from a position of its own.
//!
//! A stream has no share group and no upkeep. An acknowledgement only frees a place at its consumer, and only the
//! settings of the topic delete messages.

mod consumer_counts;
mod filter;
mod reader;
mod start;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_consumer_groups::share::{PartitionLog, QueueLength, ShareBacklog};
use highwater_gateway::to;
use highwater_routing::Queue;
use highwater_types::ErrorCode;
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use tokio::sync::mpsc;
use tokio::time::timeout;

pub(crate) use self::consumer_counts::ConsumerCounts;
pub use self::filter::StreamFilter;
use self::reader::Reader;
pub use self::start::StreamStart;
use crate::engine::Shared;
use crate::leader_calls::{Extent, find_ends, find_extent};
use crate::record_source::Source;
use crate::{Consumer, ConsumerOptions, QueueEngine, QueueGrant, QueueSession, QueueTopic};

/// The header with the offset of a delivered message, and the argument with which a consumer chooses its first one.
pub const STREAM_OFFSET: &str = "x-stream-offset";
/// A leader normally knows the ends of its log at once. One without a quorum must not hold up the metrics.
const OWN_LOG_TIMEOUT: Duration = Duration::from_millis(200);

impl QueueSession {
    /// Adds a consumer to a stream. Of the `options`, only the capacity and the shared places apply. On return, the
    /// start is fixed, so the consumer misses no message that is published later.
    ///
    /// # Errors
    /// Returns an error if the stream was deleted, or has had no leader for some seconds.
    pub fn consume_stream<'a>(
        &'a self,
        stream: &'a QueueGrant<to::Consume>,
        options: ConsumerOptions,
        start: StreamStart,
        filter: Option<StreamFilter>,
    ) -> BoxFuture<'a, Result<Consumer, BrokerError>> {
        Box::pin(async move {
            let Shared { broker, forwarding, memory, stream_consumers, .. } = &*self.engine.0;
            let source = Source::new(Arc::clone(broker), forwarding.clone(), stream.topic(), memory.clone());
            let position = source.leader_calls().repeat(ELECTION_PATIENCE_LONG, || start.find(&source)).await?;
            let counted = stream_consumers.add(&source.queue);
            // With room for one batch, a frozen client keeps little in memory.
            let (batches, received) = mpsc::channel(1);
            let (consumer, feed) = Consumer::without_group(received, options);
            let mut reader = Reader::new(source, position, filter, feed);
            let (queues, stream) = (self.clone(), stream.clone());
            tokio::spawn(async move {
                let failure = tokio::select! {
                    biased;
                    () = batches.closed() => None,
                    () = queues.engine.0.stopping.cancelled() => None,
                    read = reader.run(&batches) => read.err(),
                    deleted = queues.deletion_of(&stream) => Some(deleted),
                };
                drop((counted, reader));
                if let Some(error) = failure {
                    drop(batches.send(Err(error)).await);
                }
            });
            Ok(consumer)
        })
    }

    /// Waits until a stream is deleted. Its topic may stay, so reading does not tell.
    async fn deletion_of(&self, stream: &QueueGrant<to::Consume>) -> BrokerError {
        let (mut changes, name) = (self.watch(), &stream.queue().name);
        let exists = || self.queues().known_queue(name).map(QueueTopic::from) == Some(stream.topic());
        while exists() && changes.changed().await.is_ok() {}
        BrokerError::new(ErrorCode::UnknownQueue, format!("stream '{name}' was deleted"))
    }
}

impl QueueEngine {
    /// Counts the messages and consumers of a stream. As in RabbitMQ, all its messages count as waiting.
    pub(crate) async fn measure_stream(
        &self,
        stream: &QueueTopic,
    ) -> Result<(PartitionLog, ShareBacklog), BrokerError> {
        let Extent { log, blocked } = find_extent(self.0.calls.leader_calls(), stream).await?;
        let (consumers, is_complete) = self.count_stream_consumers(std::slice::from_ref(stream)).await;
        let backlog = ShareBacklog {
            waiting: length(log),
            blocked,
            consumers: consumers[0] as usize,
            awaits_consumers: !is_complete,
            ..ShareBacklog::default()
        };
        Ok((log, backlog))
    }

    /// Counts the messages and consumers of the streams whose partitions this node leads.
    pub fn stream_lengths(&self) -> BoxFuture<'_, Vec<(Arc<Queue>, QueueLength)>> {
        Box::pin(async move {
            let Shared { broker, calls, .. } = &*self.0;
            let measure = |found: QueueOnTopic| async move {
                let (queue, topic) = (Arc::clone(&found.queue), QueueTopic::from(found));
                if broker.partitions().leader_elsewhere(topic.name.as_str(), topic.partition).is_some() {
                    return None;
                }
                let log = timeout(OWN_LOG_TIMEOUT, find_ends(calls.leader_calls(), &topic)).await.ok()?.ok()?;
                Some((topic, (queue, QueueLength { waiting: length(log), held: 0, consumers: 0 })))
            };
            let mut streams = broker.queues().queues();
            streams.retain(|found| found.queue.is_stream());
            let measured = futures_util::future::join_all(streams.into_iter().map(measure)).await;
            let (topics, mut lengths): (Vec<_>, Vec<_>) = measured.into_iter().flatten().unzip();
            let (consumers, _) = self.count_stream_consumers(&topics).await;
            for ((_, length), consumers) in lengths.iter_mut().zip(consumers) {
                length.consumers = consumers.into();
            }
            lengths
        })
    }
}

/// An upper bound if compaction or transactions have left gaps: only reading the whole log could count those.
fn length(log: PartitionLog) -> u64 {
    u64::try_from(log.end.0 - log.start.0).unwrap_or_default()
}
