//! Publishes the client's messages: finds their queues, appends them, and confirms them once they are durable.

use std::sync::Arc;
use std::time::Duration;

use highwater_access::{Operation, Resource};
use highwater_amqp::methods::{BasicAck, BasicNack, BasicPublish, BasicReturn};
use highwater_amqp::{Content, Method, Properties, ReplyCode};
use highwater_broker::{REPLY_ADDRESS_PREFIX, Routes};
use highwater_routing::{Overflow, Queue, RoutingError};

use super::{Channel, ChannelContext};
use crate::amqp::exception::Exception;
use crate::queues::carbon_copies::take_copy_keys;
use crate::queues::confirms::Confirm;
use crate::queues::copies::{MessageCopy, delayed_copies};
use crate::queues::death_header::Death;
use crate::queues::expiry::needs_upkeep;
use crate::queues::message::{PublishedMessage, header, write_record};
use crate::queues::publishing::Outgoing;
use crate::queues::{Published, QueueTopic, Reservation, check_routes};

/// A message, and where it is routed to.
#[derive(Default)]
pub(super) struct Publication {
    exchange: String,
    routing_key: String,
    /// Further routing keys.
    copy_keys: Vec<String>,
    /// Whether the client wants the message back if it reaches no queue.
    is_mandatory: bool,
    content: Box<Content>,
    routes: Routes,
    /// Time for which the exchanges in `routes.delayed` delay the message.
    delay: Duration,
}

impl Publication {
    /// Returns the size of the body.
    pub(super) fn body_bytes(&self) -> usize {
        self.content.body.iter().map(|part| part.len()).sum()
    }
}

impl Channel {
    /// Routes a message. Publishes it immediately, or with the client's next commit.
    pub(super) async fn publish(
        &mut self,
        publish: BasicPublish,
        mut content: Box<Content>,
    ) -> Result<(), Exception> {
        if publish.immediate {
            return Err(Exception::new(ReplyCode::NotImplemented, "immediate=true"));
        }
        let BasicPublish { exchange, routing_key, mandatory: is_mandatory, .. } = publish;
        if let Some(ttl) = &content.properties.expiration
            && ttl.as_str().and_then(|ttl| ttl.parse::<u64>().ok()).is_none()
        {
            let ttl = ttl.as_str().unwrap_or_default();
            let reason = format!("invalid expiration '{ttl}': it must be a number of milliseconds");
            return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
        }
        self.set_reply_address(&mut content.properties)?;
        self.check_user_id(&content.properties)?;
        let copy_keys = take_copy_keys(&mut content.properties)
            .map_err(|error| Exception::new(ReplyCode::PreconditionFailed, error.to_string()))?;
        if !exchange.is_empty() {
            // Check this first. Otherwise, users without rights could find out which exchanges exist.
            self.context.rights.check(Operation::Describe, Resource::topic(&exchange))?;
        }
        let properties = &content.properties;
        let keys = std::iter::once(&routing_key).chain(&copy_keys);
        let queues = self.context.services.broker.queues();
        let route = || queues.route(&exchange, keys.clone(), &|name| header(properties, name));
        let routes = match route() {
            // The error closes the channel, so ask the metadata leader first.
            Err(RoutingError::NotFound(_)) => {
                queues.exchange(&exchange).await?;
                route()?
            }
            Ok(routes)
                if routes.is_empty() && !is_reply(&exchange, &routing_key) && queues.catch_up().await? =>
            {
                route()?
            }
            routes => routes?,
        };
        let ChannelContext { services, rights, .. } = &self.context;
        let delay = check_routes(rights, &services.broker, &exchange, keys, properties, &routes)?;
        let message = Publication { exchange, routing_key, copy_keys, is_mandatory, content, routes, delay };
        match &mut self.transaction {
            Some(transaction) => transaction.publish(message, &self.context.services.transactions),
            None => self.deliver(message).await,
        }
    }

    /// Publishes a message to its queues, or sends it to the client that waits for this reply.
    pub(super) async fn deliver(&mut self, message: Publication) -> Result<(), Exception> {
        let Publication { exchange, routing_key, copy_keys, is_mandatory, content, routes, delay } = message;
        let Routes { queues, delayed } = routes;
        let copies = queues.len() + delayed.len();
        let tag = self.publishing.confirms.as_mut().map(|confirms| confirms.add(copies));
        let record = is_reply(&exchange, &routing_key).then(|| write_record(&exchange, &routing_key, &content));
        let engine = &self.context.services.engine;
        let is_delivered = record.is_some() && engine.reply(&routing_key, record).await;
        if copies == 0 {
            if is_mandatory && !is_delivered {
                let reply_text = ReplyCode::NoRoute.name().to_owned();
                let reply_code = ReplyCode::NoRoute.code();
                let returned = BasicReturn { reply_code, reply_text, exchange, routing_key };
                self.context.outbox.message(self.context.number, returned, &content);
            }
            return Ok(());
        }
        let record = write_record(&exchange, &routing_key, &content);
        if !delayed.is_empty() {
            let keys: Vec<String> = std::iter::once(routing_key.clone()).chain(copy_keys).collect();
            let broker = &self.context.services.broker;
            for MessageCopy { topic: queue, record, needs_upkeep } in
                delayed_copies(broker, &delayed, delay, &keys, &record)
            {
                let _reservation = Reservation::default();
                let message = Outgoing { tag, record, original: None, needs_upkeep, _reservation };
                self.publishing.add(queue, message).await?;
            }
        }
        let records = std::iter::repeat_n(record, queues.len());
        for (target, record) in queues.into_iter().zip(records) {
            let (queue, topic) = (Arc::clone(&target.queue), QueueTopic::from(target));
            let Some(place) = self.reserve(&topic, &queue, &content).await? else {
                self.reject_publish(&queue, &exchange, &routing_key, &content, tag).await?;
                continue;
            };
            let needs_upkeep = needs_upkeep(&queue, &content.properties);
            let message = Outgoing { tag, record, original: None, needs_upkeep, _reservation: place };
            self.publishing.add(topic, message).await?;
        }
        Ok(())
    }

    /// Reserves a place for a message in a queue. Returns `None` if the queue is full and rejects further messages.
    async fn reserve(
        &mut self,
        topic: &QueueTopic,
        queue: &Queue,
        content: &Content,
    ) -> Result<Option<Reservation>, Exception> {
        let options = &queue.properties.options;
        let bytes = content.body.iter().map(|part| part.len() as u64).sum();
        let place = self.context.services.engine.reserve(topic, options, bytes).await?;
        if place.is_some() {
            return Ok(place);
        }
        // Messages in flight count twice if the queue contains them already. Wait for them to get an exact result.
        self.finish_publishing().await?;
        Ok(self.context.services.engine.reserve(topic, options, bytes).await?)
    }

    /// Rejects a message because its queue is full. With publisher confirms, the client gets a negative one.
    async fn reject_publish(
        &mut self,
        queue: &Queue,
        exchange: &str,
        routing_key: &str,
        content: &Content,
        tag: Option<u64>,
    ) -> Result<(), Exception> {
        if let (Some(tag), Some(confirms)) = (tag, &mut self.publishing.confirms) {
            confirms.settle(tag, false);
        }
        if queue.properties.options.overflow == Overflow::RejectPublishDeadLetter {
            let message = PublishedMessage {
                exchange: exchange.to_owned(),
                routing_key: routing_key.to_owned(),
                content: content.clone(),
                unattended_deaths: 0,
            };
            self.dead_letters.add(queue, message, None, Death::MaxLength).await?;
        }
        Ok(())
    }

    pub(super) fn on_published(&mut self, published: Option<Published>) -> Result<(), Exception> {
        self.publishing.on_published(published)?;
        self.send_confirms();
        Ok(())
    }

    /// Waits until all messages of this channel are stored or have failed, so that the next command sees them
    /// in their queues.
    pub(super) async fn finish_publishing(&mut self) -> Result<(), Exception> {
        self.publishing.flush().await?;
        self.send_confirms();
        Ok(())
    }

    /// Checks that the property `user_id`, if the client has set it, is the name with which the client has logged in.
    fn check_user_id(&self, properties: &Properties) -> Result<(), Exception> {
        let (Some(user_id), Some(user)) = (&properties.user_id, &self.context.user) else { return Ok(()) };
        if user_id.0 == user.as_bytes() {
            return Ok(());
        }
        let user_id = String::from_utf8_lossy(&user_id.0);
        let reason = format!("user_id property set to '{user_id}' but authenticated user was '{user}'");
        Err(Exception::new(ReplyCode::PreconditionFailed, reason))
    }

    /// Sends the confirms that are due. A transaction has none: its commit confirms all messages.
    pub(super) fn send_confirms(&mut self) {
        if self.transaction.is_some() {
            return;
        }
        let Some(confirms) = &mut self.publishing.confirms else { return };
        for confirm in confirms.take() {
            let method: Method = match confirm {
                Confirm::Stored { tag, includes_earlier } => {
                    BasicAck { delivery_tag: tag, multiple: includes_earlier }.into()
                }
                Confirm::Failed { tag } => {
                    BasicNack { delivery_tag: tag, multiple: false, requeue: false }.into()
                }
            };
            self.context.outbox.method(self.context.number, method);
        }
    }
}

/// Returns whether a message is a direct reply to a client.
pub(super) fn is_reply(exchange: &str, routing_key: &str) -> bool {
    exchange.is_empty() && routing_key.starts_with(REPLY_ADDRESS_PREFIX)
}
