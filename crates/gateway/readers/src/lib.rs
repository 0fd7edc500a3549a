//! Reads topics for a client, whichever nodes lead their partitions.
//!
//! ```text
//! front end ─▶ Readers ─▶ ReadSession ─┬─▶ poll ─▶ read ─┬─▶ broker
//!                                      ├─────────▶ read ─┤
//!                                      └─▶ subscribe ────┴─▶ the leader's gateway
//! ```
//!
//! Invariant: each call checks the rights of its session, and no public function returns the broker.

pub mod poll;
pub mod push_limit;
pub mod read;
mod session;
pub mod start_offset;
pub mod stream_warnings;
pub mod subscribe;

pub use session::{ReadSession, Readers};
