//! The copies of a message: one for each queue that it reaches, and one for each exchange that delays it.

use std::sync::Arc;
use std::time::Duration;

use highwater_amqp_wire::Content;
use highwater_broker::{Broker, Routes};
use highwater_proto::v1;
use highwater_routing::{HostId, message_delay};

use crate::expiry::needs_upkeep;
use crate::message::{header, write_record};
use crate::{Delay, QueueTopic};

/// A copy of a message, and where it is stored.
pub(crate) struct MessageCopy {
    pub(crate) topic: QueueTopic,
    pub(crate) record: v1::Record,
    /// Whether the queue's upkeep must know about the message.
    pub(crate) needs_upkeep: bool,
}

/// Returns the copies of a message that was routed with these keys. The first one is its own routing key.
pub(crate) fn copies(
    broker: &Broker,
    host: HostId,
    routes: Routes,
    exchange: &str,
    routing_keys: &[String],
    content: &Content,
) -> Vec<MessageCopy> {
    let Routes { queues, delayed } = routes;
    let properties = &content.properties;
    let routing_key = routing_keys.first().map(String::as_str).unwrap_or_default();
    let record = write_record(exchange, routing_key, content);
    // If the delay is invalid, the message must not get lost. It is then routed at once.
    let delay = message_delay(&|name| header(properties, name)).ok().flatten().unwrap_or_default();
    let delayed = delayed_copies(broker, host, &delayed, delay, routing_keys, &record);
    let queues = queues.into_iter().map(|target| MessageCopy {
        needs_upkeep: needs_upkeep(&target.queue, properties),
        topic: QueueTopic::from(target),
        record: record.clone(),
    });
    queues.chain(delayed).collect()
}

/// Returns the copies of a message for the exchanges that delay it.
pub(crate) fn delayed_copies(
    broker: &Broker,
    host: HostId,
    exchanges: &[Arc<str>],
    delay: Duration,
    routing_keys: &[String],
    record: &v1::Record,
) -> Vec<MessageCopy> {
    let (now, metadata_version) = (broker.clock().now(), broker.cluster().version());
    let copy = |exchange: &Arc<str>| {
        let delay = Delay::new(now, delay, host, exchange, routing_keys.to_vec(), metadata_version);
        let record = v1::Record { key: Some(delay.key()), ..record.clone() };
        MessageCopy { topic: QueueTopic::of_level(broker, delay.level(now)), record, needs_upkeep: false }
    };
    exchanges.iter().map(copy).collect()
}
