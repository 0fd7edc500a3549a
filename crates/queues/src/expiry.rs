//! When messages expire or exceed their delivery limit, and which ones the upkeep of their queue must know about.

use highwater_amqp_wire::Properties;
use highwater_gateway::convert::record_format::timestamp_ms;
use highwater_records::Record;
use highwater_routing::{Overflow, Queue};
use highwater_types::TimestampMs;

use crate::death_header::Death;

/// Returns the time to live of a message in a queue: the lower of the queue's and its own.
fn time_to_live_ms(queue: &Queue, properties: &Properties) -> Option<u64> {
    let own = properties.expiration.as_ref().and_then(|ttl| ttl.as_str()?.parse::<u64>().ok());
    [own, queue.properties.options.message_ttl_ms].into_iter().flatten().min()
}

/// Returns the time at which a message expires.
pub(crate) fn expires_at(
    queue: &Queue,
    properties: &Properties,
    published_at_ms: Option<i64>,
) -> Option<TimestampMs> {
    let (ttl, published_at) = (time_to_live_ms(queue, properties)?, published_at_ms?);
    Some(TimestampMs(published_at.saturating_add_unsigned(ttl)))
}

/// Returns why a message must not be delivered, or `None` if it may be. `has_waited` states whether no consumer was
/// waiting for the message.
pub(crate) fn death_before_delivery(
    queue: &Queue,
    record: &Record,
    properties: &Properties,
    returns: u32,
    has_waited: bool,
    now: TimestampMs,
) -> Option<Death> {
    let has_expired = match time_to_live_ms(queue, properties) {
        // As in RabbitMQ, such a message is valid only for a consumer that receives it at once.
        Some(0) => has_waited || returns > 0,
        _ => expires_at(queue, properties, timestamp_ms(record)).is_some_and(|at| at <= now),
    };
    if has_expired {
        return Some(Death::Expired);
    }
    let limit = queue.properties.options.delivery_limit?;
    (returns > limit).then_some(Death::DeliveryLimit)
}

/// Returns whether the queue's upkeep must know about a message: because the message or another one can leave the queue
/// without a consumer, or because the queue has priorities.
pub(crate) fn needs_upkeep(queue: &Queue, properties: &Properties) -> bool {
    let options = &queue.properties.options;
    let drops_oldest = options.overflow == Overflow::DropHead;
    let has_limit = options.messages_max.is_some() || options.bytes_max.is_some();
    (drops_oldest && has_limit)
        || options.priority_max.is_some()
        || time_to_live_ms(queue, properties).is_some()
}
