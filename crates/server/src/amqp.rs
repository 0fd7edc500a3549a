//! The AMQP listener: serves RabbitMQ clients over AMQP 0-9-1.
//!
//! ```text
//! connection: frames in ─▶ one task per channel ─▶ exchanges and queues: broker
//!                 Outbox ◀─┘        └────────────▶ messages: crate::queues
//! ```
//!
//! [`highwater_amqp`] encodes and decodes the frames. Clients can reach every queue through any node.

mod arguments;
mod channel;
mod connection;
mod exception;
mod frame_reader;
mod handshake;
mod outbox;

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use highwater_broker::{Broker, ByteBudget};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::access::Access;
use crate::listener::connection::{ClientStream, Connection};
use crate::listener::inbound_budget::InboundBudget;
use crate::queues::QueueEngine;

/// Resources shared by all connections.
pub(crate) struct Services {
    pub(crate) broker: Arc<Broker>,
    pub(crate) access: Access,
    pub(crate) engine: QueueEngine,
    /// Memory budget for messages that are being received.
    pub(crate) inbound: InboundBudget,
    /// Memory budget for messages in open transactions.
    pub(crate) transactions: ByteBudget,
}

/// Serves connections until the node shuts down.
pub(crate) async fn serve<IO: ClientStream>(
    services: Services,
    incoming: impl Stream<Item = io::Result<Connection<IO>>> + Send,
    stopping: CancellationToken,
) {
    let services = Arc::new(services);
    let connections = TaskTracker::new();
    let mut incoming = std::pin::pin!(incoming.take_until(stopping.clone().cancelled_owned()));
    while let Some(accepted) = incoming.next().await {
        // Skip connections that could not be accepted. The listener has already logged the reason.
        let Ok(connection) = accepted else { continue };
        connections.spawn(connection::serve(connection, Arc::clone(&services), stopping.clone()));
    }
    connections.close();
    connections.wait().await;
}
