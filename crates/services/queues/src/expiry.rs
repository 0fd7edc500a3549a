//! When messages expire, and which ones the upkeep of their queue must know about.

use highwater_amqp_wire::Properties;
use highwater_routing::{Overflow, Queue};
use highwater_types::TimestampMs;

/// Returns the time to live of a message in a queue: the lower of the queue's and its own. As in RabbitMQ, messages
/// in a stream have none. A message without a timestamp counts as new.
pub(crate) fn time_to_live_ms(
    queue: &Queue,
    properties: &Properties,
    published_at_ms: Option<i64>,
) -> Option<u64> {
    let own = properties.expiration.as_ref().and_then(|ttl| ttl.as_str()?.parse::<u64>().ok());
    let of_queue = queue.message_ttl_ms_at(TimestampMs(published_at_ms.unwrap_or(i64::MAX)));
    [own, of_queue].into_iter().flatten().min().filter(|_| !queue.is_stream())
}

/// Returns the time at which a message expires.
pub(crate) fn expires_at(
    queue: &Queue,
    properties: &Properties,
    published_at_ms: Option<i64>,
) -> Option<TimestampMs> {
    let (ttl, published_at) = (time_to_live_ms(queue, properties, published_at_ms)?, published_at_ms?);
    Some(TimestampMs(published_at.saturating_add_unsigned(ttl)))
}

/// Returns whether the queue's upkeep must know about a message: because the message or another one can leave the queue
/// without a consumer, or because the queue has priorities.
pub(crate) fn needs_upkeep(queue: &Queue, properties: &Properties) -> bool {
    let options = &queue.properties.options;
    let drops_oldest = options.overflow == Overflow::DropHead;
    let has_limit = options.messages_max.is_some() || options.bytes_max.is_some();
    (drops_oldest && has_limit)
        || options.priority_max.is_some()
        || time_to_live_ms(queue, properties, None).is_some()
}
