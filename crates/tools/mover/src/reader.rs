//! Reads one of RabbitMQ's queues in batches, as a consumer or with `basic.get`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::{BasicAck, BasicCancel, BasicConsume, BasicGet, BasicQos};
use highwater_amqp_wire::{Command, Content, Method, Table, Value, name_of_text};
use highwater_client::v1;

use crate::MoveError;
use crate::connection::{ANSWER_TIMEOUT, Connection};

/// Larger batches need fewer syncs, but an interruption repeats a whole batch.
pub(crate) const BATCH_MESSAGES_MAX: u16 = 500;
/// A batch ends with the message that exceeds this size.
const BATCH_BYTES: usize = 16 << 20;
/// A consumer has reached the end if it gets nothing for this time, although RabbitMQ answers requests.
const END_SILENCE: Duration = Duration::from_secs(1);
/// A batch that has begun waits this long for more messages.
const BATCH_SILENCE: Duration = Duration::from_millis(10);
const CONSUMER_TAG: &str = "highwater-move";
const STREAM_OFFSET: &str = "x-stream-offset";

pub(crate) struct Reader<'a> {
    connection: &'a mut Connection,
    queue: &'a str,
    way: Way,
    is_stopped: bool,
    /// Is reported after the messages that had arrived before it.
    failure: Option<MoveError>,
}

#[derive(PartialEq)]
enum Way {
    Get { unanswered: u16 },
    Consume,
    Stream,
}

pub(crate) struct Delivery {
    pub(crate) tag: u64,
    /// `None` unless the queue is a stream.
    pub(crate) offset: Option<i64>,
    /// Whether a quorum queue has counted an earlier delivery, so that this one may be the last.
    pub(crate) was_returned: bool,
    pub(crate) message: v1::ImportedMessage,
}

impl<'a> Reader<'a> {
    /// Is no consumer, so RabbitMQ does not delete an auto-delete queue when the reader is gone.
    pub(crate) fn getting(connection: &'a mut Connection, queue: &'a str) -> Self {
        Self { connection, queue, way: Way::Get { unanswered: 0 }, is_stopped: false, failure: None }
    }

    /// A stream needs a `start`.
    pub(crate) async fn consuming(
        connection: &'a mut Connection,
        queue: &'a str,
        start: Option<Value<'static>>,
    ) -> Result<Self, MoveError> {
        connection.call(BasicQos { prefetch_count: BATCH_MESSAGES_MAX, ..Default::default() }.into()).await?;
        let consume = BasicConsume {
            queue: queue.to_owned(),
            consumer_tag: CONSUMER_TAG.to_owned(),
            arguments: start.into_iter().map(|start| (STREAM_OFFSET, start)).collect(),
            ..Default::default()
        };
        connection.call(consume.into()).await?;
        Ok(Self {
            way: if start.is_some() { Way::Stream } else { Way::Consume },
            ..Self::getting(connection, queue)
        })
    }

    /// Returns no message at the end of the queue. `wanted` limits how many `basic.get` asks for.
    pub(crate) async fn batch(&mut self, wanted: u64) -> Result<Vec<Delivery>, MoveError> {
        if self.way == (Way::Get { unanswered: 0 }) && !self.is_stopped {
            let unanswered = wanted.min(BATCH_MESSAGES_MAX.into()) as u16;
            for _ in 0..unanswered {
                self.connection.send(BasicGet { queue: self.queue.to_owned(), ..Default::default() }.into());
            }
            self.way = Way::Get { unanswered };
        }
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while self.failure.is_none() && batch.len() < BATCH_MESSAGES_MAX.into() && bytes < BATCH_BYTES {
            match self.next(batch.is_empty()).await {
                Ok(Some(delivery)) => {
                    bytes += delivery.message.body.len() + delivery.message.properties.len();
                    batch.push(delivery);
                }
                Ok(None) => break,
                Err(error) => self.failure = Some(error),
            }
        }
        self.failure.take_if(|_| batch.is_empty()).map_or(Ok(batch), Err)
    }

    /// Acknowledges all messages up to this one. The next batch reports a failure.
    pub(crate) async fn acknowledge(&mut self, tag: u64) {
        if self.failure.is_none() {
            self.connection.send(BasicAck { delivery_tag: tag, multiple: true }.into());
            self.failure = self.connection.flush().await.err();
        }
    }

    /// Asks for no more messages. The next batches contain those that are on their way.
    pub(crate) async fn stop(&mut self) {
        if !self.is_stopped && self.failure.is_none() && !matches!(self.way, Way::Get { .. }) {
            let cancel = BasicCancel { consumer_tag: CONSUMER_TAG.to_owned(), nowait: false };
            self.failure = self.connection.call(cancel.into()).await.err();
        }
        self.is_stopped = true;
    }

    async fn next(&mut self, is_first: bool) -> Result<Option<Delivery>, MoveError> {
        let command = match &mut self.way {
            Way::Get { unanswered } => loop {
                let Some(fewer) = unanswered.checked_sub(1) else { break None };
                *unanswered = fewer;
                let answer = self.connection.next(ANSWER_TIMEOUT).await?.ok_or(MoveError::Stalled)?;
                if !matches!(answer.method, Method::BasicGetEmpty(_)) {
                    break Some(answer);
                }
            },
            _ if !is_first || self.is_stopped => self.connection.next(BATCH_SILENCE).await?,
            _ => match self.connection.next(END_SILENCE).await? {
                None => {
                    // The answer shows that the silence was not that of a paused broker or network.
                    self.connection.count(self.queue).await?;
                    self.connection.next(BATCH_SILENCE).await?
                }
                command => command,
            },
        };
        command.map(|command| Delivery::new(command, self.way == Way::Stream)).transpose()
    }
}

impl Delivery {
    fn new(command: Command, is_stream: bool) -> Result<Self, MoveError> {
        let (tag, exchange, routing_key) = match command.method {
            Method::BasicDeliver(method) => (method.delivery_tag, method.exchange, method.routing_key),
            Method::BasicGetOk(method) => (method.delivery_tag, method.exchange, method.routing_key),
            other => return Err(MoveError::Unexpected(other.id())),
        };
        let Content { mut properties, body } = *command.content.unwrap_or_default();
        let number = |name| properties.headers.as_ref()?.get(name)?.as_integer();
        let was_returned = number("x-delivery-count").is_some_and(|count| count > 0);
        let offset = if is_stream { Some(number(STREAM_OFFSET).ok_or(MoveError::OtherType)?) } else { None };
        if let Some(headers) = properties.headers.take_if(|_| is_stream) {
            let published: Table =
                headers.fields().filter(|(name, _)| *name != STREAM_OFFSET.as_bytes()).collect();
            properties.headers = Some(published).filter(|headers| !headers.encoded().is_empty());
        }
        let mut encoded = BytesMut::new();
        properties.encode(&mut encoded);
        let message = v1::ImportedMessage {
            exchange: Bytes::copy_from_slice(&name_of_text(&exchange)),
            routing_key: Bytes::copy_from_slice(&name_of_text(&routing_key)),
            properties: encoded.freeze(),
            body: body.concat().into(),
        };
        Ok(Self { tag, offset, was_returned, message })
    }
}
