//! The rights to queues and exchanges. Access rules name the topic of a queue, and treat an exchange like a topic.

use std::time::Duration;

use highwater_amqp_wire::Properties;
use highwater_broker::{Broker, BrokerError, QueueError, QueueOnTopic, REPLY_ADDRESS_PREFIX, Routes};
use highwater_gateway::access::Rights;
use highwater_gateway::{Action, to};
use highwater_routing::{DEFAULT_EXCHANGE, message_delay, topic_names_of_queue};
use highwater_types::TopicId;

use crate::message::header;

/// Checks that a client may perform an action on a queue. The error names only the queue: it is the same whether or not
/// the queue exists, while the name of its topic can differ.
pub(crate) fn check_queue(
    rights: &Rights,
    broker: &Broker,
    action: impl Action,
    queue: &str,
) -> Result<(), BrokerError> {
    rights.require_hidden(action, &topic_of_queue(broker, queue), &format_args!("the topic of queue {queue}"))
}

/// Checks that a client may perform an action on a queue that was found by its name. [`check_queue`] is not enough: in the
/// meantime, the queue may have been deleted, and the name may belong to another queue on another topic.
pub(crate) fn check_found_queue(
    rights: &Rights,
    action: impl Action,
    found: &QueueOnTopic,
) -> Result<(), BrokerError> {
    let topic = found.topic_name.as_str();
    // `check_queue` has already added an entry to the audit log.
    if rights.may(action, topic) {
        return Ok(());
    }
    rights.require_hidden(action, topic, &format_args!("the topic of queue {}", found.queue.name))
}

/// Returns the name of a queue's topic. If this node does not know the queue, returns the name that the topic normally
/// gets.
pub(crate) fn topic_of_queue(broker: &Broker, queue: &str) -> String {
    let known = broker.queues().route(DEFAULT_EXCHANGE, [queue], &|_| None).unwrap_or_default();
    let known = known.queues.into_iter().map(|queue| queue.topic_name);
    let usual = topic_names_of_queue(queue, TopicId(uuid::Uuid::nil()));
    known.chain(usual).next().map(|name| name.to_string()).unwrap_or_default()
}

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
        rights.require(to::Produce, delaying)?;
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
        let may_write = |queue: &QueueOnTopic| rights.may(to::Produce, queue.topic_name.as_str());
        if queues.len() >= routing_keys.clone().count() && queues.iter().all(may_write) {
            return Ok(());
        }
        // The client has named the queues itself. One is missing or forbidden, so check all names in the client's order.
        for key in routing_keys.filter(|key| !key.starts_with(REPLY_ADDRESS_PREFIX)) {
            check_queue(rights, broker, to::Produce, key)?;
        }
    }
    // Also check this for named queues, because a name may have lost its queue since the message was routed.
    for queue in queues {
        let (topic, shown) = (queue.topic_name.as_str(), "the topics of all queues that the message reaches");
        rights.require_hidden(to::Produce, topic, &shown)?;
    }
    Ok(())
}
