//! How far a move has come. The tasks of the queues write it, and the command shows it.

use std::collections::BTreeMap;

use crate::QueueName;

/// The state of a move.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The queues that RabbitMQ has.
    pub queues: BTreeMap<QueueName, QueueProgress>,
    /// Why the queues cannot be listed or counted at the moment.
    pub obstacle: Option<String>,
}

/// The state of one queue.
#[derive(Debug, Clone, Default)]
pub struct QueueProgress {
    /// Messages that are durable in Highwater, including repeated ones.
    pub moved: u64,
    /// Messages that wait in RabbitMQ. For a stream, an estimate of those that are not copied yet.
    pub left: u64,
    /// Entries that RabbitMQ counts beyond the last one that the stream has delivered. They are not in `left`.
    pub undelivered: u64,
    /// Consumers on RabbitMQ. The messages that they hold are neither moved nor counted.
    pub consumers: u32,
    /// What the queue waits for.
    pub obstacle: Option<String>,
    /// Why the queue was given up.
    pub failure: Option<String>,
}
