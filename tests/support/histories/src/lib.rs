//! Checks what the clients of a test have seen of groups, queues, keys, tables and transactions.
//!
//! A [`GroupHistory`] tracks the assignments, processed records and commits of a consumer group. A [`QueueHistory`] tracks
//! the messages of a queue and its workers, a [`TableHistory`] the keys of a compacted topic, a [`KeyHistory`] the calls on
//! single keys of a keyed topic, and a [`TransactionHistory`] the outcomes of transactions. [`highwater_checker`] lists
//! the guarantees. This crate performs no I/O and has no clock.

mod group;
mod key;
mod queue;
mod table;
mod transaction;

pub use group::{GroupHistory, GroupStats, GroupViolation};
pub use key::{Cleanup, KeyHistory, KeyRead, KeyRecord, Moment};
pub use queue::{Delivery, KnownLength, MessageOutcome, QueueHistory, QueueStats, QueueViolation};
pub use table::{TableHistory, TableRecord};
pub use transaction::{TransactionHistory, TransactionOutcome, TransactionRecord};
