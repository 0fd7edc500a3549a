//! Delivers messages to the consumers of a channel.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_amqp_wire::ReplyCode;
use highwater_amqp_wire::methods::{
    BasicCancel, BasicCancelOk, BasicConsume, BasicConsumeOk, BasicDeliver, BasicGet, BasicGetEmpty, BasicGetOk,
};
use highwater_gateway::{BrokerError, to};
use highwater_proto::internal::v1::AmqpConsumer;
use highwater_queues::message::set_delivery_count;
use highwater_queues::{
    Consumer, ConsumerOptions, Delivery, Message, QueueGrant, QueueSession, SharedPlaces, consumer_timeout,
};
use highwater_types::ErrorCode;
use highwater_types::limits::SHARE_WINDOW_RECORDS;
use tokio::time::{Instant, sleep, timeout};

use super::Channel;
use super::acknowledge::{Delivered, Unacknowledged};
use super::reply::REPLY_TO;
use super::stream::{refuse_stream, selection};
use super::timeout::{Deadline, own_timeout_ms};
use crate::arguments::consumer_priority;
use crate::exception::Exception;
use crate::listing::shown;
use crate::outbox::Outbox;

/// Maximum number of messages in flight to a consumer that uses no acknowledgements.
const UNACKNOWLEDGED_CAPACITY: u32 = 1000;
/// Maximum number of messages that a channel delivers before it looks for other events.
const MESSAGES_AT_ONCE_MAX: usize = 64;
/// Maximum time that a client waits until the queue's coordinator knows that its consumer is cancelled.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after the failure of a node in which its consumers may still count, by the default `groups.session_timeout`.
const LOST_CONSUMER_TIMEOUT: Duration = Duration::from_secs(20);
const LOST_CONSUMER_INTERVAL: Duration = Duration::from_millis(250);
/// Prefix of the consumer tags that the node generates.
const GENERATED_TAG: &str = "amq.ctag-";

/// Consumers of a channel.
#[derive(Default)]
pub(super) struct ChannelConsumers {
    by_tag: BTreeMap<String, ChannelConsumer>,
    /// Tag of the consumer that received the last message. The consumers after it are polled first, so that all
    /// consumers take turns.
    last: String,
    /// Number of the newest consumer.
    last_number: u64,
    /// Maximum number of unacknowledged messages of each new consumer. 0 means no limit.
    pub(super) prefetch: u16,
    /// Limits the unacknowledged messages of all the channel's consumers together.
    pub(super) shared_places: Arc<SharedPlaces>,
}

struct ChannelConsumer {
    consumer: Consumer,
    grant: QueueGrant<to::Consume>,
    /// Whether the client acknowledges the messages.
    is_acknowledging: bool,
    is_exclusive: bool,
    prefetch: u16,
    number: u64,
    /// Replaces the queue's consumer timeout.
    timeout_ms: Option<u64>,
    _listing: Arc<AmqpConsumer>,
}

impl ChannelConsumer {
    /// Returns whether more than its messages depends on the consumer's end: its queue may have to be deleted, or the
    /// coordinator refuses other consumers until then.
    fn must_leave(&self) -> bool {
        self.grant.queue().properties.is_auto_delete || self.is_exclusive
    }
}

impl ChannelConsumers {
    /// Sets the maximum number of unacknowledged messages, either for each new consumer or for the whole channel.
    pub(super) fn set_prefetch(&mut self, count: u16, is_shared: bool) {
        if !is_shared {
            self.prefetch = count;
            return;
        }
        self.shared_places.set_limit((count > 0).then_some(count.into()));
        for ChannelConsumer { consumer, prefetch, is_acknowledging, .. } in self.by_tag.values() {
            consumer.set_capacity(self.capacity(*prefetch, *is_acknowledging));
        }
    }

    fn capacity(&self, prefetch: u16, is_acknowledging: bool) -> u32 {
        let own = match (is_acknowledging, prefetch) {
            (false, _) => return UNACKNOWLEDGED_CAPACITY,
            (true, 0) => u32::try_from(SHARE_WINDOW_RECORDS).unwrap_or(u32::MAX),
            (true, prefetch) => prefetch.into(),
        };
        own.min(self.shared_places.limit().unwrap_or(u32::MAX))
    }

    /// Waits until the client can receive another message, then returns the next message for any consumer.
    /// Cancel-safe.
    pub(super) async fn next(&mut self, outbox: &Outbox) -> (String, Result<Message, BrokerError>) {
        if self.by_tag.is_empty() {
            return std::future::pending().await;
        }
        outbox.has_room().await;
        let (tag, message) = poll_fn(|context| {
            // As in RabbitMQ, messages without acknowledgements take no shared place, but wait while there is none.
            let is_full = self.shared_places.poll_free(context).is_pending();
            let (last, by_tag) = (&self.last, &mut self.by_tag);
            let mut poll = |is_turn: fn(&String, &String) -> bool| {
                let open = by_tag.iter_mut().filter(|(_, consumer)| consumer.is_acknowledging || !is_full);
                open.filter(|(tag, _)| is_turn(tag, last)).find_map(|(tag, consumer)| {
                    match consumer.consumer.poll_next(context) {
                        Poll::Ready(message) => Some((tag.clone(), message)),
                        Poll::Pending => None,
                    }
                })
            };
            let next = poll(|tag, last| tag > last).or_else(|| poll(|tag, last| tag <= last));
            next.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        self.last.clone_from(&tag);
        (tag, message)
    }
}

impl Channel {
    pub(super) async fn consume(&mut self, consume: BasicConsume) -> Result<(), Exception> {
        let tag = match consume.consumer_tag.as_str() {
            "" => format!("{GENERATED_TAG}{:016x}", self.context.services.gateway.random().next_u64()),
            tag => tag.to_owned(),
        };
        if self.consumers.by_tag.contains_key(&tag) || self.replies.has_tag(&tag) {
            let reason = format!("attempt to reuse consumer tag '{tag}'");
            return Err(Exception::new(ReplyCode::NotAllowed, reason));
        }
        if consume.queue == REPLY_TO {
            return self.consume_replies(&consume, tag);
        }
        let name = self.queue_name(&consume.queue)?.to_owned();
        let queues = self.context.queues.named(&tag, self.context.peer).tracked_by(&self.members);
        let grant = queues.find(to::Consume, &name).await?;
        let (prefetch, is_acknowledging) = (self.consumers.prefetch, !consume.no_ack);
        let options = ConsumerOptions {
            capacity: self.consumers.capacity(prefetch, is_acknowledging),
            shared_places: if is_acknowledging {
                Arc::clone(&self.consumers.shared_places)
            } else {
                Arc::default()
            },
            priority: consumer_priority(&consume.arguments)?,
            is_exclusive: consume.exclusive,
            takes_one: false,
            keeps_queue: false,
            reads_ahead: grant.queue().properties.options.priority_max.is_none(),
        };
        let timeout_ms = own_timeout_ms(&consume.arguments);
        let consumer = if grant.queue().is_stream() {
            let (start, filter) = selection(grant.queue(), &consume, prefetch)?;
            // What the client has published before does not count as new.
            self.finish_publishing().await?;
            queues.consume_stream(&grant, options, start, filter).await?
        } else {
            self.join_queue(&queues, &grant, options).await?
        };
        self.consumers.last_number += 1;
        let is_single = grant.queue().properties.options.has_single_active_consumer && consumer.id().is_some();
        let time_limit = consumer_timeout(grant.queue(), timeout_ms).unwrap_or_default();
        let _listing = self.context.listing.add_consumer(AmqpConsumer {
            tag: tag.clone(),
            queue: name,
            prefetch: prefetch.into(),
            is_acknowledging,
            is_exclusive: consume.exclusive,
            arguments_json: shown(&consume.arguments),
            consumer_id: consumer.id().map(|id| id.as_str().to_owned()).unwrap_or_default(),
            is_single,
            is_active: (!is_single).then_some(true),
            timeout_ms: time_limit.as_millis().try_into().unwrap_or(u64::MAX),
        });
        self.reply_unless(consume.nowait, BasicConsumeOk { consumer_tag: tag.clone() });
        let consumer = ChannelConsumer {
            consumer,
            grant,
            is_acknowledging,
            is_exclusive: consume.exclusive,
            prefetch,
            number: self.consumers.last_number,
            timeout_ms,
            _listing,
        };
        self.consumers.by_tag.insert(tag, consumer);
        Ok(())
    }

    /// Adds a consumer to a queue. If an exclusive consumer is in the way and a node has just failed, waits until that
    /// consumer's session would have expired: it may be this client's own, on the failed node.
    async fn join_queue(
        &self,
        queues: &QueueSession,
        queue: &QueueGrant<to::Consume>,
        options: ConsumerOptions,
    ) -> Result<Consumer, BrokerError> {
        let cluster = self.context.services.gateway.cluster();
        let give_up_at = Instant::now() + LOST_CONSUMER_TIMEOUT;
        loop {
            let joined = queues.consume(queue, options.clone()).await;
            let is_in_use = joined.as_ref().is_err_and(|error| error.code == ErrorCode::InstanceInUse);
            if !is_in_use || Instant::now() >= give_up_at || !cluster.has_lost_node(LOST_CONSUMER_TIMEOUT).await
            {
                return joined;
            }
            sleep(LOST_CONSUMER_INTERVAL).await;
        }
    }

    /// Ends a consumer. The client can still acknowledge the messages that it has received.
    pub(super) async fn cancel(&mut self, cancel: &BasicCancel) {
        self.replies.cancel(&cancel.consumer_tag);
        // Clients often close the channel next. The successor of a single active consumer must then get the unacknowledged
        // messages before the later ones, so the node does not wait for such a consumer to leave.
        let is_awaited = |cancelled: &ChannelConsumer| {
            cancelled.must_leave() || !cancelled.grant.queue().properties.options.has_single_active_consumer
        };
        if let Some(consumer) = self.consumers.by_tag.remove(&cancel.consumer_tag).filter(is_awaited) {
            self.leave_queue(consumer).await;
        }
        self.reply_unless(cancel.nowait, BasicCancelOk { consumer_tag: cancel.consumer_tag.clone() });
    }

    /// Ends the consumers with these numbers, and tells the client.
    pub(super) fn cancel_by_number(&mut self, numbers: &BTreeSet<u64>) {
        let found = self.consumers.by_tag.iter().filter(|(_, consumer)| numbers.contains(&consumer.number));
        let tags: Vec<String> = found.map(|(tag, _)| tag.clone()).collect();
        for tag in tags {
            self.cancel_unasked(tag);
        }
    }

    fn cancel_unasked(&mut self, tag: String) {
        self.consumers.by_tag.remove(&tag);
        self.reply(BasicCancel { consumer_tag: tag, nowait: true });
    }

    /// Ends all consumers, and returns the unacknowledged messages to their queues. `is_cancelled` states whether the
    /// client has closed the channel, and not only lost its connection.
    pub(super) async fn leave_queues(&mut self, is_cancelled: bool) {
        (self.unacknowledged, self.transaction) = (Unacknowledged::default(), None);
        for consumer in std::mem::take(&mut self.consumers.by_tag).into_values() {
            if is_cancelled && consumer.must_leave() {
                self.leave_queue(consumer).await;
            }
        }
        self.context.services.engine.wait_until_left(&self.members).await;
    }

    /// Ends a consumer. If it was the last one of an auto-delete queue, deletes the queue. If the coordinator responds late,
    /// the queue's upkeep does this instead.
    async fn leave_queue(&self, consumer: ChannelConsumer) {
        let _ = timeout(LEAVE_TIMEOUT, consumer.consumer.leave()).await;
        self.context.queues.delete_if_abandoned(&consumer.grant).await;
    }

    /// Updates the settings of the queues that the channel consumes, if they may have changed.
    fn follow_queue_changes(&mut self) {
        if !self.queue_changes.has_changed().unwrap_or_default() {
            return;
        }
        self.queue_changes.mark_unchanged();
        for consumer in self.consumers.by_tag.values_mut() {
            self.context.queues.refresh(&mut consumer.grant);
        }
    }

    /// Delivers a message and those that are at hand behind it. `first` contains the tag of the message's consumer.
    pub(super) async fn on_messages(
        &mut self,
        first: (String, Result<Message, BrokerError>),
        outbox: &Outbox,
    ) -> Result<(), Exception> {
        let (mut tag, mut message) = first;
        for _ in 1..MESSAGES_AT_ONCE_MAX {
            self.on_message(tag, message).await?;
            if !self.deliverer.meter.is_ready() {
                return Ok(());
            }
            let Some(next) = self.consumers.next(outbox).now_or_never() else { return Ok(()) };
            (tag, message) = next;
        }
        self.on_message(tag, message).await
    }

    /// Delivers a message to a consumer. On an error, cancels the consumer and notifies the client.
    async fn on_message(
        &mut self,
        tag: String,
        message: Result<Message, BrokerError>,
    ) -> Result<(), Exception> {
        self.context.queues.rights().check_login()?;
        self.follow_queue_changes();
        let Some(consumer) = self.consumers.by_tag.get(&tag) else { return Ok(()) };
        let is_acknowledging = consumer.is_acknowledging;
        let opened = match message {
            Ok(message) => match self.deliverer.open(&consumer.grant, message, false).await {
                // A client that has lost access to one queue keeps its channel.
                Err(error) if error.denied.is_none() => return Err(error.into()),
                opened => opened,
            },
            Err(error) => Err(error),
        };
        let Delivery { mut message, shown_returns, is_redelivered, held, rejectable, .. } = match opened {
            Ok(Some(delivery)) => delivery,
            Ok(None) => return Ok(()),
            Err(error) => {
                tracing::debug!(consumer = tag, %error, "cancelled a consumer of an AMQP client");
                self.cancel_unasked(tag);
                return Ok(());
            }
        };
        set_delivery_count(&mut message.content.properties, shown_returns);
        let deadline = Deadline::new(consumer.grant.queue(), consumer.timeout_ms, Some(consumer.number));
        let delivery_tag = self.unacknowledged.next_tag();
        let deliver = BasicDeliver {
            consumer_tag: tag,
            delivery_tag,
            redelivered: is_redelivered,
            exchange: message.exchange.clone(),
            routing_key: message.routing_key.clone(),
        };
        self.context.outbox.message(self.context.number, deliver, &message.content);
        self.delivered(Delivered { held, rejectable, deadline }, delivery_tag, is_acknowledging);
        Ok(())
    }

    /// Records that a message was delivered to the client.
    fn delivered(&mut self, mut delivered: Delivered, tag: u64, is_acknowledging: bool) {
        delivered.held.note_delivery(&self.settling);
        if is_acknowledging && let Some(deadline) = &delivered.deadline {
            self.deadlines.add(deadline.at);
        }
        match is_acknowledging {
            true => self.unacknowledged.add(tag, delivered),
            false => delivered.held.finish(),
        }
    }

    /// Takes one message from a queue.
    pub(super) async fn get(&mut self, get: BasicGet) -> Result<(), Exception> {
        let name = self.queue_name(&get.queue)?.to_owned();
        let queues = self.context.queues.named("basic.get", self.context.peer).tracked_by(&self.members);
        let grant = queues.find(to::Consume, &name).await?;
        refuse_stream(grant.queue(), "basic.get")?;
        self.deliverer.meter.ready().await;
        let Delivery { mut message, shown_returns, is_redelivered, held, rejectable, .. } = loop {
            let Some(message) = queues.take_one(&grant).await? else {
                self.reply(BasicGetEmpty::default());
                return Ok(());
            };
            if let Some(delivery) = self.deliverer.open(&grant, message, true).await? {
                break delivery;
            }
        };
        set_delivery_count(&mut message.content.properties, shown_returns);
        let waiting = queues.count(&grant).await?.waiting;
        let delivery_tag = self.unacknowledged.next_tag();
        let found = BasicGetOk {
            delivery_tag,
            redelivered: is_redelivered,
            exchange: message.exchange.clone(),
            routing_key: message.routing_key.clone(),
            message_count: u32::try_from(waiting).unwrap_or(u32::MAX),
        };
        self.context.outbox.message(self.context.number, found, &message.content);
        let deadline = Deadline::new(grant.queue(), None, None);
        self.delivered(Delivered { held, rejectable, deadline }, delivery_tag, !get.no_ack);
        Ok(())
    }
}
