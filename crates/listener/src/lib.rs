//! The connections of clients, in any protocol: how many there can be, and how long the node waits for them.
//!
//! Invariant: everything that the node keeps in memory for a client has a named limit and a deadline. This includes
//! connections, requests being received, and responses that the client does not read.

pub mod connection;
pub mod connection_limit;
pub mod open_connections;
pub mod slow_readers;
pub mod strangers;
pub mod vectored_write;

use std::io;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use highwater_gateway::ByteBudget;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_types::limits;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::connection::{ClientStream, Connection};

/// A connection of any kind. With one type for all of them, each protocol is compiled once.
pub type ClientConnection = Connection<Box<dyn ClientStream>>;

/// The connections that a listener accepts. An error affects only one of them.
pub type Incoming = BoxStream<'static, io::Result<ClientConnection>>;

/// Memory that all listeners of a node share. Clones share it too.
#[derive(Clone)]
pub struct Budgets {
    /// For requests that are being received.
    pub inbound: InboundBudget,
    /// For responses that clients have not received yet.
    pub outbound: ByteBudget,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            inbound: InboundBudget::new(limits::NODE_INBOUND_BYTES_MAX),
            outbound: ByteBudget::new(limits::NODE_OUTBOUND_BYTES_MAX),
        }
    }
}

/// Serves each connection in a task of its own until `stopping` is cancelled. Then waits for these tasks.
pub async fn serve_each<F>(
    incoming: Incoming,
    stopping: CancellationToken,
    serve: impl Fn(ClientConnection) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let connections = TaskTracker::new();
    let mut incoming = std::pin::pin!(incoming.take_until(stopping.cancelled_owned()));
    while let Some(accepted) = incoming.next().await {
        // The listener has already logged why a connection could not be accepted.
        let Ok(connection) = accepted else { continue };
        connections.spawn(serve(connection));
    }
    connections.close();
    connections.wait().await;
}
