//! Settings of queues, as requests contain them and as descriptions show them.

use std::sync::Arc;

use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, OrderBy, Overflow, QueueOptions, QueueType};

/// Returns the settings of a new queue.
///
/// # Errors
/// Returns an error if a setting is invalid.
pub(super) fn of_new(request: &v1::CreateQueueRequest) -> Result<QueueOptions, BrokerError> {
    let priority_max = match request.max_priority.map(u8::try_from) {
        None => None,
        Some(Ok(priority)) if priority > 0 => Some(priority),
        Some(_) => return Err(BrokerError::invalid_request("max_priority must be between 1 and 255")),
    };
    if request.expires_ms == Some(0) {
        return Err(BrokerError::invalid_request("expires_ms must be greater than 0"));
    }
    let order_by =
        Some(request.order_by.as_str()).filter(|text| !text.is_empty()).map(OrderBy::parse).transpose();
    let mut settings = QueueOptions {
        priority_max,
        order_by: order_by.map_err(|error| BrokerError::invalid_request(error.to_string()))?,
        expires_ms: request.expires_ms,
        delivery_limit: request.delivery_limit,
        message_ttl_ms: request.message_ttl_ms,
        messages_max: request.max_messages,
        bytes_max: request.max_bytes,
        overflow: overflow(request.overflow)?
            .or(default_overflow(request.max_messages, request.max_bytes))
            .unwrap_or_default(),
        ..QueueOptions::default()
    };
    set_dead_letter_queue(&mut settings, &request.dead_letter_queue);
    Ok(settings)
}

/// A maximum length refuses new messages, unless the user asks for dropping confirmed ones. A queue without one keeps
/// RabbitMQ's default, so that RabbitMQ's clients can declare it too.
pub(super) fn default_overflow(messages_max: Option<u64>, bytes_max: Option<u64>) -> Option<Overflow> {
    messages_max.or(bytes_max).map(|_| Overflow::RejectPublish)
}

/// The reverse of [`of_new`]. `may_show` tells whether the client may know of another queue.
pub(super) fn own(found: &QueueOnTopic, may_show: impl Fn(&str) -> bool) -> v1::QueueSettings {
    let (queue, settings) = (&found.queue, found.queue.own_options());
    let is_direct = settings.dead_letter_exchange.as_deref() == Some(DEFAULT_EXCHANGE);
    let target = settings.dead_letter_routing_key.as_deref().filter(|target| is_direct && may_show(target));
    let own = v1::CreateQueueRequest {
        name: queue.name.to_string(),
        virtual_host: if queue.host.is_default() { String::new() } else { queue.host.to_string() },
        dead_letter_queue: target.unwrap_or_default().to_owned(),
        delivery_limit: settings.delivery_limit,
        message_ttl_ms: settings.message_ttl_ms,
        max_messages: settings.messages_max,
        max_bytes: settings.bytes_max,
        overflow: describe_overflow(settings.overflow).into(),
        max_priority: settings.priority_max.map(u32::from),
        expires_ms: settings.expires_ms,
        order_by: settings.order_by.as_ref().map(OrderBy::to_string).unwrap_or_default(),
    };
    let properties = &queue.properties;
    let is_lasting = properties.is_durable && !properties.is_auto_delete && properties.exclusive_to.is_none();
    v1::QueueSettings {
        is_complete: is_lasting && of_new(&own).is_ok_and(|created| created == *settings),
        own: Some(own),
        is_stream: queue.is_stream(),
        owned_topic: if queue.owns_topic { found.topic_name.to_string() } else { String::new() },
    }
}

/// A valid change to the settings of a queue.
pub(super) struct SettingsChange {
    request: v1::AlterQueueRequest,
    overflow: Option<Overflow>,
}

impl SettingsChange {
    /// Checks a request.
    ///
    /// # Errors
    /// Returns an error that names the invalid setting.
    pub(super) fn new(request: v1::AlterQueueRequest) -> Result<Self, BrokerError> {
        for limit in &request.remove_limits {
            let (name, is_set) = match v1::QueueLimit::try_from(*limit) {
                Ok(v1::QueueLimit::Deliveries) => ("delivery_limit", request.delivery_limit.is_some()),
                Ok(v1::QueueLimit::MessageTtl) => ("message_ttl_ms", request.message_ttl_ms.is_some()),
                Ok(v1::QueueLimit::Messages) => ("max_messages", request.max_messages.is_some()),
                Ok(v1::QueueLimit::Bytes) => ("max_bytes", request.max_bytes.is_some()),
                Ok(v1::QueueLimit::Unspecified) | Err(_) => {
                    let message = format!("this version knows no limit of queues with the number {limit}");
                    return Err(BrokerError::invalid_request(message));
                }
            };
            if is_set {
                let message = format!("the request both sets and removes {name}; do only one of them");
                return Err(BrokerError::invalid_request(message));
            }
        }
        Ok(Self { overflow: overflow(request.overflow)?, request })
    }

    /// Applies the change to the current settings of a queue.
    pub(super) fn apply(&self, settings: &mut QueueOptions) {
        let request = &self.request;
        let is_removed = |limit: v1::QueueLimit| request.remove_limits.contains(&limit.into());
        if settings.messages_max.or(settings.bytes_max).is_none() && settings.overflow == Overflow::default() {
            settings.overflow = default_overflow(request.max_messages, request.max_bytes).unwrap_or_default();
        }
        change(&mut settings.delivery_limit, request.delivery_limit, is_removed(v1::QueueLimit::Deliveries));
        change(&mut settings.message_ttl_ms, request.message_ttl_ms, is_removed(v1::QueueLimit::MessageTtl));
        change(&mut settings.messages_max, request.max_messages, is_removed(v1::QueueLimit::Messages));
        change(&mut settings.bytes_max, request.max_bytes, is_removed(v1::QueueLimit::Bytes));
        settings.overflow = self.overflow.unwrap_or(settings.overflow);
        if let Some(name) = &request.dead_letter_queue {
            set_dead_letter_queue(settings, name);
        }
    }
}

/// Adds the limits of a queue to its description.
pub(super) fn describe(settings: &QueueOptions, queue: &mut v1::Queue) {
    queue.delivery_limit = settings.delivery_limit;
    queue.message_ttl_ms = settings.message_ttl_ms;
    queue.max_messages = settings.messages_max;
    queue.max_bytes = settings.bytes_max;
    queue.max_priority = settings.priority_max.map(u32::from);
    queue.expires_ms = settings.expires_ms;
    queue.max_age_ms = settings.max_age_ms;
    queue.set_queue_type(match settings.queue_type {
        QueueType::Classic => v1::QueueType::Classic,
        QueueType::Quorum => v1::QueueType::Quorum,
        QueueType::Stream => v1::QueueType::Stream,
    });
    queue.order_by = settings.order_by.as_ref().map(OrderBy::to_string).unwrap_or_default();
    queue.overflow = describe_overflow(settings.overflow).into();
}

pub(super) fn describe_overflow(overflow: Overflow) -> v1::QueueOverflow {
    match overflow {
        Overflow::DropHead => v1::QueueOverflow::DropOldest,
        Overflow::RejectPublish => v1::QueueOverflow::RejectNew,
        Overflow::RejectPublishDeadLetter => v1::QueueOverflow::DeadLetterNew,
    }
}

fn change<T>(limit: &mut Option<T>, new: Option<T>, is_removed: bool) {
    if new.is_some() || is_removed {
        *limit = new;
    }
}

/// Sets the queue that receives the dead letters. If the name is empty, dead letters are deleted.
fn set_dead_letter_queue(settings: &mut QueueOptions, name: &str) {
    (settings.dead_letter_exchange, settings.dead_letter_routing_key) = dead_letter_target(name);
}

/// Returns the exchange and the routing key that lead to a queue, or none if its name is empty.
pub(super) fn dead_letter_target(queue: &str) -> (Option<Arc<str>>, Option<Arc<str>>) {
    match queue {
        "" => (None, None),
        queue => (Some(DEFAULT_EXCHANGE.into()), Some(queue.into())),
    }
}

pub(super) fn overflow(value: i32) -> Result<Option<Overflow>, BrokerError> {
    match v1::QueueOverflow::try_from(value) {
        Ok(v1::QueueOverflow::Unspecified) => Ok(None),
        Ok(v1::QueueOverflow::DropOldest) => Ok(Some(Overflow::DropHead)),
        Ok(v1::QueueOverflow::RejectNew) => Ok(Some(Overflow::RejectPublish)),
        Ok(v1::QueueOverflow::DeadLetterNew) => Ok(Some(Overflow::RejectPublishDeadLetter)),
        Err(_) => {
            let message = format!("this version knows no overflow of queues with the number {value}");
            Err(BrokerError::invalid_request(message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change_with(request: v1::AlterQueueRequest) -> Result<QueueOptions, String> {
        let mut settings = QueueOptions {
            delivery_limit: Some(4),
            message_ttl_ms: Some(1000),
            overflow: Overflow::RejectPublish,
            ..QueueOptions::default()
        };
        let change = SettingsChange::new(request).map_err(|error| error.to_string())?;
        change.apply(&mut settings);
        Ok(settings)
    }

    #[test]
    fn a_change_sets_and_removes_only_what_it_names() {
        let request = v1::AlterQueueRequest {
            max_messages: Some(7),
            dead_letter_queue: Some("failed".to_owned()),
            remove_limits: vec![v1::QueueLimit::Deliveries.into()],
            ..Default::default()
        };
        let expected = QueueOptions {
            message_ttl_ms: Some(1000),
            messages_max: Some(7),
            overflow: Overflow::RejectPublish,
            dead_letter_exchange: Some("".into()),
            dead_letter_routing_key: Some("failed".into()),
            ..QueueOptions::default()
        };
        assert_eq!(change_with(request), Ok(expected));
    }

    #[test]
    fn invalid_changes_name_the_setting() {
        let limits = |numbers: &[i32]| v1::AlterQueueRequest {
            delivery_limit: Some(1),
            remove_limits: numbers.to_vec(),
            ..Default::default()
        };
        for (request, expected) in [
            (limits(&[v1::QueueLimit::Deliveries.into()]), "delivery_limit"),
            (limits(&[0]), "number 0"),
            (limits(&[99]), "number 99"),
            (v1::AlterQueueRequest { overflow: 99, ..Default::default() }, "number 99"),
        ] {
            let refused = change_with(request).expect_err("refused");
            assert!(refused.contains(expected), "{refused}");
        }
    }
}
