//! `ImportMessages`: messages from another AMQP broker, with their exchange, routing key and properties.
//!
//! The call stores no more than the queue has room for, even if the queue would make room by dropping its oldest messages.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_amqp_wire::{Content, Properties, text_of_name};
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::{Overflow, QueueType};
use highwater_types::ErrorCode;
use highwater_types::limits::{AMQP_MESSAGE_BYTES_MAX, PRODUCE_TIMEOUT_MS_DEFAULT, ROUTING_NAME_BYTES_MAX};

use super::broker_error;
use crate::expiry::needs_upkeep;
use crate::message::write_record;
use crate::unsent::size;
use crate::{QueueSession, QueueTopic};

impl QueueSession {
    /// Appends the first messages that fit. On return, they are durable.
    pub fn import_messages(
        &self,
        request: v1::ImportMessagesRequest,
    ) -> BoxFuture<'_, Result<v1::ImportMessagesResponse, BrokerError>> {
        Box::pin(async move {
            let found = self.find(to::Produce, &request.queue).await.map_err(broker_error)?.found;
            // Permissions in the host are not enough, because the messages can name any exchange and any user.
            self.rights().require(to::Produce, found.topic_name.as_str())?;
            self.session.count_or_reject(prost::Message::encoded_len(&request))?;
            let (topic, count) =
                (QueueTopic::from(found.clone()), self.count_fitting(&found, &request.messages).await?);
            let (mut records, mut bytes, mut has_upkeep) = (Vec::new(), 0, false);
            let bytes_max = self.engine.batch_bytes_max(&topic);
            for message in request.messages.iter().take(count) {
                let content = content(message)?;
                let record = write_record(
                    &text_of_name(&message.exchange),
                    &text_of_name(&message.routing_key),
                    &content,
                );
                bytes += size(&record);
                if bytes > bytes_max && !records.is_empty() {
                    break;
                }
                has_upkeep |= needs_upkeep(&found.queue, &content.properties);
                records.push(record);
            }
            let response =
                v1::ImportMessagesResponse { stored: records.len() as u32, topic_id: topic.id.to_string() };
            if !records.is_empty() {
                self.engine.append(&topic, records, Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT)).await?;
            }
            if has_upkeep {
                self.engine.note_growth(&topic);
            }
            Ok(response)
        })
    }

    /// Returns how many of the first messages the queue has room for.
    async fn count_fitting(
        &self,
        found: &QueueOnTopic,
        messages: &[v1::ImportedMessage],
    ) -> Result<usize, BrokerError> {
        let options = &found.queue.properties.options;
        // The limits of a stream are its retention.
        if options.queue_type == QueueType::Stream || options.messages_max.or(options.bytes_max).is_none() {
            return Ok(messages.len());
        }
        let topic = QueueTopic::from(found.clone());
        let mut room = self.engine.length_limit(&topic).room(&self.engine, &topic, options).await?;
        let fits = |message: &&v1::ImportedMessage| {
            let bytes = message.body.len() as u64;
            // A queue that rejects messages accepts the one that exceeds its limit.
            let needed = if options.overflow == Overflow::DropHead { bytes } else { 1 };
            let fits = room.messages > 0 && room.bytes >= needed;
            (room.messages, room.bytes) = (room.messages.saturating_sub(1), room.bytes.saturating_sub(bytes));
            fits
        };
        Ok(messages.iter().take_while(fits).count())
    }
}

fn content(message: &v1::ImportedMessage) -> Result<Content, BrokerError> {
    if message.body.len() as u64 > AMQP_MESSAGE_BYTES_MAX {
        let reason = format!(
            "a message has {} bytes, but can have at most {AMQP_MESSAGE_BYTES_MAX}",
            message.body.len()
        );
        return Err(BrokerError::new(ErrorCode::MessageTooLarge, reason));
    }
    if message.exchange.len().max(message.routing_key.len()) > ROUTING_NAME_BYTES_MAX {
        let reason =
            format!("an exchange's name and a routing key can have at most {ROUTING_NAME_BYTES_MAX} bytes");
        return Err(BrokerError::invalid_request(reason));
    }
    let properties = Properties::decode(&message.properties).map_err(|error| {
        BrokerError::invalid_request(format!("a message's properties cannot be decoded: {error}"))
    })?;
    Ok(Content { properties, body: vec![message.body.clone()] })
}
