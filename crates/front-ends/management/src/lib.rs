//! Lists, changes, imports and exports RabbitMQ's objects with the rights of a client.
//!
//! gRPC, the management API and the import at startup all use a [`ManagementSession`], so an object means the same
//! however it arrives. This crate never touches a message, and never hands out the broker.

mod calls;
mod change;
mod error;
mod import;
mod session;

pub use error::ManagementError;
pub use session::{Management, ManagementSession};
