//! `PutMessages`: messages for one queue, at once or after a delay, and direct replies.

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
use crate::message::{ROUTING_KEY, write_sender};
use crate::schema_check::check_schemas;
use crate::{Delay, QueueSession, QueueTopic};

impl QueueSession {
    /// Appends messages to a queue. On return, they are durable.
    pub fn put(&self, request: v1::PutMessagesRequest) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(async move {
            let is_reply = request.queue.starts_with(REPLY_ADDRESS_PREFIX);
            match is_reply {
                // Only clients that have received the request know this address.
                true => self.rights().check_login()?,
                false => self.check_queue(to::Produce, &request.queue)?,
            }
            self.session.count_or_reject(prost::Message::encoded_len(&request))?;
            if is_reply {
                return self.reply(request).await;
            }
            let queue = self.find_existing(to::Produce, &request.queue).await.map_err(broker_error)?;
            let topic = QueueTopic::from(queue.clone());
            topic.check_writable()?;
            if request.messages.is_empty() {
                return Err(BrokerError::invalid_request(
                    "the request has no messages; it must have at least one",
                ));
            }
            if request.delay_ms > 0 {
                return self.put_delayed(&queue, request).await;
            }
            let options = &queue.queue.properties.options;
            // The places stay reserved until the queue contains the messages.
            let mut places = Vec::with_capacity(request.messages.len());
            for message in &request.messages {
                let place = self.engine.reserve(&topic, options, message.body.len() as u64).await?;
                places.push(place.ok_or_else(|| full_queue(&request.queue))?);
            }
            let expires = request.messages.iter().any(|message| message.ttl_ms.is_some());
            let records = request.messages.into_iter().map(|message| self.signed_record(&queue, message));
            let records = records.collect::<Result<_, _>>()?;
            self.engine.append(&topic, records, Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT)).await?;
            if expires || has_upkeep(&queue.queue) {
                self.engine.note_growth(&topic);
            }
            Ok(())
        })
    }

    /// Stores messages until their delay is over, either all of them or none.
    async fn put_delayed(
        &self,
        queue: &QueueOnTopic,
        request: v1::PutMessagesRequest,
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
        let delay = Delay::new(now, delay, self.host_id, DEFAULT_EXCHANGE, routing_keys, version);
        let (level, key) = (QueueTopic::of_level(&self.broker, delay.level(now)), delay.key());
        let record = |message| {
            let record = self.signed_record(queue, message)?;
            Ok(v1::Record { key: Some(key.clone()), ..record })
        };
        let records = request.messages.into_iter().map(record).collect::<Result<Vec<_>, BrokerError>>()?;
        check_schemas(&self.broker, queue.queue.topic, &records).await?;
        self.engine.append(&level, records, Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT)).await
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
        if request.delay_ms > 0 {
            return Err(BrokerError::invalid_request(
                "a direct reply cannot be delayed, because it is not stored",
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
