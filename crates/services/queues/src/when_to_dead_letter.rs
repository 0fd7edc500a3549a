//! Decides when a message that no consumer has rejected becomes a dead letter, and for which reason. `dead_letters.rs`
//! then publishes it.

use highwater_amqp_wire::Properties;
use highwater_broker::Broker;
use highwater_consumer_groups::share::Death;
use highwater_gateway::convert::record_format::timestamp_ms;
use highwater_records::Record;
use highwater_routing::{Queue, QueueOptions};
use highwater_types::TimestampMs;

use crate::expiry::{expires_at, time_to_live_ms};

/// An attempt to deliver a message.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    /// How often the message has been returned to its queue.
    pub(crate) returns: u32,
    /// Whether the message was in the queue before a consumer waited for it.
    pub(crate) has_waited: bool,
    pub(crate) now: TimestampMs,
}

/// Returns why a message must not be delivered, or `None` if it may be.
pub(crate) fn death_before_delivery(
    broker: &Broker,
    queue: &Queue,
    record: &Record,
    properties: &Properties,
    attempt: Attempt,
) -> Option<Death> {
    let is_too_late = match time_to_live_ms(queue, properties, timestamp_ms(record.timestamp)) {
        // As in RabbitMQ, such a message is valid only for a consumer that receives it at once.
        Some(0) => attempt.has_waited || attempt.returns > 0,
        _ => has_expired(broker, queue, record, properties, attempt.now),
    };
    if is_too_late {
        return Some(Death::Expired);
    }
    // The coordinator applies the limit when a message returns, so a new policy spares those that wait. Only the queue's
    // own limit applies to them too, because `queue alter` promises that.
    let exceeds = |options: &QueueOptions| options.delivery_limit.is_some_and(|limit| attempt.returns > limit);
    let is_dead = exceeds(&queue.properties.options) && exceeds(queue.own_options());
    is_dead.then_some(Death::DeliveryLimit)
}

/// Applies the limit of a Kafka share group. It counts deliveries, whereas a queue's own limit counts returns.
pub(crate) fn death_by_group_limit(returns: u32, deliveries_max: Option<u32>) -> Option<Death> {
    (returns >= deliveries_max?).then_some(Death::DeliveryLimit)
}

/// Returns why the coordinator has withdrawn a message. It withdraws only expired messages, and those above a limit.
pub(crate) fn death_of_withdrawn(
    broker: &Broker,
    queue: &Queue,
    record: &Record,
    properties: &Properties,
    now: TimestampMs,
) -> Death {
    if has_expired(broker, queue, record, properties, now) { Death::Expired } else { Death::MaxLength }
}

fn has_expired(
    broker: &Broker,
    queue: &Queue,
    record: &Record,
    properties: &Properties,
    now: TimestampMs,
) -> bool {
    expires_at(&**broker.clock(), queue, properties, timestamp_ms(record.timestamp)).is_some_and(|at| at <= now)
}
