//! The coordinator of transactions, as a replicated state machine. `docs/internals/transactions.md` has the rules T1
//! to T7.
//!
//! ```text
//! Call, tick ─▶ Coordinator ─┬─▶ records ─▶ the shard's log ─▶ every replica: TransactionsState
//!                            └─▶ answers and Markers, which are sent once these records are durable
//! ```
//!
//! The crate is pure: no I/O, no clock, no randomness. Only `wire` knows the bytes in the log and between nodes.

mod call;
mod coordinator;
mod error;
mod ids;
mod markers;
mod owed_markers;
mod staged_offsets;
mod state;
mod transaction;
mod wire;

pub use call::{
    Abort, Action, Call, Describe, End, Ended, Enlist, Init, List, Listing, Request, TransactionFilter,
};
pub use coordinator::{Connection, Context, Coordinator, Now, Output};
pub use error::TransactionError;
pub use ids::{Producer, SHARDS_MAX, TransactionKey, shard_of_producer};
pub use markers::Markers;
pub use staged_offsets::{OffsetKey, StagedOffset, StagedOffsets};
pub use state::TransactionsState;
pub use transaction::{Outcome, Phase, Status, Transaction};
pub use wire::{Answer, DecodeError};
