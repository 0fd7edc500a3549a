//! `highwater kafka move`: writes Kafka's topics as objects and a restore point, which the cluster then restores.
//! `docs/internals/moving.md` has the rules M1 to M8.
//!
//! ```text
//! Kafka ─▶ survey ─▶ fetch ─▶ batches ─▶ objects + point ─▶ restore ─▶ groups' offsets
//! ```
//!
//! Invariants:
//! - No request changes anything in Kafka.
//! - Each record keeps its offset, time, key, value and headers.
//! - The bucket has all state, so the command can be killed at any time.

mod access_rules;
mod batches;
mod choice;
mod connection;
mod copied_topic;
mod dry_run;
mod error;
mod fetch;
mod finish;
mod folder;
mod groups;
mod handover;
mod kafka;
mod late_markers;
mod mover;
mod obstacles;
mod pass;
mod quotas;
mod settings;
mod source;
mod survey;
mod verify;

pub use batches::converts;
pub use choice::Choice;
pub use error::MoveError;
pub use mover::{Mover, Report, Step, TopicReport};
pub use source::{Login, Source, TlsOptions};
