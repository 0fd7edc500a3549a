//! Tests RabbitMQ's protocol.

mod access;
mod compatibility;
pub(crate) mod failover;
mod full_disk;
mod single_node;
mod unused_queues;
