//! A queue with its length, consumers and failed messages.

use std::time::Duration;

use highwater_cli::output::{Cell, Screen, Table, Tone, bytes, counted, escaped, span};
use highwater_client::v1;
use highwater_types::TimestampMs;
use serde::Serialize;

const DEFAULT_HOST: &str = "/";
const STREAM: &str = "stream";

/// A queue, as printed by `queue list --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct QueueSummaryView {
    pub(crate) queue: String,
    pub(crate) vhost: String,
    pub(crate) topic: String,
    /// Messages that no consumer holds. Unknown values are `None`.
    pub(crate) waiting: Option<u64>,
    pub(crate) held: Option<u64>,
    /// Upper bound of the messages behind an open transaction.
    pub(crate) blocked: Option<u64>,
    /// Number of consumers.
    pub(crate) consumers: Option<u32>,
    /// Age of the oldest message, or 0 if the queue is empty.
    pub(crate) oldest_age_ms: Option<u64>,
    pub(crate) dead_letter_queues: Vec<String>,
    pub(crate) dead_letter_exchange: Option<String>,
    pub(crate) delivery_limit: Option<u32>,
    pub(crate) message_ttl_ms: Option<u64>,
    /// Limits for the waiting messages.
    pub(crate) max_messages: Option<u64>,
    pub(crate) max_bytes: Option<u64>,
    /// What happens at these limits: `drop-oldest`, `reject-new` or `dead-letter-new`.
    pub(crate) overflow: Option<String>,
    /// Highest priority of the messages.
    pub(crate) max_priority: Option<u32>,
    /// `routing-key` or `header:NAME`, if the queue has order per key.
    pub(crate) order_by: Option<String>,
    /// Time after which the queue is deleted if nobody uses it.
    pub(crate) expires_ms: Option<u64>,
    /// `classic`, `quorum` or `stream`.
    pub(crate) queue_type: Option<String>,
    /// Time for which a stream keeps its messages.
    pub(crate) max_age_ms: Option<u64>,
    pub(crate) consumer_timeout_ms: Option<u64>,
    /// Policy that applies to the queue.
    pub(crate) policy: Option<String>,
    pub(crate) is_exclusive: bool,
    /// Why values are unknown.
    pub(crate) error: Option<String>,
}

/// A queue, as printed by `queue describe --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct QueueView {
    #[serde(flatten)]
    pub(crate) summary: QueueSummaryView,
    pub(crate) consumer_details: Vec<ConsumerView>,
    pub(crate) held_messages: Vec<HeldMessageView>,
    pub(crate) returned_messages: Vec<ReturnedMessageView>,
    pub(crate) dead_letters: Vec<DeadLetterView>,
    pub(crate) crowding_key: Option<CrowdingKeyView>,
}

/// A key with so many messages that the queue cannot look further ahead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct CrowdingKeyView {
    pub(crate) key: String,
    /// Its oldest message.
    pub(crate) offset: i64,
    pub(crate) messages: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ConsumerView {
    pub(crate) consumer_id: String,
    /// Name and address of the client.
    pub(crate) client: String,
    pub(crate) held: u32,
    pub(crate) capacity: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct HeldMessageView {
    pub(crate) offset: i64,
    pub(crate) consumer_id: String,
    pub(crate) client: String,
    /// Time since the delivery, if known.
    pub(crate) held_for_ms: Option<u64>,
    pub(crate) returns: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct ReturnedMessageView {
    pub(crate) offset: i64,
    pub(crate) returns: u32,
    /// Time until the next delivery, or 0 if the message can be delivered now.
    pub(crate) ready_in_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct DeadLetterView {
    /// Queue that now contains the message.
    pub(crate) queue: String,
    pub(crate) offset: i64,
    pub(crate) from_queue: String,
    pub(crate) reason: String,
    pub(crate) error: String,
    pub(crate) count: u64,
    /// Time since the message was removed from its queue.
    pub(crate) removed_ago_ms: u64,
}

impl QueueSummaryView {
    pub(crate) fn new(queue: v1::Queue, now: TimestampMs) -> Self {
        let is_known = queue.error.is_none();
        let oldest_age_ms = queue.oldest_ms.map_or(0, |oldest| between(oldest, now.0));
        let overflow = match queue.overflow() {
            v1::QueueOverflow::Unspecified => None,
            v1::QueueOverflow::DropOldest => Some("drop-oldest".to_owned()),
            v1::QueueOverflow::RejectNew => Some("reject-new".to_owned()),
            v1::QueueOverflow::DeadLetterNew => Some("dead-letter-new".to_owned()),
        };
        let queue_type = match queue.queue_type() {
            v1::QueueType::Unspecified => None,
            v1::QueueType::Classic => Some("classic".to_owned()),
            v1::QueueType::Quorum => Some("quorum".to_owned()),
            v1::QueueType::Stream => Some(STREAM.to_owned()),
        };
        Self {
            queue: queue.name,
            vhost: if queue.virtual_host.is_empty() { DEFAULT_HOST.to_owned() } else { queue.virtual_host },
            topic: queue.topic,
            waiting: is_known.then_some(queue.waiting),
            held: is_known.then_some(queue.held),
            blocked: is_known.then_some(queue.blocked),
            consumers: is_known.then_some(queue.consumers),
            oldest_age_ms: is_known.then_some(oldest_age_ms),
            dead_letter_queues: queue.dead_letter_queues,
            dead_letter_exchange: queue.dead_letter_exchange,
            delivery_limit: queue.delivery_limit,
            message_ttl_ms: queue.message_ttl_ms,
            max_messages: queue.max_messages,
            max_bytes: queue.max_bytes,
            overflow,
            max_priority: queue.max_priority,
            order_by: Some(queue.order_by).filter(|source| !source.is_empty()),
            expires_ms: queue.expires_ms,
            queue_type,
            max_age_ms: queue.max_age_ms,
            consumer_timeout_ms: queue.consumer_timeout_ms,
            policy: Some(queue.policy).filter(|policy| !policy.is_empty()),
            is_exclusive: queue.is_exclusive,
            error: queue.error.map(|error| error.message),
        }
    }

    /// Formats the length: `1 waiting, 2 held; the oldest is 5m old`.
    fn length(&self) -> String {
        let (Some(waiting), Some(held)) = (self.waiting, self.held) else {
            return format!("unknown: {}", self.error.as_deref().unwrap_or_default());
        };
        let length = match waiting + held {
            0 => "none".to_owned(),
            _ => format!("{waiting} waiting, {held} held; the oldest is {} old", age(self.oldest_age_ms)),
        };
        self.with_blocked(length)
    }

    fn with_blocked(&self, length: String) -> String {
        match self.blocked {
            None | Some(0) => length,
            Some(blocked) => format!("{length} (and up to {blocked} behind a transaction)"),
        }
    }

    /// Formats the maximum length: `1000 messages or 1.0 GB, then new messages are rejected`.
    fn maximum_length(&self) -> Option<String> {
        let messages = self.max_messages.map(|messages| counted(messages, "message"));
        let limits: Vec<String> = messages.into_iter().chain(self.max_bytes.map(bytes)).collect();
        let then = match self.overflow.as_deref() {
            Some("reject-new" | "dead-letter-new") => "new messages are rejected",
            _ => "the oldest messages are dropped",
        };
        (!limits.is_empty()).then(|| format!("{}, then {then}", limits.join(" or ")))
    }

    fn dead_letters(&self) -> String {
        match (&self.dead_letter_exchange, self.dead_letter_queues.as_slice()) {
            (None, _) => "deleted".to_owned(),
            (Some(exchange), []) if exchange.is_empty() => {
                "for a queue that is missing, or that you may not see; rejected ones wait for it".to_owned()
            }
            (Some(exchange), []) => {
                format!("deleted, unless exchange '{exchange}' leads to a queue that you may not see")
            }
            (Some(_), queues) => format!("kept in {}", queues.join(", ")),
        }
    }
}

impl QueueView {
    pub(crate) fn new(described: v1::DescribeQueueResponse, now: TimestampMs) -> Self {
        let consumer = |found: v1::QueueConsumer| ConsumerView {
            client: named(found.client, &found.consumer_id),
            consumer_id: found.consumer_id,
            held: found.held,
            capacity: found.capacity,
        };
        let held = |message: v1::HeldQueueMessage| HeldMessageView {
            offset: message.offset,
            client: named(message.client, &message.consumer_id),
            consumer_id: message.consumer_id,
            held_for_ms: message.since_ms.map(|since| between(since, now.0)),
            returns: message.returns,
        };
        let returned = |message: v1::ReturnedQueueMessage| ReturnedMessageView {
            offset: message.offset,
            returns: message.returns,
            ready_in_ms: between(now.0, message.ready_ms),
        };
        let dead_letter = |letter: v1::DeadLetter| DeadLetterView {
            queue: letter.queue,
            offset: letter.offset,
            from_queue: letter.from_queue,
            reason: letter.reason,
            error: letter.error,
            count: letter.count,
            removed_ago_ms: between(letter.removed_ms, now.0),
        };
        Self {
            summary: QueueSummaryView::new(described.queue.unwrap_or_default(), now),
            consumer_details: described.consumers.into_iter().map(consumer).collect(),
            held_messages: described.held.into_iter().map(held).collect(),
            returned_messages: described.returned.into_iter().map(returned).collect(),
            dead_letters: described.dead_letters.into_iter().map(dead_letter).collect(),
            crowding_key: described.crowding_key.map(|found| CrowdingKeyView {
                key: found.key,
                offset: found.offset,
                messages: found.messages,
            }),
        }
    }

    pub(crate) fn render(&self, screen: &Screen) -> String {
        let fact = |name, text: &str| format!("{name:<17}{}\n", escaped(text));
        let summary = &self.summary;
        let mut text = fact("queue", &summary.queue) + &fact("messages", &summary.length());
        text += &match summary.queue_type.as_deref() {
            Some(STREAM) => fact("type", "stream: consumers remove no messages"),
            _ => fact("failed messages", &summary.dead_letters()),
        };
        for (name, limit) in
            [("maximum age", summary.max_age_ms), ("consumer timeout", summary.consumer_timeout_ms)]
        {
            text.extend(limit.map(|_| fact(name, &age(limit))));
        }
        if let Some(limit) = summary.delivery_limit {
            text += &fact("delivery limit", &counted(limit.into(), "return"));
        }
        if let Some(ttl) = summary.message_ttl_ms {
            text += &fact("message TTL", &age(Some(ttl)));
        }
        if let Some(length) = summary.maximum_length() {
            text += &fact("maximum length", &length);
        }
        if let Some(priority) = summary.max_priority {
            text += &fact("priorities", &format!("0 to {priority}"));
        }
        if let Some(source) = &summary.order_by {
            text += &fact("ordered by", source);
        }
        if let Some(CrowdingKeyView { key, offset, messages }) = &self.crowding_key {
            text +=
                &fact("held up by", &format!("key '{key}', with {messages} messages from offset {offset} on"));
        }
        if let Some(unused) = summary.expires_ms {
            text += &fact("expires", &format!("after {} without use", age(Some(unused))));
        }
        if let Some(policy) = &summary.policy {
            text += &fact("policy", policy);
        }
        if summary.vhost != DEFAULT_HOST {
            text += &fact("virtual host", &summary.vhost);
        }
        if summary.topic != summary.queue {
            text += &fact("topic", &summary.topic);
        }
        for table in [self.consumers(), self.held(), self.returned(), self.failed()].into_iter().flatten() {
            text.push('\n');
            text += &table.render_on(screen);
        }
        text
    }

    fn consumers(&self) -> Option<Table> {
        let mut table = Table::new(&["CONSUMER", "HOLDS", "AT MOST"]);
        for consumer in &self.consumer_details {
            table.row(vec![consumer.client.clone(), consumer.held.to_string(), consumer.capacity.to_string()]);
        }
        (!self.consumer_details.is_empty()).then_some(table)
    }

    fn held(&self) -> Option<Table> {
        let mut table = Table::new(&["HELD MESSAGE", "BY", "FOR", "RETURNS"]);
        for message in &self.held_messages {
            let (offset, returns) = (message.offset.to_string(), message.returns.to_string());
            table.row(vec![offset, message.client.clone(), age(message.held_for_ms), returns]);
        }
        (!self.held_messages.is_empty()).then_some(table)
    }

    fn returned(&self) -> Option<Table> {
        let mut table = Table::new(&["RETURNED MESSAGE", "RETURNS", "NEXT DELIVERY"]);
        for message in &self.returned_messages {
            let next = match message.ready_in_ms {
                0 => "now".to_owned(),
                ready_in_ms => format!("in {}", age(Some(ready_in_ms))),
            };
            table.row(vec![message.offset.to_string(), message.returns.to_string(), next]);
        }
        (!self.returned_messages.is_empty()).then_some(table)
    }

    fn failed(&self) -> Option<Table> {
        let headings = ["FAILED MESSAGE", "IN", "FROM", "REASON", "ERROR", "COUNT", "AGO"];
        let mut table = Table::new(&headings).optional(&["COUNT", "ERROR"]);
        for letter in &self.dead_letters {
            let count = if letter.count > 1 { letter.count.to_string() } else { String::new() };
            table.row(vec![
                Cell::from(letter.offset.to_string()),
                letter.queue.clone().into(),
                letter.from_queue.clone().into(),
                Cell::toned(letter.reason.clone(), Some(Tone::Bad)),
                letter.error.clone().into(),
                count.into(),
                age(Some(letter.removed_ago_ms)).into(),
            ]);
        }
        (!self.dead_letters.is_empty()).then_some(table)
    }
}

pub(crate) fn queue_table(queues: &[QueueSummaryView]) -> Table {
    let has_hosts = queues.iter().any(|queue| queue.vhost != DEFAULT_HOST);
    let headings = ["QUEUE", "VHOST", "WAITING", "HELD", "CONSUMERS", "OLDEST", "DEAD LETTERS"];
    let mut table = Table::new(&headings).optional(&["DEAD LETTERS", "CONSUMERS", "VHOST"]);
    for queue in queues {
        let number = |number: Option<u64>| number.map_or_else(|| "?".to_owned(), |number| number.to_string());
        let oldest = match (queue.waiting, queue.held) {
            (Some(0), Some(0)) => String::new(),
            _ => age(queue.oldest_age_ms),
        };
        table.row(vec![
            queue.queue.clone(),
            if has_hosts { queue.vhost.clone() } else { String::new() },
            queue.with_blocked(number(queue.waiting)),
            number(queue.held),
            number(queue.consumers.map(u64::from)),
            oldest,
            queue.dead_letter_queues.join(", "),
        ]);
    }
    table
}

/// Returns the name of a client, or the consumer's id if the client has no name.
fn named(client: String, consumer_id: &str) -> String {
    if client.is_empty() { consumer_id.to_owned() } else { client }
}

/// Returns the time from `earlier` to `later`, or 0 if `later` is earlier.
fn between(earlier: i64, later: i64) -> u64 {
    u64::try_from(later.saturating_sub(earlier)).unwrap_or(0)
}

fn age(ms: Option<u64>) -> String {
    ms.map_or_else(|| "?".to_owned(), |ms| span(Duration::from_millis(ms)))
}
