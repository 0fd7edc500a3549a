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
//! Each virtual host has a [`Routing`] of its own, so no route leads to another host.
//!
//! This crate does no I/O. [`VirtualHosts`] is part of the cluster's metadata, so every node can route by itself.

mod argument;
mod binding;
mod binding_trie;
mod change;
mod consistent_hash;
mod delay;
mod delays;
mod deletion_epoch;
mod earlier_ttl;
mod error;
mod exchange;
mod host;
mod hosts;
mod pattern;
mod policies;
mod policy;
mod policy_definition;
mod prefix_search;
mod queue;
mod queue_arguments;
mod queue_setting;
mod route;
mod routing;
mod topic_names;

pub use argument::{Argument, Arguments, age_ms, storable_arguments};
pub use binding::{Binding, Destination};
pub use change::{DeletionStep, HostChange, RoutingChange};
pub use delay::{DELAY_HEADER, message_delay};
pub use delays::Delays;
pub use deletion_epoch::DeletionEpoch;
pub use earlier_ttl::EarlierTtl;
pub use error::{RoutingError, RoutingErrorKind};
pub use exchange::{Exchange, ExchangeKind, ExchangeProperties};
pub use host::{HostId, HostName, HostSettings, VirtualHost};
pub use hosts::VirtualHosts;
pub use pattern::Pattern;
pub use policy::{AppliedPolicy, ApplyTo, Policy, PolicyKind, PolicyRule, PolicySettings};
pub use queue::{
    ConnectionId, NodeProcess, OrderBy, Overflow, Queue, QueueOptions, QueueProperties, QueueType, StreamSource,
};
pub use queue_arguments::QUORUM_DELIVERY_LIMIT;
pub use queue_setting::{Effect, Merge, QUEUE_SETTINGS, QueueSetting};
pub use route::{Field, Routes, RoutingKeys};
pub use routing::Routing;
pub use topic_names::{
    hides_queue_name, is_derived_topic_name, queue_of_topic_name, topic_names_in_host, topic_names_of_queue,
};

/// Name of the default exchange, which sends each message to the queue named by its routing key.
pub const DEFAULT_EXCHANGE: &str = "";
