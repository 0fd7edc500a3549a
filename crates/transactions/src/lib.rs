//! The coordinator of transactions, as a replicated state machine. `docs/internals/transactions.md` has the rules T1 to T7.
//!
//! ```text
//! Call, tick ─▶ Coordinator ─┬─▶ Records ─▶ the shard's log ─▶ every replica: TransactionsState
//!                            └─▶ Answer and Markers, which are sent once these records are durable
//! ```
//!
//! The crate is pure: no I/O, no clock, no randomness. Its types are protobuf messages, because they are stored in the log or
//! sent to other nodes. The meaning of a field number never changes.

mod call;
mod coordinator;
mod error;
mod ids;
mod owed_markers;
mod staged_offsets;
mod state;
mod transaction;

pub use call::{Action, Answer, Call, End, Enlist, Init, Markers};
pub use coordinator::{Connection, Coordinator, Now};
pub use error::TransactionError;
pub use ids::{Participant, Producer, SHARDS_MAX, shard_of_producer};
pub use prost::Message;
pub use staged_offsets::{OffsetKey, StagedOffset, StagedOffsets};
pub use state::{Records, TransactionsState};
pub use transaction::{Phase, Status, Transaction};
