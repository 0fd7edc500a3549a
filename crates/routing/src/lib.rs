//! Exchanges, queues and bindings, and the queues that a message reaches through them. Follows AMQP 0-9-1 and
//! RabbitMQ's extensions: bindings between exchanges, alternate exchanges, and arguments of queues.
//!
//! ```text
//! message ─▶ exchange ─▶ bindings that match its routing key or headers ─▶ queues
//!               ▲                        │
//!               └────────────────────────┘ a binding can lead to another exchange
//! ```
//!
//! A delayed exchange routes a message only after its delay. A policy contains settings for several queues.
//!
//! This crate does no I/O. [`Routing`] is part of the cluster's metadata, so every node can route messages by itself.

mod argument;
mod binding;
mod binding_trie;
mod change;
mod delay;
mod error;
mod exchange;
mod policy;
mod queue;
mod route;
mod routing;
mod topic_names;

pub use argument::{Argument, Arguments};
pub use binding::{Binding, Destination};
pub use change::RoutingChange;
pub use delay::{DELAY_HEADER, message_delay};
pub use error::{RoutingError, RoutingErrorKind};
pub use exchange::{Exchange, ExchangeKind, ExchangeProperties};
pub use policy::{AppliedPolicy, Policy, PolicySettings};
pub use queue::{ConnectionId, NodeProcess, Overflow, Queue, QueueOptions, QueueProperties};
pub use route::{Routes, RoutingKeys};
pub use routing::Routing;
pub use topic_names::topic_names_of_queue;

/// Name of the default exchange, which sends each message to the queue named by its routing key.
pub const DEFAULT_EXCHANGE: &str = "";
