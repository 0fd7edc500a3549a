//! Runs the consumer group state machine ([`highwater_consumer_groups`]) on a replicated log. The cluster's
//! groups are divided into shards, each with its own log and leader. This crate handles the log, the clock and
//! leadership; the state machine decides what each request does. The coordinator of transactions
//! ([`highwater_transactions`]) shares the log and its entries.
//!
//! ```text
//!                the leader                                           every replica
//! Shard ─▶ queue ─▶ decide all waiting requests ─▶ one entry ─▶ committed ─▶ GroupsApplier: AppliedGroups
//!            ▲                                                      │
//!            └─────── next requests of woken members ◀── responses ─┘
//! ```
//!
//! `leader_task.rs` and `in_flight.rs` keep these rules:
//! - A response is sent only when everything it depends on is durable on a majority. If a decision has no
//!   records, its response waits until all earlier entries are committed and the leader has a quorum.
//! - All requests that arrive while the log is busy share the next entry, even if there are thousands.
//! - A new leader first commits an entry in its own term, which proves that its state is complete. If the
//!   outcome of an entry is unknown, the leader discards all uncommitted decisions and takes over again in the
//!   same way.

mod applier;
mod error;
mod heartbeat_wakeups;
mod in_flight;
mod leader_task;
mod replica;
mod request_queue;
mod shard;
mod topics;
mod transactions;
mod used_topics;

pub use applier::AppliedGroups;
pub use error::CoordinatorError;
pub use heartbeat_wakeups::HeartbeatWakeup;
pub use replica::Replica;
pub use shard::{Shard, ShardParts};
pub use topics::{Catalog, Topics};
pub use transactions::{ClientConnection, MarkerSink};
