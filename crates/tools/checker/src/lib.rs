//! Checks whether Highwater has kept its guarantees, based on what its clients observed.
//!
//! `highwater tour` and the crash, chaos and simulation tests use this crate. A [`History`] tracks which
//! records were sent, acknowledged, rejected and read. The histories of groups, queues, keys and transactions, which only
//! tests need, are in `tests/support/histories`. Together, they detect violations of these guarantees:
//!
//! | guarantee | violation |
//! | --- | --- |
//! | an acknowledged record stays at its offset | [`Violation::Lost`], [`Violation::OffsetConflict`] |
//! | a record that was read does not disappear | [`Violation::Vanished`] |
//! | a record is stored unchanged, in the partition it was sent to | [`Violation::Corrupted`] |
//! | a rejected record is never stored | [`Violation::RefusedButStored`] |
//! | an idempotent producer's record is stored only once | [`Violation::Duplicated`] |
//! | a producer's records stay in order within a partition | [`Violation::Reordered`] |
//! | offsets are dense, and a consumer gets every record in order | [`Violation::Skipped`], [`Violation::ReaderWentBack`] |
//! | the high watermark and the log start never decrease | [`Violation::HighWatermarkWentBack`], [`Violation::LogStartWentBack`] |
//! | only one member of a consumer group owns a partition at a time | [`Violation::TwoOwners`] |
//! | a consumer group processes every record | [`Violation::Unprocessed`] |
//! | a committed offset never decreases | [`Violation::CommitWentBack`] |
//! | a confirmed message stays in its queue until a worker has finished it | [`Violation::MessageLost`] |
//! | a finished message is never delivered again | [`Violation::MessageReturned`] |
//! | only one worker at a time holds a message | [`Violation::TwoHolders`] |
//! | a returned message waits until its delay is over | [`Violation::TooEarly`] |
//! | only the first delivery of a message is marked as such | [`Violation::NewTwice`] |
//! | the length of a queue is the number of its messages | [`Violation::WrongLength`] |
//! | a key that was deleted from a compacted topic stays deleted | [`Violation::KeyReturned`] |
//! | readers get only committed transactions, and all their records | [`Violation::UncommittedRead`], [`Violation::Torn`] |
//! | a write that expects its key to be unchanged succeeds exactly if it is | [`Violation::WrongCondition`] |
//!
//! This crate performs no I/O and has no clock. It trusts neither the cluster nor the client.

mod history;
mod offset_set;
mod record_id;
mod report;

pub use history::{Floor, History, ReadBatch, Reader, RecordStats};
pub use offset_set::OffsetSet;
pub use record_id::RecordId;
pub use report::{Report, Violation};
