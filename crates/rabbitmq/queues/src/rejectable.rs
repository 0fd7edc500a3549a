//! What a node remembers of a delivered message, so that it can write a dead letter if the client rejects it.
//!
//! A client without a prefetch limit may hold a whole queue. Its messages stay in memory only while there is room. The
//! others are read from the log again.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{OutboundBudget, OutboundBytes};
use highwater_consumer_groups::share::ShareDelivery;
use highwater_records::Record;
use highwater_routing::Queue;
use highwater_types::TimestampMs;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::Message;
use crate::queue_log::QueueLog;
use crate::recent_records::size;

/// Outlasts an election. The client's further commands wait meanwhile.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A delivered message of a queue with a dead-letter exchange; see [`Deliverer::reject`](crate::Deliverer::reject).
pub struct Rejectable {
    pub(crate) queue: Arc<Queue>,
    delivery: ShareDelivery,
    content: Content,
}

enum Content {
    InMemory { record: Record, _memory: OutboundBytes },
    InLog { log: Arc<QueueLog>, timestamp: TimestampMs },
}

impl Rejectable {
    /// Returns `None` if the queue drops rejected messages. Boxed, because the map of all delivered messages moves its
    /// entries.
    pub(crate) fn new(queue: &Arc<Queue>, message: &Message, budget: &OutboundBudget) -> Option<Box<Self>> {
        queue.properties.options.dead_letter_exchange.as_ref()?;
        let Message { record, delivery, log, .. } = message;
        let bytes = size(record);
        // Clients can hold messages forever, so half of the budget is left for reading ahead.
        let content = match budget.held_bytes() + bytes <= budget.capacity_bytes() / 2 {
            true => Content::InMemory { record: record.clone(), _memory: budget.count(bytes) },
            false => Content::InLog { log: log.clone()?, timestamp: record.timestamp },
        };
        Some(Box::new(Self { queue: Arc::clone(queue), delivery: *delivery, content }))
    }

    /// Returns how often the message had been returned to its queue before this delivery.
    pub fn returns(&self) -> u32 {
        self.delivery.returns
    }

    /// Returns `None` if the message or its queue has been deleted.
    pub(crate) async fn record(&self) -> Result<Option<Record>, Elapsed> {
        match &self.content {
            Content::InMemory { record, .. } => Ok(Some(record.clone())),
            Content::InLog { log, timestamp } => {
                let read = timeout(READ_TIMEOUT, Box::pin(log.read(self.delivery))).await?;
                // A log that has lost its end may have another message at this offset.
                Ok(read.ok().flatten().filter(|record| record.timestamp == *timestamp))
            }
        }
    }
}
