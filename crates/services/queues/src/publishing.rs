//! Appends messages to their queues, and retries while a queue has no leader or a disk is full.
//!
//! [`Publishing::on_published`] tells a client of every message that is not stored, by a negative confirm or else by an
//! error. The exception is a message whose queue has just been deleted, as in RabbitMQ.
//!
//! Messages that arrive together are stored together: [`Publishing::publish`] only collects them, and they are sent as soon as
//! the caller waits for the next event, or calls [`Publishing::send`] before it waits for anything else. No message waits for
//! later ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_gateway::access::Rights;
use highwater_proto::v1;
use highwater_types::ErrorCode;
use tokio::time::sleep_until;

use crate::blocking::Blocking;
use crate::confirms::Confirms;
use crate::dead_letters::Original;
use crate::traffic::RecentExchanges;
use crate::unsent::{Batch, UnsentBatches};
use crate::{PublishResults, Published, Publisher, QueueEngine, QueueTopic, Reservation};

/// Maximum number of messages per channel that are not stored yet.
const OPEN_MAX: usize = 2048;
/// Total size of the messages per channel at which no more are collected until some of them are sent.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// Publishes the messages of one client or of a queue's upkeep.
pub struct Publishing {
    pub(crate) engine: QueueEngine,
    rights: Rights,
    /// `None` if the messages are not those of a client.
    blocking: Option<Arc<Blocking>>,
    /// `None` until the first message.
    stream: Option<(Publisher, PublishResults)>,
    /// `None` if the client has not enabled publisher confirms.
    pub confirms: Option<Confirms>,
    unsent: UnsentBatches,
    pub(crate) exchanges: RecentExchanges,
    /// Batches without a result, by id.
    in_flight: BTreeMap<u64, Batch>,
    /// Number of messages that are unsent or in flight.
    open: usize,
}

/// A message to one queue.
pub(crate) struct Outgoing {
    /// Tag of the publisher confirm, or `None` if none is needed.
    pub(crate) tag: Option<u64>,
    pub(crate) record: v1::Record,
    /// The original message, if this is a dead letter.
    pub(crate) original: Option<Arc<Original>>,
    /// Whether the queue's upkeep must know about the message.
    pub(crate) needs_upkeep: bool,
    /// The message's place in the queue, reserved until the queue contains the message.
    pub(crate) _reservation: Reservation,
}

impl Publishing {
    /// Creates a publisher that acts with the given rights.
    pub(crate) fn new(engine: QueueEngine, rights: Rights, blocking: Option<Arc<Blocking>>) -> Self {
        Self {
            engine,
            rights,
            blocking,
            stream: None,
            confirms: None,
            exchanges: RecentExchanges::default(),
            unsent: UnsentBatches::default(),
            in_flight: BTreeMap::new(),
            open: 0,
        }
    }

    /// Enables publisher confirms for all subsequent messages.
    pub fn confirm(&mut self) {
        self.confirms.get_or_insert_default();
    }

    /// Publishes a message to one queue. The message is sent by the next calls of [`Publishing::next`],
    /// [`Publishing::send`] or [`Publishing::flush`].
    ///
    /// # Errors
    /// Returns an error if an earlier message was rejected for a reason that closes the channel, or if the node is
    /// stopping. The same applies to all functions below.
    pub(crate) async fn add(&mut self, queue: QueueTopic, message: Outgoing) -> Result<(), BrokerError> {
        while self.open >= OPEN_MAX || self.unsent.bytes() >= UNSENT_BYTES_MAX {
            let published = self.next().await?;
            self.on_published(published)?;
        }
        if queue.is_ordered && !self.unsent.has_producer(&queue) {
            let producer = Box::pin(self.engine.new_producer()).await?;
            self.unsent.add_producer(&queue, producer, self.open == 0);
        }
        self.open += 1;
        self.unsent.add(queue, message, |queue| self.engine.batch_bytes_max(queue));
        Ok(())
    }

    /// Sends as many batches as possible without waiting.
    pub fn send(&mut self) {
        while let Some(id) = self.unsent.next_id(&self.in_flight) {
            let (publisher, _) = self.stream.get_or_insert_with(|| self.engine.publisher(&self.rights));
            let Some(slot) = publisher.try_reserve() else { return };
            let Some(batch) = self.unsent.take(id) else { return };
            let Ok(data) = batch.data(|| self.engine.0.broker.clock().latest()) else {
                // `next` reports the error.
                return self.unsent.put_back(id, batch);
            };
            slot.publish(id, &batch.queue, data);
            self.in_flight.insert(id, batch);
        }
    }

    /// Sends the next batch, or waits for the result of an earlier one. Returns the result, or `None` after any other event.
    /// Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Published>, BrokerError> {
        let (next, resume_at) = (self.unsent.next_id(&self.in_flight), self.unsent.resume_at());
        if self.stream.is_none() && next.is_none() {
            return std::future::pending().await;
        }
        let (publisher, results) = self.stream.get_or_insert_with(|| self.engine.publisher(&self.rights));
        tokio::select! {
            biased;
            published = results.next() => return published.map(Some),
            slot = publisher.reserve(), if next.is_some() => {
                let slot = slot?;
                if let Some((id, batch)) = next.and_then(|id| Some((id, self.unsent.take(id)?))) {
                    let data = batch.data(|| self.engine.0.broker.clock().latest());
                    let result = data.map(|data| slot.publish(id, &batch.queue, data));
                    self.in_flight.insert(id, batch);
                    return Ok(result.is_err().then_some(Published { id, result }));
                }
            }
            Some(()) = async { sleep_until(resume_at?).await; Some(()) } => self.unsent.resume(),
        }
        Ok(None)
    }

    /// Waits until every message is stored or has failed.
    pub async fn flush(&mut self) -> Result<(), BrokerError> {
        while self.open > 0 {
            let published = self.next().await?;
            self.on_published(published)?;
        }
        Ok(())
    }

    /// Like [`Publishing::flush`], but goes on with the other messages if one fails. Returns the first error.
    pub async fn flush_all(&mut self) -> Result<(), BrokerError> {
        let mut outcome = Ok(());
        while self.open > 0 {
            let published = self.next().await?;
            outcome = outcome.and(self.on_published(published));
        }
        outcome
    }

    /// Handles what [`Publishing::next`] has returned.
    pub fn on_published(&mut self, published: Option<Published>) -> Result<(), BrokerError> {
        let Some(Published { id, result }) = published else { return Ok(()) };
        let Some(mut batch) = self.in_flight.remove(&id) else { return Ok(()) };
        let (is_stored, mut untold) = (result.is_ok(), None);
        if let Err(error) = result {
            let is_out_of_turn = self.unsent.note_failure(id, &mut batch, error.code);
            let blocking = self.blocking.as_ref().filter(|_| error.code == ErrorCode::NoSpace);
            if let Some(blocking) = blocking.filter(|blocking| !blocking.lost.is_cancelled()) {
                self.unsent.put_back_blocked(id, batch, blocking.block());
                return Ok(());
            }
            if is_out_of_turn || (error.code.is_retriable() && batch.can_retry() && blocking.is_none()) {
                self.unsent.put_back(id, batch);
                return Ok(());
            }
            // The settings of the queue's log were changed a moment ago. Most of the messages may still fit.
            if is_fault_of_message(&error) && batch.messages.len() > 1 {
                self.unsent.split(id, batch);
                return Ok(());
            }
            // RabbitMQ closes the channel in such cases too. A negative confirm could not give the reason.
            if (error.code == ErrorCode::AccessDenied || is_fault_of_message(&error))
                && batch.messages.iter().all(|message| message.original.is_none())
            {
                self.open -= batch.messages.len();
                return Err(error);
            }
            let (queue, messages) = (&batch.queue.name, batch.messages.len());
            tracing::warn!(%queue, messages, %error, "failed to store messages");
            let is_deleted =
                matches!(error.code, ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition)
                    && !queue.is_internal();
            let unconfirmed = batch
                .messages
                .iter()
                .filter(|message| message.tag.is_none() && message.original.is_none())
                .count();
            if unconfirmed > 0 && !is_deleted {
                let message = format!("{unconfirmed} messages for queue '{queue}' may not be stored: {error}");
                untold = Some(BrokerError::new(error.code, message));
            }
        } else if batch.messages.iter().any(|message| message.needs_upkeep) {
            self.engine.note_growth(&batch.queue);
        }
        self.open -= batch.messages.len();
        for Outgoing { tag, original, .. } in batch.messages {
            if is_stored {
                original.iter().for_each(|original| original.note_copy());
            }
            if let (Some(tag), Some(confirms)) = (tag, &mut self.confirms) {
                confirms.settle(tag, is_stored);
            }
        }
        untold.map_or(Ok(()), Err)
    }
}

/// Returns whether a single message can cause this error for its whole batch: by its size, or by its schema.
pub(crate) fn is_fault_of_message(error: &BrokerError) -> bool {
    matches!(error.code, ErrorCode::MessageTooLarge | ErrorCode::InvalidRecord)
}
