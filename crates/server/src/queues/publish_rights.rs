//! The rights that a client needs to publish a message.

use std::time::Duration;

use highwater_access::{Operation, Resource};
use highwater_amqp::Properties;
use highwater_broker::{Broker, BrokerError, QueueError, QueueOnTopic, REPLY_ADDRESS_PREFIX, Routes};
use highwater_routing::message_delay;

use super::message::header;
use crate::access::Rights;
use crate::access::permissions::check_queue;

/// Checks that a client may send a message along its routes. Returns the time for which the exchanges in
/// `routes.delayed` delay it.
///
/// The queues behind such an exchange are known only when the delay is over. The client therefore needs the right to
/// write to the exchange, and to all queues that it would choose now.
///
/// # Errors
/// Returns an error if a right is missing, or if the delay is invalid.
pub(crate) fn check_routes<'a>(
    rights: &Rights,
    broker: &Broker,
    exchange: &str,
    routing_keys: impl Iterator<Item = &'a String> + Clone,
    properties: &Properties,
    routes: &Routes,
) -> Result<Duration, QueueError> {
    check_queues(rights, broker, exchange, routing_keys.clone(), &routes.queues)?;
    if routes.delayed.is_empty() {
        return Ok(Duration::ZERO);
    }
    let header = |name: &str| header(properties, name);
    for delaying in &routes.delayed {
        rights.check(Operation::Write, Resource::topic(delaying))?;
        let reached = broker.queues().route_after_delay(delaying, routing_keys.clone(), &header);
        check_queues(rights, broker, delaying, routing_keys.clone(), &reached)?;
    }
    Ok(message_delay(&header)?.unwrap_or_default())
}

/// Checks that the client may write to the queues that its message reaches. The error is the same whether or not a
/// queue exists.
fn check_queues<'a>(
    rights: &Rights,
    broker: &Broker,
    exchange: &str,
    routing_keys: impl Iterator<Item = &'a String> + Clone,
    queues: &[QueueOnTopic],
) -> Result<(), BrokerError> {
    if exchange.is_empty() {
        let may_write =
            |queue: &QueueOnTopic| rights.allows(Operation::Write, Resource::topic(queue.topic_name.as_str()));
        if queues.len() >= routing_keys.clone().count() && queues.iter().all(may_write) {
            return Ok(());
        }
        // The client has named the queues itself. One is missing or forbidden, so check all names in the client's order.
        for key in routing_keys.filter(|key| !key.starts_with(REPLY_ADDRESS_PREFIX)) {
            check_queue(rights, broker, Operation::Write, key)?;
        }
    }
    // Also check this for named queues, because a name may have lost its queue since the message was routed.
    for queue in queues {
        let (topic, shown) = (queue.topic_name.as_str(), "the topics of all queues that the message reaches");
        rights.check_hidden(Operation::Write, Resource::topic(topic), &shown)?;
    }
    Ok(())
}
