//! What differs for the consumers of stream queues: their arguments, and the methods that streams refuse.

use highwater_amqp_wire::methods::BasicConsume;
use highwater_amqp_wire::{ReplyCode, Table, Value};
use highwater_queues::{STREAM_OFFSET, StreamFilter, StreamStart};
use highwater_routing::{Queue, age_ms};
use highwater_types::{Offset, TimestampMs};

use crate::exception::Exception;

const FILTER: &str = "x-stream-filter";
const MATCH_UNFILTERED: &str = "x-stream-match-unfiltered";
const PRIORITY: &str = "x-priority";

/// Checks a new consumer of a stream. Returns where it starts, and which messages it wants.
pub(super) fn selection(
    stream: &Queue,
    consume: &BasicConsume,
    prefetch: u16,
) -> Result<(StreamStart, Option<StreamFilter>), Exception> {
    if prefetch == 0 {
        let reason =
            format!("consumer prefetch count is not set for {}; call basic.qos first", described(stream));
        return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
    }
    if consume.no_ack {
        let reason = format!("automatic acknowledgement not supported by {}", described(stream));
        return Err(Exception::new(ReplyCode::NotImplemented, reason));
    }
    if consume.arguments.get(PRIORITY).is_some() {
        return Err(invalid(PRIORITY, "absent, because each consumer of a stream gets all messages"));
    }
    Ok((start(&consume.arguments)?, filter(&consume.arguments)?))
}

/// Returns RabbitMQ's error, with its doubled word, if the queue is a stream.
pub(super) fn refuse_stream(queue: &Queue, feature: &str) -> Result<(), Exception> {
    if !queue.is_stream() {
        return Ok(());
    }
    let reason =
        format!("{feature} not supported by stream queues queue '{}' in vhost '{}'", queue.name, queue.host);
    Err(Exception::new(ReplyCode::NotImplemented, reason))
}

fn described(stream: &Queue) -> String {
    format!("stream queue '{}' in vhost '{}'", stream.name, stream.host)
}

fn start(arguments: &Table) -> Result<StreamStart, Exception> {
    let Some(value) = arguments.get(STREAM_OFFSET) else { return Ok(StreamStart::Next) };
    let start = match (value, value.as_str()) {
        (_, Some("next")) => Some(StreamStart::Next),
        (_, Some("first")) => Some(StreamStart::Offset(Offset::ZERO)),
        (_, Some("last")) => Some(StreamStart::Last),
        (_, Some(age)) => age_ms(age).map(StreamStart::AgeMs),
        (Value::Timestamp(seconds), _) => {
            Some(StreamStart::Time(TimestampMs(seconds.saturating_mul(1000).try_into().unwrap_or(i64::MAX))))
        }
        _ => value.as_integer().map(|offset| StreamStart::Offset(Offset(offset.max(0)))),
    };
    start.ok_or_else(|| {
        invalid(STREAM_OFFSET, "first, last, next, an integer, a timestamp, or an age such as 1h")
    })
}

fn filter(arguments: &Table) -> Result<Option<StreamFilter>, Exception> {
    let text = |value: Value<'_>| match value {
        Value::LongString(text) | Value::ByteString(text) => Ok(text.to_vec()),
        _ => Err(invalid(FILTER, "a text or a list of texts")),
    };
    let values = match arguments.get(FILTER) {
        None => return Ok(None),
        Some(Value::Array(items)) => items.map(text).collect::<Result<_, _>>()?,
        Some(value) => vec![text(value)?],
    };
    match arguments.get(MATCH_UNFILTERED).unwrap_or(Value::Bool(false)) {
        Value::Bool(matches_unfiltered) => Ok(Some(StreamFilter::new(values, matches_unfiltered))),
        _ => Err(invalid(MATCH_UNFILTERED, "true or false")),
    }
}

fn invalid(name: &str, expected: &str) -> Exception {
    highwater_routing::RoutingError::invalid(name, &format!("it must be {expected}")).into()
}
