//! A member's side of the consumer group protocol (KIP-848), as a state machine without I/O or a clock.
//!
//! Clients use this crate, and so need not compile the coordinator, which shares these types with them.

mod answer;
mod assignor;
mod counters;
mod member_id;
pub mod membership;
mod partition_set;
mod uptime;

pub use answer::MemberAnswer;
pub use assignor::{Assignor, UnsupportedAssignor};
pub use counters::{Epoch, Revision};
pub use member_id::{new_member_id, new_member_id_for};
pub use membership::Membership;
pub use partition_set::PartitionSet;
pub use uptime::Uptime;
