//! Direct replies: a client consumes `amq.rabbitmq.reply-to` and publishes requests with this name in `reply-to`. The
//! node replaces the name with the client's address. Whoever gets the request publishes the reply to the address.

use bytes::Bytes;
use highwater_amqp_wire::methods::{BasicConsume, BasicConsumeOk, BasicDeliver};
use highwater_amqp_wire::{Properties, ReplyCode};
use highwater_gateway::ReplyMailbox;
use highwater_proto::v1;
use highwater_queues::message::{content_bytes, read_record};
use prost::Message as _;

use super::Channel;
use crate::exception::Exception;
use crate::outbox::Outbox;

/// Name that clients use instead of their address.
pub(super) const REPLY_TO: &str = "amq.rabbitmq.reply-to";

/// The channel's consumer of direct replies, if there is one.
#[derive(Default)]
pub(super) struct DirectReplies(Option<(String, ReplyMailbox)>);

impl DirectReplies {
    /// Waits until the client can receive another message, then returns the next reply. Cancel-safe.
    pub(super) async fn next(&mut self, outbox: &Outbox) -> Bytes {
        let Some((_, mailbox)) = &mut self.0 else { return std::future::pending().await };
        outbox.has_room().await;
        mailbox.next().await
    }

    /// Returns whether the consumer of direct replies has this tag.
    pub(super) fn has_tag(&self, tag: &str) -> bool {
        self.0.as_ref().is_some_and(|(own, _)| own == tag)
    }

    /// Ends the consumer if it has this tag. Later replies are dropped.
    pub(super) fn cancel(&mut self, tag: &str) {
        self.0.take_if(|(own, _)| own == tag);
    }
}

impl Channel {
    /// Starts to consume direct replies. `tag` is the consumer's tag.
    pub(super) fn consume_replies(&mut self, consume: &BasicConsume, tag: String) -> Result<(), Exception> {
        let obstacle = match (consume.no_ack, &self.replies.0) {
            (false, _) => Some("reply consumer cannot acknowledge"),
            (true, Some(_)) => Some("reply consumer already set"),
            (true, None) => None,
        };
        if let Some(obstacle) = obstacle {
            return Err(Exception::new(ReplyCode::PreconditionFailed, obstacle));
        }
        let mailbox = self.context.queues.open_mailbox(self.context.number.0);
        self.reply_unless(consume.nowait, BasicConsumeOk { consumer_tag: tag.clone() });
        self.replies.0 = Some((tag, mailbox));
        Ok(())
    }

    /// Delivers a direct reply to the client.
    pub(super) fn on_reply(&mut self, reply: Bytes) {
        let Some((tag, _)) = &self.replies.0 else { return };
        let Ok(record) = v1::Record::decode(reply) else { return };
        let message = read_record(record, REPLY_TO);
        let deliver = BasicDeliver {
            consumer_tag: tag.clone(),
            delivery_tag: self.unacknowledged.next_tag(),
            redelivered: false,
            exchange: message.exchange,
            routing_key: message.routing_key,
        };
        self.context.outbox.message(self.context.number, deliver, &message.content);
        self.deliverer.meter.count(content_bytes(&message.content));
    }

    /// Replaces the name in `reply-to` with the client's address.
    pub(super) fn set_reply_address(&self, properties: &mut Properties) -> Result<(), Exception> {
        if properties.reply_to.as_ref().is_some_and(|name| name.as_str() == Some(REPLY_TO)) {
            let reason = "fast reply consumer does not exist";
            let consumer = self.replies.0.as_ref();
            let (_, mailbox) = consumer.ok_or_else(|| Exception::new(ReplyCode::PreconditionFailed, reason))?;
            properties.reply_to = Some(mailbox.address().into());
        }
        Ok(())
    }

    /// Returns whether direct replies can be sent to this queue name. Responders declare it to find out.
    pub(super) async fn is_reply_address(&self, queue: &str) -> bool {
        queue == REPLY_TO || self.context.queues.has_mailbox(queue).await
    }
}
