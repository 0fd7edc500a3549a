//! Publishes the client's messages: finds their queues, appends them, and confirms them once they are durable.

use highwater_amqp_wire::methods::{BasicAck, BasicNack, BasicPublish, BasicReturn};
use highwater_amqp_wire::{Content, Method, Properties, ReplyCode};
use highwater_gateway::quotas::Counted;
use highwater_queues::carbon_copies::take_copy_keys;
use highwater_queues::confirms::Confirm;
use highwater_queues::message::PublishedMessage;
use highwater_queues::{MissingExchange, Publication, Published};

use super::Channel;
use crate::exception::Exception;

/// A message that was routed.
#[derive(Default)]
pub(super) struct RoutedMessage {
    pub(super) publication: Publication,
    /// Whether the client wants the message back if it reaches no queue.
    is_mandatory: bool,
}

impl Channel {
    /// Routes a message. Publishes it immediately, or with the client's next commit.
    pub(super) async fn publish(
        &mut self,
        publish: BasicPublish,
        mut content: Box<Content>,
        counted: Counted,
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
        let copy_keys = take_copy_keys(&mut content.properties).map_err(|error| {
            Exception::new(ReplyCode::PreconditionFailed, format!("invalid message: {error}"))
        })?;
        let routed = self.context.queues.route(
            exchange,
            routing_key,
            copy_keys,
            content,
            MissingExchange::Fails,
            counted,
        );
        let message = RoutedMessage { publication: routed.await?, is_mandatory };
        match &mut self.transaction {
            Some(transaction) => transaction.publish(message, &self.context.services.transactions),
            None => self.deliver(message).await,
        }
    }

    /// Publishes a message to its queues, or sends it to the client that waits for this reply.
    pub(super) async fn deliver(&mut self, message: RoutedMessage) -> Result<(), Exception> {
        let RoutedMessage { publication, is_mandatory } = message;
        let unrouted = self.publishing.publish(publication, &mut self.deliverer.dead_letters).await?;
        if let Some(PublishedMessage { exchange, routing_key, content, .. }) = unrouted.filter(|_| is_mandatory)
        {
            let (reply_code, reply_text) = (ReplyCode::NoRoute.code(), ReplyCode::NoRoute.name().to_owned());
            let returned = BasicReturn { reply_code, reply_text, exchange, routing_key };
            self.context.outbox.message(self.context.number, returned, &content);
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
        if user_id.0 == user.as_bytes() || self.context.queues.rights().may_impersonate() {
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
