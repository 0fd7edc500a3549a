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
mod push_limit;
pub mod read;
mod session;
mod start_offset;
mod stream_warnings;
pub mod subscribe;

pub use session::{ReadSession, Readers};
