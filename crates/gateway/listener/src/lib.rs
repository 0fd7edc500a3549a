//! The connections of clients, in any protocol: how many there can be, and how long the node waits for them.
//!
//! Invariant: everything that the node keeps in memory for a client has a named limit, and a deadline at least while
//! others need the memory. This includes connections, requests being received, and responses that the client does not
//! read.

pub mod amqp_listing;
pub mod connection;
pub mod connection_limit;
pub mod open_connections;
pub mod silent_clients;
pub mod slow_readers;
pub mod strangers;
pub mod vectored_write;

use std::io;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use highwater_gateway::OutboundBudget;
use highwater_gateway::inbound_budget::InboundBudget;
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
    /// For the decoded form of requests with long lists. They still hold their part of `inbound` while they wait.
    pub decoded: InboundBudget,
    /// For responses that clients have not received yet.
    pub outbound: OutboundBudget,
    /// For large HTTP bodies, until they are parsed. Such a request waits for `http_parsed` next, and then for
    /// `inbound`. With one pool for all three steps, requests could wait for each other. gRPC requests with gzip
    /// also start here, and then wait for `inbound`.
    pub http_bodies: InboundBudget,
    /// For large HTTP requests, from before they are parsed until they are answered.
    pub http_parsed: InboundBudget,
    /// For the messages that queues have read ahead, or keep for their dead letters. Nothing waits for this memory.
    pub queues: OutboundBudget,
}

impl Budgets {
    /// Returns `requests` or `responses` if, within the last ten seconds, a client has waited for more than a second
    /// for that memory, or was refused or evicted for it.
    pub fn shortage(&self) -> Option<&'static str> {
        let requests = [&self.inbound, &self.decoded, &self.http_bodies, &self.http_parsed];
        if requests.iter().any(|budget| budget.shortage().is_recent()) {
            return Some("requests");
        }
        self.outbound.shortage().is_recent().then_some("responses")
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
