//! Permissions that are more than one right to one name. They are the same in every protocol.

use highwater_access::{Operation, Resource};
use highwater_broker::{Broker, BrokerError, QueueOnTopic};
use highwater_routing::{DEFAULT_EXCHANGE, topic_names_of_queue};
use highwater_types::TopicId;

use super::Rights;

/// Checks that a client is allowed to perform an operation on a queue. Access rules name the queue's topic. The error
/// names only the queue: it is the same whether or not the queue exists, while the name of its topic can differ.
pub(crate) fn check_queue(
    rights: &Rights,
    broker: &Broker,
    operation: Operation,
    queue: &str,
) -> Result<(), BrokerError> {
    let topic = topic_of_queue(broker, queue);
    rights.check_hidden(operation, Resource::topic(&topic), &format_args!("the topic of queue {queue}"))
}

/// Checks that a client is allowed to perform an operation on a queue that was found by its name. [`check_queue`] is
/// not enough: in the meantime, the queue may have been deleted, and the name may belong to another queue on another
/// topic.
pub(crate) fn check_found_queue(
    rights: &Rights,
    operation: Operation,
    found: &QueueOnTopic,
) -> Result<(), BrokerError> {
    let topic = Resource::topic(found.topic_name.as_str());
    // `check_queue` has already added an entry to the audit log.
    if rights.allows(operation, topic) {
        return Ok(());
    }
    rights.check_hidden(operation, topic, &format_args!("the topic of queue {}", found.queue.name))
}

/// Returns the name of a queue's topic. If this node does not know the queue, returns the name that the topic normally
/// gets.
fn topic_of_queue(broker: &Broker, queue: &str) -> String {
    let known = broker.queues().route(DEFAULT_EXCHANGE, [queue], &|_| None).unwrap_or_default();
    let known = known.queues.into_iter().map(|queue| queue.topic_name);
    let usual = topic_names_of_queue(queue, TopicId(uuid::Uuid::nil()));
    known.chain(usual).next().map(|name| name.to_string()).unwrap_or_default()
}

/// Checks that a client is allowed to create a topic. It needs the `Create` right for either the topic or the
/// cluster.
pub(crate) fn may_create_topic(rights: &Rights, name: &str) -> Result<(), BrokerError> {
    let topic = Resource::topic(name);
    if rights.has_cluster_right(Operation::Create) {
        rights.log_change(&format_args!("{} {topic}", Operation::Create));
        return Ok(());
    }
    rights.check(Operation::Create, topic)
}

/// Checks that a client is allowed to create a queue, and with it a topic.
pub(crate) fn may_create_queue(rights: &Rights, broker: &Broker, queue: &str) -> Result<(), BrokerError> {
    match rights.has_cluster_right(Operation::Create) {
        true => may_create_topic(rights, &topic_of_queue(broker, queue)),
        false => check_queue(rights, broker, Operation::Create, queue),
    }
}

/// Checks that a client is allowed to write to at least one topic. No other client needs a producer id.
pub(crate) fn may_write_something(rights: &Rights) -> Result<(), BrokerError> {
    let may_write = rights.allows_any(Operation::Write, Resource::topic(""))
        || rights.allows(Operation::IdempotentWrite, Resource::CLUSTER);
    match may_write {
        true => Ok(()),
        false => Err(rights.denied(&"write to any topic")),
    }
}
