//! Dead letters: messages that were rejected, have expired, exceed the delivery limit, or do not fit into their queue.
//! They are removed from their queue, and published to its dead-letter exchange if it has one.
//!
//! The copy is stored before the original is removed, so a failure cannot lose the message.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError};
use highwater_consumer_groups::share::Outcome;
use highwater_gateway::access::Rights;
use highwater_routing::Queue;

use crate::carbon_copies::visible_copy_keys;
use crate::copies::{MessageCopy, copies};
use crate::death_header::{Death, add_death, is_cycle};
use crate::message::{PublishedMessage, header, write_unattended_deaths};
use crate::publishing::{Outgoing, Publishing};
use crate::schema_check::check_schemas;
use crate::{Confirmation, Held, Published, QueueEngine, Reservation};

/// Delay before a message is redelivered if its dead letter could not be stored.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The message that a dead letter was copied from. It is removed from its queue once all copies are stored. If a copy
/// cannot be stored, the message is redelivered.
pub(crate) struct Original {
    /// `None` if the queue never contained the message, or if its consumer reports the outcome itself.
    held: Option<Held>,
    /// `Some` if the consumer wants to know the result.
    confirmation: Option<Confirmation>,
    /// Number of copies that are not stored yet.
    missing: AtomicUsize,
}

/// Why a message gets no dead letter.
#[derive(Clone, Copy)]
pub(crate) enum NoCopy {
    /// The log no longer contains the message, so it is removed from its queue.
    Deleted,
    /// The message cannot be read now, so it is redelivered.
    Unreadable,
}

impl Original {
    /// Settles a message without a copy.
    pub(crate) fn settle(held: Held, confirmation: Option<Confirmation>, reason: NoCopy) {
        let missing = match reason {
            NoCopy::Deleted => 0,
            NoCopy::Unreadable => 1,
        };
        drop(Self { held: Some(held), confirmation, missing: AtomicUsize::new(missing) });
    }

    /// Records that a copy is stored.
    pub(crate) fn note_copy(&self) {
        self.missing.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for Original {
    fn drop(&mut self) {
        let is_stored = self.missing.load(Ordering::Relaxed) == 0;
        match (self.held.take(), self.confirmation.take()) {
            (Some(held), None) if is_stored => held.finish(),
            (Some(held), Some(confirmation)) if is_stored => {
                held.settle_confirmed(Outcome::Finished, confirmation)
            }
            (held, confirmation) => {
                held.into_iter().for_each(|held| held.give_back(RETRY_AFTER));
                confirmation.into_iter().for_each(|confirmation| confirmation.send(is_stored));
            }
        }
    }
}

/// Returns the dead letters for a message: the copies that the dead-letter exchange routes, with the reason for the
/// message's removal in their headers. There are none if the exchange does not exist: the message is then dropped, as in
/// RabbitMQ.
fn dead_letters(
    broker: &Broker,
    queue: &Queue,
    exchange: &str,
    mut message: PublishedMessage,
    death: Death,
) -> Vec<MessageCopy> {
    let new_key = &queue.properties.options.dead_letter_routing_key;
    let mut routing_keys = vec![new_key.as_deref().unwrap_or(&message.routing_key).to_owned()];
    add_death(&mut message, &queue.name, death, broker.clock().now());
    let properties = &message.content.properties;
    if let (None, Some(headers)) = (new_key, &properties.headers) {
        routing_keys.extend(visible_copy_keys(headers));
    }
    let found = broker.queues().route(exchange, &routing_keys, &|name| header(properties, name));
    let mut routes = found.unwrap_or_default();
    routes.queues.retain(|target| !is_cycle(&message, &target.queue.name));
    let mut letters = copies(broker, routes, exchange, &routing_keys, &message.content);
    letters
        .iter_mut()
        .for_each(|letter| write_unattended_deaths(&mut letter.record, message.unattended_deaths));
    letters
}

/// Publishes dead letters. Uses the node's rights, because a client may have no access to the queues that receive its
/// dead letters.
pub struct DeadLetters {
    broker: Arc<Broker>,
    publishing: Publishing,
}

impl DeadLetters {
    pub(crate) fn new(broker: Arc<Broker>, engine: QueueEngine) -> Self {
        Self { broker, publishing: Publishing::new(engine, Rights::of_node(), None) }
    }

    /// Removes a message from its queue. If the queue has a dead-letter exchange, publishes the message there first.
    /// `held` is `None` if the queue never contained the message.
    ///
    /// # Errors
    /// Returns an error if the node is stopping. The same applies to all functions below.
    pub(crate) async fn add(
        &mut self,
        queue: &Queue,
        message: PublishedMessage,
        held: Option<Held>,
        death: Death,
    ) -> Result<(), BrokerError> {
        self.publish(queue, message, held, death, None).await
    }

    pub(crate) fn publish<'a>(
        &'a mut self,
        queue: &'a Queue,
        message: PublishedMessage,
        held: Option<Held>,
        death: Death,
        confirmation: Option<Confirmation>,
    ) -> BoxFuture<'a, Result<(), BrokerError>> {
        Box::pin(async move {
            let letters = match &queue.properties.options.dead_letter_exchange {
                Some(exchange) => dead_letters(&self.broker, queue, exchange, message, death),
                None => Vec::new(),
            };
            let original = Arc::new(Original { held, confirmation, missing: AtomicUsize::new(letters.len()) });
            // If one queue refuses its copy, the original returns, and the others would get one more each time.
            if letters.len() > 1 && (original.held.is_some() || original.confirmation.is_some()) {
                for MessageCopy { topic, record, .. } in &letters {
                    if let Err(error) =
                        check_schemas(&self.broker, topic.id, std::slice::from_ref(record)).await
                    {
                        tracing::warn!(queue = %queue.name, %error, "a dead letter stays in its queue");
                        return Ok(());
                    }
                }
            }
            for MessageCopy { topic, record, needs_upkeep } in letters {
                let copy = Outgoing {
                    tag: None,
                    record,
                    original: Some(Arc::clone(&original)),
                    needs_upkeep,
                    // Dead letters are stored even if their queue is full. Rejecting them would lose them.
                    _reservation: Reservation::default(),
                };
                self.publishing.add(topic, copy).await?;
            }
            Ok(())
        })
    }

    /// Sends dead letters, and waits for the next event; see [`Publishing::next`]. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Published>, BrokerError> {
        self.publishing.next().await
    }

    /// Handles what [`DeadLetters::next`] has returned.
    pub fn on_published(&mut self, published: Option<Published>) -> Result<(), BrokerError> {
        self.publishing.on_published(published)
    }

    /// Waits until every dead letter is stored or has failed.
    pub async fn flush(&mut self) -> Result<(), BrokerError> {
        self.publishing.flush().await
    }
}
