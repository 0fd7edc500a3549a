//! Converts messages between RabbitMQ's clients and the gRPC API: messages of both kinds of publishers, and dead letters
//! from both kinds of consumers. All clients can therefore share a queue.

use bytes::Bytes;
use highwater_amqp_wire::{Content, Properties, ShortString, Table, Value};
use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, Queue};
use highwater_types::TimestampMs;
use highwater_types::limits::ROUTING_NAME_BYTES_MAX;

use crate::death_header::{FIRST_DEATH, LAST_DEATH, X_DEATH};
use crate::expiry::needs_upkeep;
use crate::message::{
    PROPERTIES, PublishedMessage, SENDER, properties_of, read_record, write_record, write_sender,
};
use crate::ordered::KEY_HEADER;

/// Header with the error that a consumer reported when it rejected the message.
const X_ERROR: &str = "x-error";
/// Maximum length of the error, in bytes. It becomes part of the message.
const ERROR_BYTES_MAX: usize = 1000;

/// Where a dead letter came from, and why it was removed there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Removal {
    pub(crate) queue: String,
    pub(crate) reason: String,
    pub(crate) error: String,
    pub(crate) count: u64,
    pub(crate) at: TimestampMs,
    exchange: String,
    routing_key: String,
}

/// Returns whether the upkeep of a queue must know about new messages without a time to live of their own.
pub(crate) fn has_upkeep(queue: &Queue) -> bool {
    needs_upkeep(queue, &Properties::default())
}

/// Converts a message of the gRPC API to one that a RabbitMQ client could have published.
///
/// # Errors
/// Returns an error if one of the properties is too long or too high.
pub(crate) fn new_content(message: v1::NewQueueMessage) -> Result<Content, BrokerError> {
    let v1::NewQueueMessage { body, headers, priority, ttl_ms, reply_to, correlation_id, key } = message;
    let headers = with_key(headers, key);
    let Ok(priority) = u8::try_from(priority) else {
        let message = format!("the priority of a message is {priority}, but can be at most {}", u8::MAX);
        return Err(BrokerError::invalid_request(message));
    };
    let properties = Properties {
        priority: (priority > 0).then_some(priority),
        expiration: ttl_ms.map(|ttl_ms| ttl_ms.to_string().as_str().into()),
        reply_to: short_string("reply_to", &reply_to)?,
        correlation_id: short_string("correlation_id", &correlation_id)?,
        ..properties_of(&v1::Record { headers, ..v1::Record::default() })
    };
    Ok(Content { properties, body: vec![body] })
}

fn with_key(mut headers: Vec<v1::Header>, key: String) -> Vec<v1::Header> {
    if !key.is_empty() {
        headers.retain(|header| header.key != KEY_HEADER);
        headers.push(v1::Header { key: KEY_HEADER.to_owned(), value: Some(key.into()) });
    }
    headers
}

fn short_string(name: &str, text: &str) -> Result<Option<ShortString>, BrokerError> {
    match text.len() {
        0 => Ok(None),
        1..=ROUTING_NAME_BYTES_MAX => Ok(Some(text.into())),
        bytes => {
            let message = format!(
                "the {name} of a message has {bytes} bytes; at most {ROUTING_NAME_BYTES_MAX} are allowed"
            );
            Err(BrokerError::invalid_request(message))
        }
    }
}

/// Returns the record for a message that a client of the gRPC API puts into a queue directly.
///
/// # Errors
/// Returns the same errors as [`new_content`].
pub(crate) fn new_record(queue: &str, message: v1::NewQueueMessage) -> Result<v1::Record, BrokerError> {
    let has_properties = message.priority > 0
        || message.ttl_ms.is_some()
        || !(message.reply_to.is_empty() && message.correlation_id.is_empty());
    match has_properties {
        true => Ok(write_record(DEFAULT_EXCHANGE, queue, &new_content(message)?)),
        false => Ok(v1::Record {
            value: Some(message.body),
            headers: with_key(message.headers, message.key),
            ..v1::Record::default()
        }),
    }
}

/// Returns the content and the headers of a message. The properties of a RabbitMQ client become headers with their AMQP
/// names. Omits tables and arrays.
pub fn content(mut record: v1::Record) -> (Bytes, Vec<v1::Header>) {
    if !record.headers.iter().any(|header| header.key == PROPERTIES) {
        record.headers.retain(|header| header.key != SENDER);
        return (record.value.unwrap_or_default(), record.headers);
    }
    let PublishedMessage { content: Content { properties, body }, .. } = read_record(record, "");
    let header = |key: &str, value: Bytes| v1::Header { key: key.to_owned(), value: Some(value) };
    let short = [
        ("content-type", &properties.content_type),
        ("content-encoding", &properties.content_encoding),
        ("correlation-id", &properties.correlation_id),
        ("reply-to", &properties.reply_to),
        ("message-id", &properties.message_id),
        ("type", &properties.r#type),
        ("app-id", &properties.app_id),
    ];
    let short = short.into_iter().filter_map(|(name, value)| Some(header(name, value.as_ref()?.0.clone())));
    let fields = properties.headers.iter().flat_map(Table::fields);
    let fields = fields.filter_map(|(name, value)| {
        let value = if value == Value::Void { None } else { Some(text_of(value)?) };
        Some(v1::Header { key: String::from_utf8_lossy(name).into_owned(), value })
    });
    (body.into_iter().next().unwrap_or_default(), short.chain(fields).collect())
}

/// Returns a header's value as clients of other protocols see it, or `None` if it has no such form.
pub(crate) fn text_of(value: Value<'_>) -> Option<Bytes> {
    Some(match value {
        Value::LongString(bytes) | Value::ByteString(bytes) => Bytes::copy_from_slice(bytes),
        Value::Bool(value) => value.to_string().into(),
        Value::F32(number) => number.to_string().into(),
        Value::F64(number) => number.to_string().into(),
        Value::Timestamp(seconds) => seconds.to_string().into(),
        other => other.as_integer()?.to_string().into(),
    })
}

/// Adds the error with which a consumer has rejected a message to its headers. Does nothing if `error` is empty.
pub fn add_error(message: &mut PublishedMessage, error: &str) {
    if !error.is_empty() {
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        let error = (X_ERROR.as_bytes(), Value::LongString(error.as_bytes()));
        let headers = message.content.properties.headers.take().unwrap_or_default();
        message.content.properties.headers = Some(without(&headers, &[X_ERROR]).chain([error]).collect());
    }
}

/// Returns why a message was last removed from a queue. Returns `None` if it is not a dead letter.
pub(crate) fn last_removal(record: &v1::Record) -> Option<Removal> {
    let encoded = record.headers.iter().find(|header| header.key == PROPERTIES)?.value.as_ref()?;
    let headers = Properties::decode(encoded).ok()?.headers?;
    let Value::Array(mut deaths) = headers.get(X_DEATH)? else { return None };
    let Value::Table(death) = deaths.next()? else { return None };
    let text = |name: &str| death.get(name).and_then(|value| Some(value.as_str()?.to_owned()));
    let seconds = match death.get("time") {
        Some(Value::Timestamp(seconds)) => i64::try_from(seconds).unwrap_or_default(),
        _ => 0,
    };
    let routing_key = match death.get("routing-keys") {
        Some(Value::Array(mut keys)) => keys.next().and_then(|key| Some(key.as_str()?.to_owned())),
        _ => None,
    };
    let count = death.get("count").and_then(|count| u64::try_from(count.as_integer()?).ok());
    Some(Removal {
        queue: text("queue")?,
        reason: text("reason").unwrap_or_default(),
        error: headers.get(X_ERROR).and_then(|error| Some(error.as_str()?.to_owned())).unwrap_or_default(),
        count: count.unwrap_or(1),
        at: TimestampMs(seconds.saturating_mul(1000)),
        exchange: text("exchange").unwrap_or_default(),
        routing_key: routing_key.unwrap_or_default(),
    })
}

/// Returns a dead letter as it was before its removal.
pub(crate) fn restored(record: v1::Record, removal: &Removal) -> v1::Record {
    const DELIVERY_COUNT: &str = "x-delivery-count";
    let PublishedMessage { mut content, sender, .. } = read_record(record, "");
    let headers = content.properties.headers.take().unwrap_or_default();
    let added = [&[X_DEATH, X_ERROR, DELIVERY_COUNT][..], &FIRST_DEATH, &LAST_DEATH].concat();
    let headers: Table = without(&headers, &added).collect();
    content.properties.headers = (!headers.encoded().is_empty()).then_some(headers);
    let mut record = write_record(&removal.exchange, &removal.routing_key, &content);
    write_sender(&mut record, sender);
    record
}

/// Returns all fields except those with the given names.
fn without<'a>(headers: &'a Table, names: &'a [&str]) -> impl Iterator<Item = (&'a [u8], Value<'a>)> {
    headers.fields().filter(move |(found, _)| names.iter().all(|name| name.as_bytes() != *found))
}

#[cfg(test)]
mod tests {
    use highwater_consumer_groups::share::Death;

    use super::*;
    use crate::death_header::add_death;

    #[test]
    fn properties_of_a_message_reach_clients_of_both_protocols() {
        let header =
            |key: &str, value: &'static str| v1::Header { key: key.to_owned(), value: Some(value.into()) };
        let message = v1::NewQueueMessage {
            body: "hi".into(),
            headers: vec![header("user", "ada")],
            ..Default::default()
        };
        let plain = new_record("jobs", message.clone()).unwrap();
        assert_eq!(plain.headers, message.headers, "a message without properties needs no conversion");

        let message = v1::NewQueueMessage {
            priority: 3,
            ttl_ms: Some(5000),
            reply_to: "answers".to_owned(),
            correlation_id: "17".to_owned(),
            ..message
        };
        let record = new_record("jobs", message.clone()).unwrap();
        let properties = read_record(record.clone(), "").content.properties;
        assert_eq!((properties.priority, properties.expiration), (Some(3), Some("5000".into())));
        let (body, headers) = content(record);
        let expected = [header("correlation-id", "17"), header("reply-to", "answers"), header("user", "ada")];
        assert_eq!((body, headers.as_slice()), ("hi".into(), &expected[..]));

        for (invalid, expected) in [
            (v1::NewQueueMessage { priority: 256, ..message.clone() }, "priority of a message is 256"),
            (
                v1::NewQueueMessage { reply_to: "x".repeat(256), ..message.clone() },
                "reply_to of a message has 256",
            ),
        ] {
            let refused = new_record("jobs", invalid).unwrap_err().to_string();
            assert!(refused.contains(expected), "{refused}");
        }
    }

    #[test]
    fn a_dead_letter_says_why_it_failed_and_can_be_restored() {
        let headers: Table =
            [("tries", Value::I32(3)), ("user", Value::LongString(b"ada"))].into_iter().collect();
        let mut properties = Properties { headers: Some(headers), ..Properties::default() };
        properties.content_type = Some("text/plain".into());
        let content_of =
            |properties: &Properties| Content { properties: properties.clone(), body: vec!["hi".into()] };
        let original = write_record("mails", "eu", &content_of(&properties));
        assert_eq!(last_removal(&original), None);

        let mut message = read_record(original.clone(), "");
        add_death(&mut message, "emails", Death::Rejected, TimestampMs(5000));
        let mut dead = message.content.properties;
        let headers = dead.headers.take().unwrap();
        let error = (X_ERROR.as_bytes(), Value::LongString(b"no such address"));
        dead.headers = Some(headers.fields().chain([error]).collect());
        let letter = write_record("", "emails.failed", &content_of(&dead));
        let removal = last_removal(&letter).unwrap();
        assert_eq!((removal.queue.as_str(), removal.reason.as_str()), ("emails", "rejected"));
        assert_eq!((removal.error.as_str(), removal.at), ("no such address", TimestampMs(5000)));
        assert_eq!(restored(letter, &removal), original);

        let (body, headers) = content(original);
        let header =
            |key: &str, value: &'static str| v1::Header { key: key.to_owned(), value: Some(value.into()) };
        let expected = [header("content-type", "text/plain"), header("tries", "3"), header("user", "ada")];
        assert_eq!((body, headers.as_slice()), ("hi".into(), &expected[..]));
    }
}
