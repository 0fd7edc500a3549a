//! The node's part of order per key: what the key of a message is, and how it reaches the coordinator. The coordinator
//! decides which message is next.

mod key_reader;
mod producer;
mod tenure;

use bytes::Bytes;
use highwater_amqp_wire::{Properties, Table, Value};
use highwater_broker::Broker;
use highwater_consumer_groups::GroupName;
use highwater_records::Record;
use highwater_routing::OrderBy;
use highwater_types::TopicId;

pub(crate) use self::key_reader::read_keys;
pub(crate) use self::producer::{Producer, Stamp};
pub(crate) use self::tenure::Tenure;
use crate::api_messages::text_of;
use crate::message::{PROPERTIES, PublishedMessage, ROUTING_KEY};

/// Header with an explicit key. Unlike the key of a record, it survives a delay, and all protocols show it.
pub(crate) const KEY_HEADER: &str = "x-order-key";

/// Returns whether a share group delivers a topic's records in order per key. Other groups can read the topic too.
pub(crate) fn is_ordered_for(broker: &Broker, topic: TopicId, group: &GroupName) -> bool {
    broker.queues().queue_of_topic(topic).is_some_and(|found| {
        found.queue.properties.options.order_by.is_some() && found.topic_name.as_str() == group.as_str()
    })
}

/// Returns the first of these that is not empty: the explicit key, the queue's header, the record's key, and the
/// routing key if the queue is ordered by it.
pub(crate) fn key_of(order_by: &OrderBy, record: &Record) -> Option<Bytes> {
    let find = |name: &str| record.headers.iter().find(|header| header.key == name.as_bytes())?.value.clone();
    let in_headers = match find(PROPERTIES).and_then(|encoded| Properties::decode(&encoded).ok()) {
        Some(properties) => properties.headers.and_then(|headers| key_in_table(order_by, &headers)),
        None => key_headers(order_by).filter_map(find).find(|key| !key.is_empty()),
    };
    let routing_key = find(ROUTING_KEY).filter(|_| *order_by == OrderBy::RoutingKey);
    [in_headers, record.key.clone(), routing_key].into_iter().flatten().find(|key| !key.is_empty())
}

/// Copies the record's key into the headers of a dead letter, which thus has the same key after a redrive.
pub(crate) fn keep_key(order_by: &OrderBy, message: &mut PublishedMessage) {
    let headers = message.content.properties.headers.clone().unwrap_or_default();
    if let Some(key) = message.record_key.as_ref().filter(|_| key_in_table(order_by, &headers).is_none()) {
        let rest = headers.fields().filter(|(name, _)| *name != KEY_HEADER.as_bytes());
        message.content.properties.headers =
            Some(rest.chain([(KEY_HEADER.as_bytes(), Value::LongString(key))]).collect());
    }
}

fn key_headers(order_by: &OrderBy) -> impl Iterator<Item = &str> {
    let own = match order_by {
        OrderBy::RoutingKey => None,
        OrderBy::Header(name) => Some(&**name),
    };
    std::iter::once(KEY_HEADER).chain(own)
}

/// The number 7 and the text "7" are the same key, because other protocols have only text.
fn key_in_table(order_by: &OrderBy, headers: &Table) -> Option<Bytes> {
    let encoded =
        |value: Value<'_>| Bytes::from([("", value)].into_iter().collect::<Table>().encoded().to_vec());
    let values =
        key_headers(order_by).filter_map(|name| headers.get(name)).filter(|value| *value != Value::Void);
    values.map(|value| text_of(value).unwrap_or_else(|| encoded(value))).find(|key| !key.is_empty())
}
