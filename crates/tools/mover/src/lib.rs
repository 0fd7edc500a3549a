//! Moves the waiting messages of a RabbitMQ broker into the queues of the same names: `highwater rabbitmq move`.
//!
//! ```text
//! RabbitMQ ─▶ Reader ─▶ Transfer ─▶ ImportMessages ─▶ durable on a majority ─▶ basic.ack to RabbitMQ
//! ```
//!
//! A message is acknowledged only once it is durable, so a failure of either side can repeat messages. The mover never
//! declares or deletes anything, and prints nothing.

mod connection;
mod error;
mod inventory;
mod mover;
mod progress;
mod reader;
mod source;
mod state_folder;
mod transfer;

pub use error::MoveError;
pub use inventory::QueueName;
pub use mover::{MoveOptions, Mover};
pub use progress::{Progress, QueueProgress};
pub use source::Source;
