//! Converts messages to records and back.
//!
//! The body is the record's value. Headers of the record contain the exchange, the routing key and the properties,
//! so that a consumer gets the message exactly as it was published. Kafka clients can read the body, and AMQP
//! clients can consume records written by Kafka clients.

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::{Content, Properties, Table, Value, name_of_text, text_of_name};
use highwater_gateway::convert::record_format::structured;
use highwater_proto::v1;
use highwater_records::Record;
use highwater_routing::{Argument, Arguments, Field};
use highwater_types::Gather as _;

const EXCHANGE: &str = "amqp.exchange";
pub(crate) const ROUTING_KEY: &str = "amqp.routing-key";
pub(crate) const PROPERTIES: &str = "amqp.properties";
const UNATTENDED_DEATHS: &str = "amqp.unattended-deaths";
pub(crate) const SENDER: &str = "amqp.sender";

/// A message as delivered to consumers.
pub struct PublishedMessage {
    /// Exchange to which the message was published.
    pub exchange: String,
    /// Routing key with which it was published.
    pub routing_key: String,
    /// Its properties and body.
    pub content: Content,
    /// Number of entries at the start of the `x-death` header that the cluster has written since a client last
    /// published or rejected the message. Only these can show a cycle.
    pub(crate) unattended_deaths: usize,
    /// Name of the account that has published the message. Its rights limit where the cluster sends the message later.
    pub(crate) sender: Option<Bytes>,
    /// The key that a producer has given the record.
    pub(crate) record_key: Option<Bytes>,
}

/// Converts a message to a record.
pub(crate) fn write_record(exchange: &str, routing_key: &str, content: &Content) -> v1::Record {
    let header = |key: &str, value: Bytes| v1::Header { key: key.to_owned(), value: Some(value) };
    let mut properties = BytesMut::new();
    content.properties.encode(&mut properties);
    let headers = vec![
        header(EXCHANGE, Bytes::copy_from_slice(&name_of_text(exchange))),
        header(ROUTING_KEY, Bytes::copy_from_slice(&name_of_text(routing_key))),
        header(PROPERTIES, properties.freeze()),
    ];
    let value = match &content.body[..] {
        [only] => only.clone(),
        parts => parts.concat().into(),
    };
    v1::Record { value: Some(value), headers, ..v1::Record::default() }
}

/// Stores [`PublishedMessage::unattended_deaths`] in a record. RabbitMQ's clients can neither see nor set the value.
pub(crate) fn write_unattended_deaths(record: &mut v1::Record, count: usize) {
    if count > 0 {
        record
            .headers
            .push(v1::Header { key: UNATTENDED_DEATHS.to_owned(), value: Some(count.to_string().into()) });
    }
}

/// Stores [`PublishedMessage::sender`] in a record, in place of a header of that name from the client.
pub(crate) fn write_sender(record: &mut v1::Record, sender: Option<Bytes>) {
    if sender.is_some() {
        record.headers.retain(|header| header.key != SENDER);
        record.headers.push(v1::Header { key: SENDER.to_owned(), value: sender });
    }
}

/// Converts a record to a message. If the record was not published by an AMQP client, the routing key is the
/// queue's name.
pub fn read_record(record: v1::Record, queue: &str) -> PublishedMessage {
    let find = |name: &str| record.headers.iter().find(|header| header.key == name)?.value.as_ref();
    let text = |name: &str| find(name).map(|text| text_of_name(text));
    let properties = find(PROPERTIES).and_then(|encoded| Properties::decode(encoded).ok());
    let properties = properties.unwrap_or_else(|| properties_of(&record));
    let (exchange, routing_key) = (text(EXCHANGE), text(ROUTING_KEY));
    let unattended_deaths = text(UNATTENDED_DEATHS).and_then(|count| count.parse().ok()).unwrap_or_default();
    let sender = find(SENDER).cloned();
    let body = record.value.filter(|value| !value.is_empty()).into_iter().collect();
    PublishedMessage {
        exchange: exchange.unwrap_or_default(),
        routing_key: routing_key.unwrap_or_else(|| queue.to_owned()),
        content: Content { properties, body },
        unattended_deaths,
        sender,
        record_key: record.key,
    }
}

/// Like [`read_record`], for a record as it is stored. Avoids the conversion of records that AMQP clients have published.
pub(crate) fn read_stored(record: &Record, queue: &str) -> PublishedMessage {
    let find = |name: &str| record.headers.iter().find(|header| header.key == name.as_bytes())?.value.as_ref();
    let text = |name: &str| find(name).map(|text| text_of_name(text));
    let properties = find(PROPERTIES).and_then(|encoded| Properties::decode(encoded).ok());
    let (Some(properties), Some(exchange), Some(routing_key)) = (properties, text(EXCHANGE), text(ROUTING_KEY))
    else {
        return read_record(structured(record.clone()), queue);
    };
    let unattended_deaths = text(UNATTENDED_DEATHS).and_then(|count| count.parse().ok()).unwrap_or_default();
    let body = record.value.iter().filter(|value| !value.is_empty()).cloned().collect();
    PublishedMessage {
        exchange,
        routing_key,
        content: Content { properties, body },
        unattended_deaths,
        sender: find(SENDER).cloned(),
        record_key: record.key.clone(),
    }
}

/// Returns the size of a message, with which it counts towards quotas: the body and the headers.
pub fn content_bytes(content: &Content) -> usize {
    let headers = content.properties.headers.as_ref().map_or(0, |headers| headers.encoded().len());
    content.body.iter().map(|part| part.len()).sum::<usize>() + headers
}

/// Sets the header that contains the number of times a message was returned to its queue.
pub fn set_delivery_count(properties: &mut Properties, returns: u32) {
    if returns > 0 {
        set_number(properties, "x-delivery-count", returns.into());
    }
}

/// Adds a header, or replaces it.
pub(crate) fn set_number(properties: &mut Properties, header: &str, number: i64) {
    let headers = properties.headers.take().unwrap_or_default();
    let rest = headers.fields().filter(|(name, _)| *name != header.as_bytes());
    properties.headers = Some(rest.chain([(header.as_bytes(), Value::I64(number))]).collect());
}

/// Returns the routing key of a message that was published to an exchange, or an empty text if it was put into its queue
/// directly.
pub fn routing_key_of(record: &v1::Record) -> String {
    let find = |name: &str| record.headers.iter().find(|header| header.key == name)?.value.as_deref();
    match find(EXCHANGE) {
        None | Some(b"") => String::new(),
        Some(_) => String::from_utf8_lossy(find(ROUTING_KEY).unwrap_or_default()).into_owned(),
    }
}

/// Returns the properties for a record that was not published by an AMQP client: the record's headers, and its
/// timestamp in seconds.
pub(crate) fn properties_of(record: &v1::Record) -> Properties {
    let shown = record.headers.iter().filter(|header| header.key != SENDER);
    let fields = shown.clone().map(|header| {
        let value = header.value.as_ref().map_or(Value::Void, |value| Value::LongString(value));
        (header.key.as_str(), value)
    });
    let headers: Table = fields.collect();
    let seconds = record.timestamp_ms.and_then(|timestamp| u64::try_from(timestamp / 1000).ok());
    Properties { headers: (shown.count() > 0).then_some(headers), timestamp: seconds, ..Properties::default() }
}

/// Returns a header or a property by which an exchange routes a message.
pub(crate) fn header(properties: &Properties, field: Field<'_>) -> Option<Argument> {
    match field {
        Field::Header(name) => properties.headers.as_ref()?.get(name).as_ref().map(argument),
        Field::MessageId => properties.message_id.as_ref().map(|id| Argument::Bytes(id.0.to_vec())),
        Field::CorrelationId => properties.correlation_id.as_ref().map(|id| Argument::Bytes(id.0.to_vec())),
        Field::Timestamp => properties.timestamp.map(Argument::Timestamp),
    }
}

/// Converts the arguments of a declaration or a binding.
pub fn arguments(table: &Table) -> Arguments {
    table.fields().map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), argument(&value))).gather()
}

/// Converts a value to the form in which bindings compare it.
pub fn argument(value: &Value<'_>) -> Argument {
    match *value {
        Value::Void => Argument::Void,
        Value::Bool(value) => Argument::Boolean(value),
        Value::F32(number) => Argument::Float(f64::from(number).to_bits()),
        Value::F64(number) => Argument::Float(number.to_bits()),
        Value::LongString(bytes) | Value::ByteString(bytes) => Argument::Bytes(bytes.to_vec()),
        Value::Timestamp(seconds) => Argument::Timestamp(seconds),
        Value::Decimal { .. } | Value::Array(_) | Value::Table(_) => {
            let encoded: Table = [("", *value)].into_iter().collect();
            Argument::Encoded(encoded.encoded().to_vec())
        }
        // All others are integers.
        _ => value.as_integer().map_or(Argument::Void, Argument::Integer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_survives_the_way_through_a_record() {
        let headers: Table = [("retries", Value::I32(3))].into_iter().collect();
        let properties = Properties { headers: Some(headers), delivery_mode: Some(2), ..Properties::default() };
        let content = Content { properties, body: vec!["he".into(), "llo".into()] };
        let found = read_record(write_record("logs", "a.b", &content), "q");
        assert_eq!((found.exchange.as_str(), found.routing_key.as_str()), ("logs", "a.b"));
        assert_eq!(found.content.properties, content.properties);
        assert_eq!(found.content.body, ["hello"]);
    }

    #[test]
    fn a_record_of_another_client_is_a_message_with_its_headers() {
        let header = v1::Header { key: "trace".to_owned(), value: Some("7".into()) };
        let record = v1::Record {
            value: Some("hi".into()),
            headers: vec![header],
            timestamp_ms: Some(5000),
            ..v1::Record::default()
        };
        let found = read_record(record, "jobs");
        assert_eq!((found.exchange.as_str(), found.routing_key.as_str()), ("", "jobs"));
        let properties = found.content.properties;
        assert_eq!(properties.headers.unwrap().get("trace").unwrap().as_str(), Some("7"));
        assert_eq!(properties.timestamp, Some(5));
    }
}
