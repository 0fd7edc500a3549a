//! Parses the arguments of declarations and bindings.

use std::sync::Arc;

use highwater_amqp_wire::methods::ExchangeDeclare;
use highwater_amqp_wire::{ReplyCode, Table, Value};
use highwater_queues::message::argument;
use highwater_routing::{Arguments, ExchangeKind, ExchangeProperties, Overflow, QueueOptions};
use highwater_types::Gather as _;

use crate::exception::Exception;

const ALTERNATE_EXCHANGE: &str = "alternate-exchange";
/// Argument of a delayed exchange: the type by which it routes messages when their delay is over.
const DELAYED_TYPE: &str = "x-delayed-type";
const DELIVERY_LIMIT: &str = "x-delivery-limit";
const QUEUE_TYPE: &str = "x-queue-type";
/// Delivery limit that RabbitMQ 4 gives to quorum queues without one.
pub(crate) const QUORUM_DELIVERY_LIMIT: u32 = 20;
/// Stream that NServiceBus declares at its start and never uses, to find out whether RabbitMQ is recent enough. All other
/// streams are refused, because a queue would delete the messages that their consumers expect to read again.
const VERSION_CHECK_STREAM: &str = "nsb.v2.verify-stream-flag-enabled";

/// Returns whether a client declares a quorum queue and relies on RabbitMQ's default delivery limit.
pub(crate) fn expects_delivery_limit(arguments: &Table) -> bool {
    arguments.get(QUEUE_TYPE).is_some_and(|kind| kind.as_str() == Some("quorum"))
        && arguments.get(DELIVERY_LIMIT).is_none()
}

/// Parses the arguments of a queue. Ignores arguments that RabbitMQ does not define, as RabbitMQ does.
///
/// # Errors
/// Returns an error if a value is invalid or a feature is not supported.
pub(crate) fn queue_options(queue: &str, arguments: &Table) -> Result<QueueOptions, Exception> {
    let mut options = QueueOptions::default();
    for (name, value) in arguments.fields() {
        let Ok(name) = str::from_utf8(name) else { continue };
        match name {
            "x-message-ttl" => options.message_ttl_ms = Some(number(name, &value)?),
            "x-expires" => options.expires_ms = Some(number(name, &value)?),
            "x-max-length" => options.messages_max = Some(number(name, &value)?),
            "x-max-length-bytes" => options.bytes_max = Some(number(name, &value)?),
            "x-overflow" => {
                let known = [Overflow::DropHead, Overflow::RejectPublish, Overflow::RejectPublishDeadLetter];
                let text = text(name, &value)?;
                let found = known.into_iter().find(|overflow| overflow.to_string() == *text);
                options.overflow = found.ok_or_else(|| invalid(name, &value))?;
            }
            "x-dead-letter-exchange" => options.dead_letter_exchange = Some(text(name, &value)?),
            "x-dead-letter-routing-key" => options.dead_letter_routing_key = Some(text(name, &value)?),
            "x-max-priority" => options.priority_max = Some(number(name, &value)?),
            // RabbitMQ's way to turn its default limit off.
            DELIVERY_LIMIT if value.as_integer().is_some_and(i64::is_negative) => {}
            DELIVERY_LIMIT => options.delivery_limit = Some(number(name, &value)?),
            "x-single-active-consumer" => options.has_single_active_consumer = flag(name, &value)?,
            // In Highwater, classic and quorum queues behave the same, because every queue is replicated.
            QUEUE_TYPE if ["classic", "quorum"].contains(&&*text(name, &value)?) => {}
            QUEUE_TYPE if queue == VERSION_CHECK_STREAM => {}
            QUEUE_TYPE => return Err(Exception::not_implemented("a queue of this x-queue-type")),
            _ => {}
        }
    }
    let obstacle = match &options {
        QueueOptions { expires_ms: Some(0), .. } => Some("'x-expires' must be greater than 0"),
        QueueOptions { dead_letter_routing_key: Some(_), dead_letter_exchange: None, .. } => {
            Some("'x-dead-letter-routing-key' needs 'x-dead-letter-exchange'")
        }
        _ => None,
    };
    match obstacle {
        Some(reason) => Err(Exception::new(ReplyCode::PreconditionFailed, reason)),
        None => Ok(options),
    }
}

/// Reads the properties of an exchange.
pub(crate) fn exchange_properties(declare: &ExchangeDeclare) -> Result<ExchangeProperties, Exception> {
    let refuse = |reason: String| Exception::new(ReplyCode::PreconditionFailed, reason);
    let is_delayed = declare.r#type == ExchangeProperties::DELAYED_TYPE;
    let delayed_type = declare.arguments.get(DELAYED_TYPE);
    let name = match (is_delayed, delayed_type.and_then(|value| value.as_str())) {
        (false, _) => declare.r#type.as_str(),
        (true, Some(ExchangeProperties::DELAYED_TYPE)) => {
            let reason = format!("'{}' cannot be used for '{DELAYED_TYPE}'", ExchangeProperties::DELAYED_TYPE);
            return Err(refuse(reason));
        }
        (true, Some(name)) => name,
        (true, None) => return Err(refuse(format!("'{DELAYED_TYPE}' must be an existing exchange type"))),
    };
    let kinds = [ExchangeKind::Direct, ExchangeKind::Fanout, ExchangeKind::Topic, ExchangeKind::Headers];
    let kind = kinds.into_iter().find(|kind| kind.to_string() == name);
    let kind = kind.ok_or_else(|| refuse(format!("unknown exchange type '{name}'")))?;
    let alternate = declare.arguments.get(ALTERNATE_EXCHANGE);
    Ok(ExchangeProperties {
        kind,
        is_durable: declare.durable,
        is_auto_delete: declare.auto_delete,
        is_internal: declare.internal,
        alternate: alternate.map(|value| text(ALTERNATE_EXCHANGE, &value)).transpose()?,
        is_delayed,
    })
}

/// Reads the priority of a consumer.
pub(crate) fn consumer_priority(arguments: &Table) -> Result<i32, Exception> {
    const PRIORITY: &str = "x-priority";
    let Some(value) = arguments.get(PRIORITY) else { return Ok(0) };
    let priority = value.as_integer().and_then(|priority| i32::try_from(priority).ok());
    priority.ok_or_else(|| invalid(PRIORITY, &value))
}

/// Reads the arguments of a binding.
pub(crate) fn binding_arguments(arguments: &Table) -> Arguments {
    let argument =
        |(name, value): (&[u8], Value<'_>)| (String::from_utf8_lossy(name).into_owned(), argument(&value));
    arguments.fields().map(argument).gather()
}

fn number<T: TryFrom<i64>>(name: &str, value: &Value<'_>) -> Result<T, Exception> {
    value.as_integer().and_then(|number| T::try_from(number).ok()).ok_or_else(|| invalid(name, value))
}

fn text(name: &str, value: &Value<'_>) -> Result<Arc<str>, Exception> {
    value.as_str().map(Into::into).ok_or_else(|| invalid(name, value))
}

fn flag(name: &str, value: &Value<'_>) -> Result<bool, Exception> {
    match value {
        Value::Bool(value) => Ok(*value),
        _ => Err(invalid(name, value)),
    }
}

fn invalid(name: &str, value: &Value<'_>) -> Exception {
    Exception::new(ReplyCode::PreconditionFailed, format!("invalid arg '{name}': {value:?}"))
}
