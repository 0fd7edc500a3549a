//! What administrators see of a queue: its length, its oldest message, and who holds what. Changes nothing.

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_consumer_groups::share::{PartitionLog, QueueLength, ShareBacklog, ShareDescription};
use highwater_types::{ErrorCode, TimestampMs};

use crate::{QueueEngine, QueueTopic};

/// State of a queue.
#[derive(Debug)]
pub(crate) struct Inspected {
    pub(crate) backlog: ShareBacklog,
    /// Timestamp of the oldest message. `None` if the queue is empty.
    pub(crate) oldest: Option<TimestampMs>,
    pub(crate) log: PartitionLog,
}

impl QueueEngine {
    /// Asks the leader and then the coordinator of a queue for its length. Makes one attempt, and checks no right.
    pub fn ask_for_length(&self, queue: QueueOnTopic) -> BoxFuture<'_, Result<QueueLength, BrokerError>> {
        Box::pin(async move {
            let (_, ShareBacklog { waiting, held, consumers, .. }) =
                self.measure_once(&queue.into(), None).await?;
            Ok(QueueLength { waiting, held, consumers: consumers as u64 })
        })
    }

    /// Counts the messages of a queue, and finds the oldest one.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted or has no leader at the moment.
    pub(crate) async fn inspect(&self, queue: &QueueTopic) -> Result<Inspected, BrokerError> {
        let (log, backlog) = self.measure_once(queue, None).await?;
        let oldest = match backlog.waiting + backlog.held {
            0 => None,
            _ => {
                // With this limit, the leader returns only the first record.
                let found = match self.read_at_most(queue, backlog.floor.unwrap_or(log.start), 1).await {
                    // The message was finished and deleted a moment ago.
                    Err(error) if error.code == ErrorCode::OffsetOutOfRange => Vec::new(),
                    found => found?,
                };
                found.first().and_then(|record| record.timestamp_ms).map(TimestampMs)
            }
        };
        Ok(Inspected { backlog, oldest, log })
    }

    /// Describes the consumers of a queue, and the messages that they hold or have returned.
    ///
    /// # Errors
    /// Returns the same errors as [`QueueEngine::inspect`].
    pub(crate) async fn describe(
        &self,
        queue: &QueueTopic,
        inspected: &Inspected,
    ) -> Result<ShareDescription, BrokerError> {
        if queue.stream.is_some() {
            // No consumer of a stream keeps a message from another one.
            let newest = std::iter::once(inspected.log.start..inspected.log.end).collect();
            return Ok(ShareDescription { newest, ..ShareDescription::default() });
        }
        self.0.calls.describe(&queue.name, inspected.log).await
    }
}
