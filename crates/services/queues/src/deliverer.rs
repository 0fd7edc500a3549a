//! The last step before a client gets a message: its rights, its quota, and whether the message is still alive.

use std::time::Duration;

use highwater_access::Transfer;
use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{Death, ShareDelivery};
use highwater_gateway::quotas::Meter;
use highwater_gateway::to;
use highwater_records::Record;
use highwater_routing::Queue;
use highwater_types::TimestampMs;

use crate::dead_letters::{DeadLetters, NoCopy, Original};
use crate::message::{PublishedMessage, content_bytes, read_stored, set_number};
use crate::settler::Held;
use crate::when_to_dead_letter::{Attempt, death_before_delivery};
use crate::{Confirmation, Message, QueueGrant, QueueSession, Rejectable, STREAM_OFFSET};

/// RabbitMQ hands a message to a waiting consumer before it stores it, so the message cannot expire in between. Here, its
/// time to live does not end while a consumer has a place for it, but only for this long, in case the queue is stalled.
const STORING_MAX: Duration = Duration::from_secs(1);

/// Opens the messages for the consumers of one client.
pub struct Deliverer {
    queues: QueueSession,
    /// The caller must drive these, so that they are stored.
    pub dead_letters: DeadLetters,
    /// While it is not ready, the caller should take no messages, so that other consumers get them.
    pub meter: Meter,
}

/// A message that the client may receive.
pub struct Delivery {
    /// The message as it is stored.
    pub record: Record,
    /// The message as it was published.
    pub message: PublishedMessage,
    /// Number of times that the message was returned to the queue.
    pub returns: u32,
    /// The same, or 0 if RabbitMQ's clients do not get that number.
    pub shown_returns: u32,
    /// Whether a consumer may have received the message before.
    pub is_redelivered: bool,
    /// Reports the outcome.
    pub held: Held,
    /// `None` for a stream.
    pub rejectable: Option<Box<Rejectable>>,
}

impl QueueSession {
    /// Returns a deliverer for this client.
    pub fn deliverer(&self) -> Deliverer {
        let dead_letters = DeadLetters::new(self.engine.clone());
        Deliverer { queues: self.clone(), dead_letters, meter: self.session.meter(Transfer::Consume) }
    }
}

impl Deliverer {
    /// Opens a message of a queue, and counts it toward the quota. Removes it as a dead letter instead if it has expired or
    /// exceeds the delivery limit. `has_waited` states whether no consumer was waiting for the message.
    ///
    /// # Errors
    /// Returns an error if the client has lost access to the queue, or if the node is stopping.
    pub async fn open(
        &mut self,
        queue: &QueueGrant<to::Consume>,
        message: Message,
        has_waited: bool,
    ) -> Result<Option<Delivery>, BrokerError> {
        self.queues.check_found_queue(to::Consume, &queue.found)?;
        let queue = queue.queue();
        if message.held.is_stale() {
            return Ok(None);
        }
        let rejectable = Rejectable::new(queue, &message, &self.queues.engine.0.memory);
        let Message {
            record,
            delivery: ShareDelivery { returns, is_redelivered, .. },
            held,
            awaited_since,
            ..
        } = message;
        let mut message = read_stored(&record, &queue.name);
        if queue.is_stream() {
            set_number(&mut message.content.properties, STREAM_OFFSET, record.offset.0);
        }
        let awaited = awaited_since.filter(|_| returns == 0 && !has_waited).map(|since| since.elapsed());
        let storing_ms = awaited.unwrap_or_default().min(STORING_MAX).as_millis() as i64;
        let now = TimestampMs(self.queues.broker.clock().now().0 - storing_ms);
        let attempt = Attempt { returns, has_waited, now };
        if let Some(death) =
            death_before_delivery(&self.queues.broker, queue, &record, &message.content.properties, attempt)
        {
            return self.dead_letters.add(queue, message, Some(held), death).await.map(|()| None);
        }
        held.count_delivery(is_redelivered, || self.queues.engine.counters_of(queue));
        self.meter.count(content_bytes(&message.content));
        let shown_returns = self.shown_returns(queue, returns);
        Ok(Some(Delivery { record, message, returns, shown_returns, is_redelivered, held, rejectable }))
    }

    fn shown_returns(&self, queue: &Queue, returns: u32) -> u32 {
        if queue.counts_deliveries() { returns } else { 0 }
    }

    /// Returns the number for the header `x-delivery-count` of a dead letter, or 0.
    pub fn shown_returns_of(&self, rejected: &Rejectable) -> u32 {
        self.shown_returns(&rejected.queue(&self.queues.broker), rejected.returns())
    }

    /// Turns a message that the client has rejected into a dead letter. `amend` adds the protocol's own headers.
    /// `confirmation` tells the client whether the message has left its queue.
    ///
    /// # Errors
    /// Returns an error if the node is stopping.
    pub async fn reject(
        &mut self,
        rejected: &Rejectable,
        held: Held,
        confirmation: Option<Confirmation>,
        amend: impl FnOnce(&mut PublishedMessage),
    ) -> Result<(), BrokerError> {
        let queue = rejected.queue(&self.queues.broker);
        let record = match queue.properties.options.dead_letter_exchange {
            Some(_) => rejected.record().await,
            None => Err(NoCopy::Unwanted),
        };
        match record {
            Ok(record) => {
                let mut message = read_stored(&record, &queue.name);
                amend(&mut message);
                self.dead_letters.publish(&queue, message, Some(held), Death::Rejected, confirmation).await?;
            }
            Err(reason) => Original::settle(held, confirmation, reason),
        }
        Ok(())
    }
}
