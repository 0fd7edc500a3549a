//! Dead letters: messages that were rejected, have expired, exceed the delivery limit, or do not fit into their queue.
//! They are removed from their queue, and published to its dead-letter exchange if it has one.
//!
//! The copy is stored before the original is removed, so a failure cannot lose the message.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError};
use highwater_consumer_groups::share::{Death, Outcome};
use highwater_gateway::access::Rights;
use highwater_routing::{DEFAULT_EXCHANGE, Queue, RoutingError};
use highwater_types::TopicId;
use prost::Message as _;
use tokio::time::Instant;

use crate::carbon_copies::visible_copy_keys;
use crate::copies::{MessageCopy, copies};
use crate::death_header::{add_death, is_cycle};
use crate::message::{PublishedMessage, header, write_sender, write_unattended_deaths};
use crate::ordered::keep_key;
use crate::publishing::{Outgoing, Publishing};
use crate::rights::{remove_forbidden, remove_unnamed_topics};
use crate::schema_check::check_schemas;
use crate::{Confirmation, Held, Published, QueueEngine, Reservation};

/// Delay before a message is redelivered if its dead letter could not be stored.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Saves counting a full queue for each of many dead letters.
const FULL_FOR: Duration = Duration::from_millis(100);
/// More than a batch adds to the size of its only record.
const BATCH_OVERHEAD_BYTES: usize = 256;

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
    /// The queue has no dead-letter exchange, so the message is only removed.
    Unwanted,
    /// The log no longer contains the message, so it is removed from its queue.
    Deleted,
    /// The message cannot be read now, so it is redelivered.
    Unreadable,
}

impl Original {
    /// Settles a message without a copy.
    pub(crate) fn settle(held: Held, confirmation: Option<Confirmation>, reason: NoCopy) {
        let missing = match reason {
            NoCopy::Unwanted | NoCopy::Deleted => 0,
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
/// message's removal in their headers. There are none if the exchange does not exist, or has no route. Returns `None` if
/// they would reach only queues that are closed to the message's sender, or a read-only stream.
fn dead_letters(
    broker: &Broker,
    queue: &Queue,
    exchange: &str,
    mut message: PublishedMessage,
    death: Death,
) -> Option<Vec<MessageCopy>> {
    let new_key = &queue.properties.options.dead_letter_routing_key;
    let mut routing_keys = vec![new_key.as_deref().unwrap_or(&message.routing_key).to_owned()];
    if let Some(order_by) = &queue.properties.options.order_by {
        keep_key(order_by, &mut message);
    }
    add_death(&mut message, &queue.name, death, broker.clock().now());
    let properties = &message.content.properties;
    if let (None, Some(headers)) = (new_key, &properties.headers) {
        routing_keys.extend(visible_copy_keys(headers));
    }
    let queues = broker.queues();
    let Some(host) = queues.hosts().get(&queue.host).map(|host| host.id) else { return Some(Vec::new()) };
    let found = queues.in_host(&queue.host).route(exchange, &routing_keys, &|name| header(properties, name));
    if !queue.host.is_default() && queues.queue_of_topic(queue.topic).is_none() {
        // The queue may have been deleted with its host, whose name now belongs to another one.
        return Some(Vec::new());
    }
    if let Err(error @ RoutingError::ReadOnly { .. }) = &found {
        tracing::warn!(queue = %queue.name, %error, "a dead letter stays in its queue");
        return None;
    }
    let mut routes = found.unwrap_or_default();
    routes.queues.retain(|target| !is_cycle(&message, &target.queue.name));
    let is_refused = match message.sender.as_deref() {
        None => remove_unnamed_topics(queue, &mut routes.queues),
        sender => remove_forbidden(broker, sender, &mut routes.queues),
    };
    if is_refused && routes.is_empty() {
        return None;
    }
    let mut letters = copies(broker, host, routes, exchange, &routing_keys, &message.content);
    for letter in &mut letters {
        write_unattended_deaths(&mut letter.record, message.unattended_deaths);
        write_sender(&mut letter.record, message.sender.clone());
    }
    Some(letters)
}

/// What has become of a message whose dead letter was to be published.
#[derive(PartialEq, Eq)]
pub(crate) enum Fate {
    /// It leaves its queue, or is delivered again. Its [`Held`] and its [`Confirmation`] learn which.
    Decided,
    /// It stays until its dead letter has a route and room. Without a [`Held`], the caller must report that.
    Stranded,
}

/// Publishes dead letters. Uses the node's rights, because a client may have no access to the queues that receive its
/// dead letters.
pub struct DeadLetters {
    publishing: Publishing,
    engine: QueueEngine,
    /// The last queue that had no room, and when.
    full: Option<(TopicId, Instant)>,
}

impl DeadLetters {
    pub(crate) fn new(engine: QueueEngine) -> Self {
        Self { publishing: Publishing::new(engine.clone(), Rights::of_node(), None), engine, full: None }
    }

    fn broker(&self) -> &Arc<Broker> {
        &self.engine.0.broker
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
        self.publish(queue, message, held, death, None).await.map(drop)
    }

    /// Like [`DeadLetters::add`], for a consumer that wants to know the result.
    pub(crate) fn publish<'a>(
        &'a mut self,
        queue: &'a Queue,
        message: PublishedMessage,
        held: Option<Held>,
        death: Death,
        confirmation: Option<Confirmation>,
    ) -> BoxFuture<'a, Result<Fate, BrokerError>> {
        Box::pin(async move {
            let letters = match &queue.properties.options.dead_letter_exchange {
                Some(exchange) => dead_letters(self.broker(), queue, exchange, message, death),
                None => Some(Vec::new()),
            };
            let mut places = Vec::new();
            // A publisher that has got a negative confirm still has its message.
            let must_stay = (held.is_some() || confirmation.is_some())
                && (self.has_lost_its_target(queue, death)
                    || queue.strands_dead_letters()
                        && !self.find_room(queue, letters.as_deref().unwrap_or_default(), &mut places).await);
            if must_stay {
                if let Some(mut held) = held {
                    held.settle(Outcome::Stranded(death), confirmation);
                }
                return Ok(Fate::Stranded);
            }
            match letters {
                Some(letters) => {
                    let original = Original { held, confirmation, missing: AtomicUsize::new(letters.len()) };
                    self.send_copies(queue, letters, places, Arc::new(original)).await?;
                }
                // The message stays in its queue until a rule or a binding lets it through.
                None => drop(Original { held, confirmation, missing: AtomicUsize::new(1) }),
            }
            Ok(Fate::Decided)
        })
    }

    /// Returns whether a worker has given up on a message, and the queue that was named for such messages does not exist.
    /// An expiry and a maximum length are limits that the user has asked for, so they drop the message all the same.
    fn has_lost_its_target(&self, queue: &Queue, death: Death) -> bool {
        let options = &queue.properties.options;
        let is_missing = |target| self.broker().queues().hosts().queue(&queue.host, target).is_none();
        matches!(death, Death::Rejected | Death::DeliveryLimit)
            && options.dead_letter_exchange.as_deref() == Some(DEFAULT_EXCHANGE)
            && options.dead_letter_routing_key.as_deref().is_some_and(is_missing)
    }

    /// Sends the copies of one dead letter. `places` has the room that was reserved for them.
    async fn send_copies(
        &mut self,
        queue: &Queue,
        mut letters: Vec<MessageCopy>,
        mut places: Vec<(TopicId, Reservation)>,
        original: Arc<Original>,
    ) -> Result<(), BrokerError> {
        // If one queue refuses its copy, the original returns, and the others would get one more each time.
        let mut doubtful = 0;
        if letters.len() > 1 && (original.held.is_some() || original.confirmation.is_some()) {
            for MessageCopy { topic, record, .. } in &letters {
                if let Err(error) = check_schemas(self.broker(), topic.id, std::slice::from_ref(record)).await {
                    tracing::warn!(queue = %queue.name, %error, "a dead letter stays in its queue");
                    return Ok(());
                }
            }
            doubtful = self.put_doubtful_first(&mut letters);
        }
        let total = letters.len();
        for (sent, MessageCopy { topic, record, needs_upkeep }) in (1..).zip(letters) {
            let place = places.extract_if(.., |(target, _)| *target == topic.id).next();
            let copy = Outgoing {
                tag: None,
                record,
                original: Some(Arc::clone(&original)),
                needs_upkeep,
                // Other dead letters are stored even if their queue is full. Rejecting them would lose them.
                _reservation: place.map(|(_, place)| place).unwrap_or_default(),
            };
            self.publishing.add(topic, copy).await?;
            if sent <= doubtful {
                self.publishing.flush().await?;
                if original.missing.load(Ordering::Relaxed) > total - sent {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns whether a dead letter has copies, and all their queues have room. Reserves it in `places`.
    async fn find_room(
        &mut self,
        source: &Queue,
        letters: &[MessageCopy],
        places: &mut Vec<(TopicId, Reservation)>,
    ) -> bool {
        // A queue that is full of its own stranded messages could never take them back.
        for MessageCopy { topic, record, .. } in letters.iter().filter(|letter| letter.topic.id != source.topic)
        {
            let Some(target) = self.broker().queues().queue_of_topic(topic.id) else { continue };
            if self.full.is_some_and(|(full, at)| full == topic.id && at.elapsed() < FULL_FOR) {
                return false;
            }
            let bytes = record.value.as_ref().map_or(0, |body| body.len() as u64);
            let Ok(Some(place)) = self.engine.reserve(topic, &target.queue.properties.options, bytes).await
            else {
                self.full = Some((topic.id, Instant::now()));
                return false;
            };
            places.push((topic.id, place));
        }
        !letters.is_empty()
    }

    /// Moves the copies that may be too large for their queues to the front, the tightest limit first, and counts them.
    /// Only the leader of a queue can tell for sure.
    fn put_doubtful_first(&self, letters: &mut [MessageCopy]) -> usize {
        let limit = |letter: &MessageCopy| self.broker().queues().message_bytes_max(letter.topic.id);
        letters.sort_by_cached_key(limit);
        letters
            .iter()
            .take_while(|letter| letter.record.encoded_len() + BATCH_OVERHEAD_BYTES > limit(letter))
            .count()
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
