//! The messages of a queue.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::v1::{self, NewQueueMessage, TakenMessage};
use highwater_records::{Header, Record};
use highwater_types::{Offset, TimestampMs};

/// Header of received messages with the queue for the reply.
pub(super) const REPLY_TO: &str = "reply-to";
/// Header of received messages with the text that the reply must repeat.
pub(super) const CORRELATION_ID: &str = "correlation-id";
const ORDER_KEY: &str = "x-order-key";

/// A message to put into a queue. Text and bytes convert to a message without headers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewMessage {
    /// Content of the message.
    pub body: Bytes,
    /// Headers, in order. Their names must be UTF-8.
    pub headers: Vec<Header>,
    /// Priority. A queue with [priorities](crate::NewQueue::max_priority) delivers messages with a higher one first.
    pub priority: u8,
    /// Time after which the message expires, unless the queue has a shorter limit.
    pub ttl: Option<Duration>,
    /// Queue for the reply. Set by [`crate::Queue::call`].
    pub reply_to: Option<String>,
    /// Text that the reply must repeat. Set by [`crate::Queue::call`].
    pub correlation_id: Option<String>,
}

impl NewMessage {
    /// Creates a message without headers.
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::default() }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header::new(name, Some(value.into())));
        self
    }

    /// Sets the key for a queue with [order per key](crate::NewQueue::order_by). It becomes the header `x-order-key`.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.headers.retain(|header| header.key != ORDER_KEY.as_bytes());
        self.header(ORDER_KEY, key)
    }

    /// Sets the priority.
    #[must_use]
    pub fn priority(self, priority: u8) -> Self {
        Self { priority, ..self }
    }

    /// Sets the time after which the message expires.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { ttl: Some(ttl), ..self }
    }

    pub(super) fn into_proto(self) -> NewQueueMessage {
        let header = |header: Header| v1::Header { key: header.key_lossy().into_owned(), value: header.value };
        NewQueueMessage {
            body: self.body,
            headers: self.headers.into_iter().map(header).collect(),
            priority: self.priority.into(),
            ttl_ms: self.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            reply_to: self.reply_to.unwrap_or_default(),
            correlation_id: self.correlation_id.unwrap_or_default(),
            key: String::new(),
        }
    }
}

macro_rules! from_content {
    ($($content:ty),*) => {$(
        impl From<$content> for NewMessage {
            fn from(body: $content) -> Self {
                Self::new(body)
            }
        }
    )*};
}

from_content!(&'static str, String, &'static [u8], Vec<u8>, Bytes);

/// A message from a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueMessage {
    /// The message as stored in the queue's topic. Its value is the body. It has no key.
    pub record: Record,
    /// Number of times that the message was returned to the queue.
    pub returns: u32,
    /// Whether a consumer may have received the message before.
    pub is_redelivered: bool,
    /// Name of the event, if the message comes from an [`crate::EventBus`]: the routing key with which it was published to an
    /// exchange. Empty if the message was put into the queue directly.
    pub event: String,
}

impl QueueMessage {
    pub(super) fn from_proto(taken: TakenMessage) -> Self {
        let TakenMessage { body, headers, timestamp_ms, offset, returns, is_redelivered, .. } = taken;
        let event = taken.routing_key;
        let record = Record {
            offset: Offset(offset),
            timestamp: timestamp_ms.map_or(TimestampMs::NONE, TimestampMs),
            key: None,
            value: Some(body),
            headers: headers.into_iter().map(|header| Header::new(header.key, header.value)).collect(),
        };
        Self { record, returns, is_redelivered, event }
    }

    /// Returns the value of the first header with this name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        header_of(&self.record.headers, name)
    }

    /// Returns the content of the message.
    pub fn body(&self) -> &[u8] {
        self.record.value.as_deref().unwrap_or_default()
    }

    /// Returns the content as text, with invalid UTF-8 replaced by U+FFFD.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.body())
    }
}

/// Returns the value of the first header with this name.
pub(super) fn header_of<'a>(headers: &'a [Header], name: &str) -> Option<&'a [u8]> {
    headers.iter().find(|header| *header.key == *name.as_bytes())?.value.as_deref()
}
