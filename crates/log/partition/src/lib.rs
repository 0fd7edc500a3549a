//! A replicated partition: appends, fetches, high watermark, and deduplication of producer retries.
//!
//! [`Partition`] serves requests: it validates and orders batches, reads committed records, and enforces
//! retention. [`PartitionApplier`] applies committed log entries on every replica. The partition's Raft group
//! connects the two.
//!
//! This crate opens no file or socket, is independent of client protocols, and gets its clock and its bucket from the
//! caller.
//!
//! Readers get only records below the high watermark (`read.rs`). A batch from an idempotent producer appears in the
//! log at most once, however often it is sent (R19). Only committed log entries advance the log start (R8). An idle
//! partition has no tasks and no timers (R13).

mod active_producers;
mod append;
mod applier;
mod archiver;
mod arrival_times;
mod cold_records;
mod command;
mod compaction;
mod delete_records;
mod error;
mod keys;
mod leader_epochs;
mod log_version;
mod new_record;
mod partition;
pub mod producer_state;
mod raft_replica;
mod read;
mod read_committed;
mod record_ages;
pub mod replica;
mod retention;
mod topic_codec;
mod traffic;
mod transaction_state;
mod transactions;
mod validation;
mod waiters;
mod writer_batch;
mod writer_retry;

pub use active_producers::ActiveProducer;
pub use append::{AppendHold, Appended, NewAppend, PendingAppend};
pub use applier::{AppliedState, PartitionApplier, state_with_gaps};
pub use archiver::{Archiver, ArchiverOptions, Capture, CaptureOptions, StepOutcome, restored_seed};
pub use command::{CommandError, LogStartReason, PartitionCommand};
pub use compaction::{CompactionDescription, CompactionGoals};
pub use delete_records::DeleteBefore;
pub use error::PartitionError;
pub use keys::{ErasedKey, ErasureSteps, KeyHome, KeyQuery, KeyRecords, KeyWatch};
pub use log_version::LogVersion;
pub use new_record::NewRecord;
pub use partition::{Partition, PartitionDescription};
pub use producer_state::FirstSequence;
pub use raft_replica::AppliedHandle;
pub use read::{Fetched, OffsetQuery, ReadFrom};
pub use read_committed::Isolation;
pub use record_ages::AgeMark;
pub use retention::RetentionPass;
pub use topic_codec::{check_stored_size, plain_bytes_max};
pub use traffic::{Traffic, TrafficCounts};
pub use transaction_state::{MarkerVerdict, OpenTransaction, TransactionState};
pub use validation::{CheckedBatch, check_batch};
pub use waiters::{DataWaiter, WaitRegistration};
pub use writer_batch::{Condition, WriterBatch};

#[cfg(test)]
mod tests;
