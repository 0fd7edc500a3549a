//! The front end for RabbitMQ's clients: translates AMQP 0-9-1 to the calls of a queue session, and errors to reply codes.
//!
//! ```text
//! connection: frames in ─▶ one task per channel ─▶ QueueSession
//!                 Outbox ◀─┘
//! ```
//!
//! [`highwater_amqp_wire`] encodes and decodes the frames. Clients can reach every queue through any node.

mod arguments;
mod channel;
mod connection;
mod exception;
mod frame_reader;
mod handshake;
mod listing;
mod occupancy;
mod out_of_touch;
mod outbox;
mod rabbitmq_words;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_gateway::{ByteBudget, Gateway};
use highwater_listener::{Incoming, serve_each};
use highwater_queues::QueueEngine;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::occupancy::Occupancy;

/// Resources shared by all connections.
pub(crate) struct Services {
    pub(crate) gateway: Gateway,
    pub(crate) engine: QueueEngine,
    /// Memory budget for messages that are being received.
    pub(crate) inbound: InboundBudget,
    /// Memory budget for messages in open transactions.
    pub(crate) transactions: ByteBudget,
    pub(crate) occupancy: Occupancy,
    /// Whether clients should go to another node.
    pub(crate) out_of_touch: watch::Receiver<bool>,
}

/// Serves connections until the node shuts down.
pub fn serve(
    gateway: Gateway,
    engine: QueueEngine,
    inbound: InboundBudget,
    transactions_bytes_max: usize,
    incoming: Incoming,
    stopping: CancellationToken,
) -> BoxFuture<'static, ()> {
    let transactions = ByteBudget::new(transactions_bytes_max);
    let out_of_touch = out_of_touch::watch(gateway.clone(), stopping.clone());
    let services = Arc::new(Services {
        gateway,
        engine,
        inbound,
        transactions,
        occupancy: Occupancy::default(),
        out_of_touch,
    });
    Box::pin(serve_each(incoming, stopping.clone(), move |connection| {
        connection::serve(connection, Arc::clone(&services), stopping.clone())
    }))
}
