//! A client's message on its way from an exchange to its queues.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_amqp_wire::Content;
use highwater_broker::{BrokerError, QueueError, REPLY_ADDRESS_PREFIX, Routes};
use highwater_consumer_groups::share::Death;
use highwater_gateway::access::Rights;
use highwater_gateway::quotas::Counted;
use highwater_routing::{HostId, Overflow, Queue, RoutingError};

use crate::blocking::Blocking;
use crate::copies::{MessageCopy, delayed_copies};
use crate::dead_letters::DeadLetters;
use crate::expiry::needs_upkeep;
use crate::message::{PublishedMessage, header, write_record, write_sender};
use crate::publishing::{Outgoing, Publishing};
use crate::{QueueSession, QueueTopic, Reservation};

/// A message, and the routes that its client may use.
#[derive(Default)]
pub struct Publication {
    pub(crate) exchange: String,
    pub(crate) routing_key: String,
    /// Further routing keys.
    copy_keys: Vec<String>,
    pub(crate) content: Box<Content>,
    pub(crate) routes: Routes,
    /// Time for which the exchanges in `routes.delayed` delay the message.
    delay: Duration,
    host: HostId,
    /// See [`PublishedMessage::sender`].
    pub(crate) sender: Option<Bytes>,
    /// Whether the message is a direct reply to a client of the same virtual host.
    is_reply_in_host: bool,
}

/// What happens to a message whose exchange does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingExchange {
    /// The client gets an error.
    Fails,
    /// The message reaches no queue. For clients whose first subscriber creates the exchange.
    HasNoQueues,
}

impl Publication {
    /// Returns the size of the body.
    pub fn body_bytes(&self) -> usize {
        self.content.body.iter().map(|part| part.len()).sum()
    }

    /// Returns whether a message with this address is a direct reply to a client.
    pub fn is_reply(exchange: &str, routing_key: &str) -> bool {
        exchange.is_empty() && routing_key.starts_with(REPLY_ADDRESS_PREFIX)
    }

    fn as_published(&self) -> PublishedMessage {
        let (exchange, routing_key) = (self.exchange.clone(), self.routing_key.clone());
        PublishedMessage {
            exchange,
            routing_key,
            content: (*self.content).clone(),
            unattended_deaths: 0,
            sender: self.sender.clone(),
            record_key: None,
        }
    }
}

impl QueueSession {
    /// Returns a publisher that stores the client's messages in order. It tells `blocking` about a full disk.
    pub fn publishing(&self, blocking: Arc<Blocking>) -> Publishing {
        // The produce stream knows only access rules. `route` checks each message against the permissions.
        let rights = if self.rights().account().is_some() { Rights::of_node() } else { self.rights().clone() };
        Publishing::new(self.engine.clone(), rights, Some(blocking))
    }

    /// Finds the queues of a message, and checks that the client may write to them. Stores nothing yet.
    pub async fn route(
        &self,
        exchange: String,
        routing_key: String,
        copy_keys: Vec<String>,
        content: Box<Content>,
        missing: MissingExchange,
        _: Counted,
    ) -> Result<Publication, QueueError> {
        // Check this first. Otherwise, users without rights could find out which exchanges exist.
        self.check_publish(&exchange)?;
        let (queues, properties) = (self.queues(), &content.properties);
        let keys = std::iter::once(&routing_key).chain(&copy_keys);
        let route = || match queues.route(&exchange, keys.clone(), &|name| header(properties, name)) {
            Err(RoutingError::NotFound(_)) if missing == MissingExchange::HasNoQueues => Ok(Routes::default()),
            routes => routes,
        };
        let routes = match route() {
            // The error closes a channel, so ask the metadata leader first.
            Err(RoutingError::NotFound(_)) => {
                self.find_exchange(&exchange).await?;
                route()?
            }
            Ok(routes)
                if routes.is_empty()
                    && !Publication::is_reply(&exchange, &routing_key)
                    && self.broker.queues().catch_up().await? =>
            {
                route()?
            }
            routes => routes?,
        };
        self.check_host_exists()?;
        let delay = self.check_routes(&exchange, keys, properties, &routes)?;
        let is_reply_in_host =
            Publication::is_reply(&exchange, &routing_key) && queues.owns_reply_address(&routing_key);
        Ok(Publication {
            host: self.host_id,
            sender: self.sender(),
            is_reply_in_host,
            exchange,
            routing_key,
            copy_keys,
            content,
            routes,
            delay,
        })
    }
}

impl Publishing {
    /// Publishes a message to its queues, or sends it to the client that waits for this reply. Returns the message if it has
    /// reached nobody. A full queue rejects its copy with a negative confirm.
    pub async fn publish(
        &mut self,
        mut message: Publication,
        dead_letters: &mut DeadLetters,
    ) -> Result<Option<PublishedMessage>, BrokerError> {
        let Routes { queues, delayed } = std::mem::take(&mut message.routes);
        let Publication { exchange, routing_key, copy_keys, content, delay, .. } = &message;
        let copies = queues.len() + delayed.len();
        self.exchanges.count(&self.engine, message.host, exchange, copies);
        let tag = self.confirms.as_mut().map(|confirms| confirms.add(copies));
        let mut record = write_record(exchange, routing_key, content);
        write_sender(&mut record, message.sender.clone());
        let is_delivered =
            message.is_reply_in_host && self.engine.reply(routing_key, Some(record.clone())).await;
        if copies == 0 {
            return Ok((!is_delivered).then(|| message.as_published()));
        }
        if !delayed.is_empty() {
            let keys: Vec<String> = std::iter::once(routing_key).chain(copy_keys).cloned().collect();
            for MessageCopy { topic, record, needs_upkeep } in
                delayed_copies(&self.engine.0.broker, message.host, &delayed, *delay, &keys, &record)
            {
                let _reservation = Reservation::default();
                self.add(topic, Outgoing { tag, record, original: None, needs_upkeep, _reservation }).await?;
            }
        }
        let records = std::iter::repeat_n(record, queues.len());
        for (target, record) in queues.into_iter().zip(records) {
            let (queue, topic) = (Arc::clone(&target.queue), QueueTopic::from(target));
            if let Some(_reservation) = self.reserve(&topic, &queue, message.body_bytes() as u64).await? {
                let needs_upkeep = needs_upkeep(&queue, &content.properties);
                self.add(topic, Outgoing { tag, record, original: None, needs_upkeep, _reservation }).await?;
                continue;
            }
            if let (Some(tag), Some(confirms)) = (tag, &mut self.confirms) {
                confirms.settle(tag, false);
            }
            if queue.properties.options.overflow == Overflow::RejectPublishDeadLetter {
                dead_letters.add(&queue, message.as_published(), None, Death::MaxLength).await?;
            }
        }
        Ok(None)
    }

    /// Reserves a place for a message in a queue. Returns `None` if the queue is full and rejects further messages.
    async fn reserve(
        &mut self,
        topic: &QueueTopic,
        queue: &Queue,
        bytes: u64,
    ) -> Result<Option<Reservation>, BrokerError> {
        let options = &queue.properties.options;
        if let Some(place) = self.engine.reserve(topic, options, bytes).await? {
            return Ok(Some(place));
        }
        // Messages in flight count twice if the queue contains them already. Wait for them to get an exact result.
        self.flush().await?;
        self.engine.reserve(topic, options, bytes).await
    }
}
