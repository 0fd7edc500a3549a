//! A node's memory for requests and responses: who gets how much, and who waits. It never knows what the bytes are for.

mod batch_cache;
mod byte_budget;
mod outbound_budget;
mod shortage;

pub use batch_cache::BatchCache;
pub use byte_budget::{ByteBudget, BytesPermit};
pub use outbound_budget::{OutboundBudget, OutboundBytes};
pub use shortage::Shortage;
