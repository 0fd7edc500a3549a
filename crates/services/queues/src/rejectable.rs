//! What a node remembers of a delivered message, so that it can write a dead letter if the client rejects it.
//!
//! A client without a prefetch limit may hold a whole queue. Its messages stay in memory only while there is room, and
//! only if the queue has a dead-letter exchange already. The others are read from the log again.

use std::sync::Arc;

use highwater_broker::{Broker, OutboundBudget, OutboundBytes};
use highwater_consumer_groups::share::ShareDelivery;
use highwater_records::Record;
use highwater_routing::Queue;
use highwater_types::TimestampMs;
use highwater_types::limits::ELECTION_PATIENCE;
use tokio::time::timeout;

use crate::Message;
use crate::dead_letters::NoCopy;
use crate::queue_log::QueueLog;
use crate::recent_records::size;

/// A delivered message; see [`Deliverer::reject`](crate::Deliverer::reject).
pub struct Rejectable {
    /// As it was at the delivery.
    queue: Arc<Queue>,
    delivery: ShareDelivery,
    content: Content,
}

enum Content {
    InMemory { record: Record, _memory: OutboundBytes },
    InLog { log: Arc<QueueLog>, timestamp: TimestampMs },
}

impl Rejectable {
    /// Returns `None` for a stream. Boxed, because the map of all delivered messages moves its entries.
    pub(crate) fn new(queue: &Arc<Queue>, message: &Message, budget: &OutboundBudget) -> Option<Box<Self>> {
        let Message { record, delivery, log, .. } = message;
        let bytes = queue.properties.options.dead_letter_exchange.as_ref().map(|_| size(record));
        // Clients can hold messages forever, so half of the budget is left for reading ahead.
        let content = match bytes.filter(|bytes| budget.held_bytes() + bytes <= budget.capacity_bytes() / 2) {
            Some(bytes) => Content::InMemory { record: record.clone(), _memory: budget.count(bytes) },
            None => Content::InLog { log: log.clone()?, timestamp: record.timestamp },
        };
        Some(Box::new(Self { queue: Arc::clone(queue), delivery: *delivery, content }))
    }

    /// Returns the queue with the settings for the rejection. A policy applies at once, as in RabbitMQ. After
    /// `queue alter`, a held message keeps the dead-letter exchange that it had at its delivery.
    pub(crate) fn queue(&self, broker: &Broker) -> Arc<Queue> {
        let current = broker.queues().refreshed(&self.queue);
        let is_altered = current.own_options() != self.queue.own_options();
        match is_altered && self.queue.properties.options.dead_letter_exchange.is_some() {
            true => Arc::clone(&self.queue),
            false => current,
        }
    }

    /// Returns how often the message had been returned to its queue before this delivery.
    pub fn returns(&self) -> u32 {
        self.delivery.returns
    }

    pub(crate) async fn record(&self) -> Result<Record, NoCopy> {
        match &self.content {
            Content::InMemory { record, .. } => Ok(record.clone()),
            Content::InLog { log, timestamp } => {
                match timeout(ELECTION_PATIENCE, Box::pin(log.read(self.delivery))).await {
                    // A log that has lost its end may have another message at this offset.
                    Ok(Ok(read)) => read.filter(|record| record.timestamp == *timestamp).ok_or(NoCopy::Deleted),
                    Ok(Err(_)) | Err(_) => Err(NoCopy::Unreadable),
                }
            }
        }
    }
}
