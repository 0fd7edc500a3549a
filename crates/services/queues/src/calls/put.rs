//! `InitQueueWriter` and `PutMessages`: messages for one queue, at once or after a delay, and direct replies.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, QueueOnTopic, REPLY_ADDRESS_PREFIX};
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::DEFAULT_EXCHANGE;
use highwater_types::ErrorCode;
use highwater_types::limits::{AMQP_MESSAGE_BYTES_MAX, DELAY_MS_MAX, PRODUCE_TIMEOUT_MS_DEFAULT};

use super::{broker_error, full_queue};
use crate::api_messages::{has_upkeep, new_record};
use crate::delayed::Put;
use crate::length_limit::{Reservations, rejects_messages};
use crate::message::{ROUTING_KEY, write_sender};
use crate::ordered::Stamp;
use crate::queue_writer::{first_token, stamp_of};
use crate::schema_check::check_schemas;
use crate::{Delay, QueueSession, QueueTopic};

impl QueueSession {
    /// Returns the first token of a new writer.
    pub fn init_writer<'a>(&'a self, queue: &'a str) -> BoxFuture<'a, Result<u64, BrokerError>> {
        Box::pin(async move {
            self.check_queue(to::Produce, queue)?;
            self.find_existing(to::Produce, queue).await.map_err(broker_error)?;
            Ok(first_token(self.broker.random().next_u64()))
        })
    }

    /// Appends messages to a queue. On return, they are durable.
    pub fn put(
        &self,
        request: v1::PutMessagesRequest,
    ) -> BoxFuture<'_, Result<v1::PutMessagesResponse, BrokerError>> {
        Box::pin(async move {
            let is_reply = request.queue.starts_with(REPLY_ADDRESS_PREFIX);
            match is_reply {
                // Only clients that have received the request know this address.
                true => self.rights().check_login()?,
                false => self.check_queue(to::Produce, &request.queue)?,
            }
            self.session.count_or_reject(prost::Message::encoded_len(&request))?;
            if is_reply {
                return self.reply(request).await.map(|()| v1::PutMessagesResponse::default());
            }
            let stamp = stamp_of(&request)?;
            let queue = self.find_existing(to::Produce, &request.queue).await.map_err(broker_error)?;
            let topic = QueueTopic::from(queue.clone());
            topic.check_writable()?;
            if request.messages.is_empty() {
                return Err(BrokerError::invalid_request(
                    "the request has no messages; it must have at least one",
                ));
            }
            let token = stamp.map(|_| request.token + 1);
            if request.delay_ms > 0 {
                self.put_delayed(&queue, request, stamp).await?;
                return Ok(v1::PutMessagesResponse { token, leader: None });
            }
            self.put_now(&queue, request, stamp).await?;
            let leader = self.broker.partitions().known_leader(topic.name.as_str(), topic.partition);
            Ok(v1::PutMessagesResponse { token, leader: leader.map(|(node, _)| node.0) })
        })
    }

    async fn put_now(
        &self,
        queue: &QueueOnTopic,
        request: v1::PutMessagesRequest,
        stamp: Option<Stamp>,
    ) -> Result<(), BrokerError> {
        let (topic, options) = (QueueTopic::from(queue.clone()), &queue.queue.properties.options);
        // The places stay reserved until the queue contains the messages, even if the client goes away.
        let mut places = Vec::with_capacity(request.messages.len());
        for message in &request.messages {
            let Some(place) = self.engine.reserve(&topic, options, message.body.len() as u64).await? else {
                break;
            };
            places.push(place);
        }
        let expires = request.messages.iter().any(|message| message.ttl_ms.is_some());
        let records = request.messages.into_iter().map(|message| self.signed_record(queue, message));
        let records = records.collect::<Result<Vec<_>, _>>()?;
        if places.len() < records.len() {
            drop(places);
            // An earlier attempt of this very request may have filled the queue.
            let Some(stamp) = stamp else { return Err(full_queue(&request.queue)) };
            let batch = stamp.encode(records, self.broker.clock().latest())?;
            if !self.engine.has_batch(&topic, batch).await? {
                return Err(full_queue(&request.queue));
            }
        } else if rejects_messages(options) && (stamp.is_some() || topic.may_append_late()) {
            let bytes: usize = records.iter().map(prost::Message::encoded_len).sum();
            let (queues, topic) = (self.clone(), topic.clone());
            let store = async move { queues.store(&topic, records, stamp, places.into()).await };
            self.engine.detached().run_to_end(bytes, Box::pin(store)).await?;
        } else {
            self.store(&topic, records, stamp, places.into()).await?;
        }
        if expires || has_upkeep(&queue.queue) {
            self.engine.note_growth(&topic);
        }
        Ok(())
    }

    async fn store(
        &self,
        topic: &QueueTopic,
        records: Vec<v1::Record>,
        stamp: Option<Stamp>,
        places: Reservations,
    ) -> Result<(), BrokerError> {
        let timeout = Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT);
        match stamp {
            Some(stamp) => self.engine.append_stamped(topic, records, stamp).await,
            None => self.engine.append_into(topic, records, &places, timeout).await,
        }
    }

    /// Stores messages until their delay is over, either all of them or none.
    async fn put_delayed(
        &self,
        queue: &QueueOnTopic,
        request: v1::PutMessagesRequest,
        stamp: Option<Stamp>,
    ) -> Result<(), BrokerError> {
        if request.delay_ms > DELAY_MS_MAX {
            let message =
                format!("delay_ms is {}, but can be at most {DELAY_MS_MAX} (10 years)", request.delay_ms);
            return Err(BrokerError::invalid_request(message));
        }
        if prost::Message::encoded_len(&request) as u64 > AMQP_MESSAGE_BYTES_MAX {
            let message =
                format!("delayed messages can have at most {AMQP_MESSAGE_BYTES_MAX} bytes per request");
            return Err(BrokerError::new(ErrorCode::MessageTooLarge, message));
        }
        self.broker.queues().ensure_delayed_topic().await?;
        let (now, delay) = (self.broker.clock().now(), Duration::from_millis(request.delay_ms));
        let (routing_keys, version) = (vec![queue.queue.name.to_string()], self.broker.cluster().version());
        let mut delay = Delay::new(now, delay, self.host_id, DEFAULT_EXCHANGE, routing_keys, version);
        delay.put = Some(Put::new(&queue.queue, now));
        // The level depends only on `delay_ms`, so a retry reaches the partition that knows its first attempt.
        let (level, key) = (QueueTopic::of_level(&self.broker, delay.level(now)), delay.key());
        let record = |message| {
            let record = self.signed_record(queue, message)?;
            Ok(v1::Record { key: Some(key.clone()), ..record })
        };
        let records = request.messages.into_iter().map(record).collect::<Result<Vec<_>, BrokerError>>()?;
        check_schemas(&self.broker, queue.queue.topic, &records).await?;
        self.broker.queues().note_delay(&queue.queue, delay.due()).await.map_err(broker_error)?;
        self.store(&level, records, stamp, Reservations::default()).await
    }

    fn signed_record(
        &self,
        found: &QueueOnTopic,
        message: v1::NewQueueMessage,
    ) -> Result<v1::Record, BrokerError> {
        let mut record = new_record(&found.queue.name, message)?;
        if found.queue.properties.options.order_by.is_some() {
            // Otherwise, all messages with properties would have the queue's name as their key.
            record.headers.retain(|header| header.key != ROUTING_KEY);
        }
        write_sender(&mut record, self.sender());
        Ok(record)
    }

    /// Sends replies to the client that waits for them.
    async fn reply(&self, request: v1::PutMessagesRequest) -> Result<(), BrokerError> {
        if request.delay_ms > 0 || request.token != 0 {
            return Err(BrokerError::invalid_request(
                "a direct reply cannot be delayed or have a token, because it is not stored",
            ));
        }
        for message in request.messages {
            let record = new_record(&request.queue, message)?;
            if !self.queues().owns_reply_address(&request.queue)
                || !self.engine.reply(&request.queue, Some(record)).await
            {
                let message = "the client that waited for this reply is gone, or does not receive its replies";
                return Err(BrokerError::new(ErrorCode::UnknownQueue, message));
            }
        }
        Ok(())
    }
}
