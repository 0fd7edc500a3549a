//! Follows each partition of the mix through a stream queue, over AMQP.
//!
//! A consumer stays connected from one check to the next, so it meets new leaders, compaction and retention. It connects
//! again only if its node ends it or does not answer. A consumer that is stuck therefore fails the run.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use highwater_amqp_wire::methods::{BasicAck, BasicConsume, BasicQos, QueueDeclare};
use highwater_amqp_wire::{Command, Method, Value};
use highwater_types::Offset;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::model::Log;
use super::{PROMPT_WITHIN, Problem};
use crate::clients::Shared;
use crate::clients::amqp_connection::AmqpConnection;
use crate::network::SimNetwork;
use crate::seeded_random::SeededRandom;

const OFFSET: &str = "x-stream-offset";
/// Fewer messages than are often written between two checks, so that consumers fall behind.
const PREFETCH: u16 = 12;

pub(super) struct StreamConsumers {
    network: SimNetwork,
    nodes: u64,
    chance: SeededRandom,
    by_stream: Mutex<BTreeMap<String, Consumer>>,
}

#[derive(Default)]
struct Consumer {
    connection: Option<AmqpConnection>,
    read: Vec<Offset>,
}

impl StreamConsumers {
    pub(super) fn new(shared: &Shared) -> Self {
        let network = shared.network(Arc::new(shared.chance("streams over AMQP")));
        Self {
            network,
            nodes: shared.load.nodes,
            chance: shared.chance("streams"),
            by_stream: Mutex::default(),
        }
    }

    /// Acknowledges the messages that have arrived. Returns all offsets that the log's consumer has ever got.
    pub(super) async fn read(&self, log: &Log) -> Result<Vec<Offset>, Problem> {
        let stream = format!("{log}-{}", log.topic_id);
        let mut consumer = self.by_stream.lock().remove(&stream).unwrap_or_default();
        let outcome = timeout(2 * PROMPT_WITHIN, self.advance(&mut consumer, &stream, log)).await;
        let read = consumer.read.clone();
        self.by_stream.lock().insert(stream, consumer);
        let outcome = outcome.unwrap_or_else(|elapsed| Err(elapsed.into()));
        outcome.map(|()| read).map_err(|error| Problem::unavailable(format!("the stream of {log}: {error}")))
    }

    async fn advance(&self, consumer: &mut Consumer, stream: &str, log: &Log) -> io::Result<()> {
        let mut connection = match consumer.connection.take() {
            Some(connection) => connection,
            None => {
                self.subscribe(stream, log, consumer.read.last().map_or(Offset::ZERO, |last| last.next()))
                    .await?
            }
        };
        // The response ends this round, and shows that the node is alive.
        connection.send(prefetch()).await?;
        let mut last_tag = None;
        while let Command { method: Method::BasicDeliver(deliver), content: Some(content) } =
            connection.next().await?
        {
            let offset =
                content.properties.headers.as_ref().and_then(|headers| headers.get(OFFSET)?.as_integer());
            consumer.read.push(Offset(offset.ok_or_else(|| io::Error::other("a message has no offset"))?));
            last_tag = Some(deliver.delivery_tag);
        }
        if let Some(delivery_tag) = last_tag {
            connection.send(BasicAck { delivery_tag, multiple: true }.into()).await?;
        }
        consumer.connection = Some(connection);
        Ok(())
    }

    async fn subscribe(&self, stream: &str, log: &Log, from: Offset) -> io::Result<AmqpConnection> {
        let mut connection = AmqpConnection::open(&self.network, 1 + self.chance.below(self.nodes)).await?;
        let arguments = [
            ("x-queue-type", Value::LongString(b"stream")),
            ("x-topic", Value::LongString(log.topic.as_bytes())),
            ("x-partition", Value::I64(log.index.0.into())),
        ];
        let (queue, arguments) = (stream.to_owned(), arguments.into_iter().collect());
        connection.call(QueueDeclare { queue, durable: true, arguments, ..Default::default() }.into()).await?;
        connection.call(prefetch()).await?;
        let (queue, arguments) = (stream.to_owned(), [(OFFSET, Value::I64(from.0))].into_iter().collect());
        connection.call(BasicConsume { queue, arguments, ..Default::default() }.into()).await?;
        Ok(connection)
    }
}

fn prefetch() -> Method {
    BasicQos { prefetch_count: PREFETCH, ..Default::default() }.into()
}
