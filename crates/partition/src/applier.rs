//! Applies a partition's committed log entries on every replica: tracks each producer's most recent batches and
//! executes commands.
//!
//! The state depends only on the log, not on a clock or I/O. The applier wakes waiting readers after each group
//! of applied entries.

use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{Applied, Applier, Entry, Payload, RestoreError};
use highwater_types::mutant;
use parking_lot::Mutex;
use prost::Message as _;

use crate::command::PartitionCommand;
use crate::compaction::{CompactionGoals, GoalsMessage};
use crate::producer_state::ProducerState;
use crate::waiters::Waiters;

/// Version of the snapshot encoding.
const SNAPSHOT_VERSION: u32 = 1;

/// State maintained by the applier and read by [`Partition`](crate::Partition).
#[derive(Default)]
pub struct AppliedState {
    pub(crate) producers: Mutex<ProducerState>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) compaction: Mutex<CompactionGoals>,
}

/// Applies the committed entries of one partition.
pub struct PartitionApplier {
    state: Arc<AppliedState>,
    /// Bytes applied since the waiters were last notified.
    new_bytes: u64,
    /// Whether the log start might have moved since the waiters were last notified.
    log_start_moved: bool,
}

impl PartitionApplier {
    /// Creates an applier for an empty log, and the state it shares with [`Partition`](crate::Partition).
    pub fn new() -> (Self, Arc<AppliedState>) {
        let state = Arc::new(AppliedState::default());
        let applier = Self { state: Arc::clone(&state), new_bytes: 0, log_start_moved: false };
        (applier, state)
    }

    fn apply_command(&mut self, command: &[u8]) -> Applied {
        match PartitionCommand::decode(command) {
            Ok(PartitionCommand::SetLogStart { offset, .. }) => {
                self.log_start_moved = true;
                // The log ignores offsets below the current log start, and caps offsets at the high
                // watermark.
                Applied { log_start: Some(offset), ..Applied::default() }
            }
            Ok(PartitionCommand::Compact(goals)) => {
                self.state.compaction.lock().raise(goals);
                Applied::default()
            }
            Ok(PartitionCommand::Barrier) => Applied::default(),
            Err(error) => {
                // Ignoring the command is safe, because every other node with this version ignores it as well.
                // The feature level keeps newer commands out of the log until all nodes support them.
                tracing::error!(%error, "a partition's control entry could not be decoded and is ignored");
                Applied::default()
            }
        }
    }
}

impl Applier for PartitionApplier {
    fn apply(&mut self, entry: &Entry) -> Applied {
        match &entry.payload {
            Payload::Batch(batch) => {
                self.state.producers.lock().apply(batch.header());
                self.new_bytes += batch.size_in_bytes() as u64;
                Applied::default()
            }
            Payload::Control(command) => self.apply_command(command),
            Payload::Blank | Payload::Membership(_) => Applied::default(),
        }
    }

    fn applied(&mut self) {
        if std::mem::take(&mut self.log_start_moved) {
            self.state.waiters.wake_all();
        }
        let new_bytes = std::mem::take(&mut self.new_bytes);
        if new_bytes > 0 {
            self.state.waiters.advance(new_bytes);
        }
    }

    fn snapshot(&self) -> Bytes {
        let compaction = Some(*self.state.compaction.lock()).filter(CompactionGoals::exist).map(Into::into);
        let snapshot = Snapshot {
            compaction,
            version: SNAPSHOT_VERSION,
            producers: self.state.producers.lock().snapshot(),
        };
        Bytes::from(snapshot.encode_to_vec())
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), RestoreError> {
        let (producers, goals) = if state.is_empty() { Default::default() } else { decode(state)? };
        *self.state.producers.lock() =
            if mutant!(DedupForgotten) { ProducerState::default() } else { producers };
        *self.state.compaction.lock() = goals;
        self.new_bytes = 0;
        self.log_start_moved = false;
        self.state.waiters.wake_all();
        Ok(())
    }
}

impl Drop for PartitionApplier {
    /// Wakes all waiters, because the Raft group has stopped and no further entries will wake them.
    fn drop(&mut self) {
        self.state.waiters.close();
    }
}

/// Decodes a snapshot of [`PartitionApplier`].
fn decode(encoded: &[u8]) -> Result<(ProducerState, CompactionGoals), RestoreError> {
    let Snapshot { version, producers, compaction } =
        Snapshot::decode(encoded).map_err(|error| RestoreError(error.to_string()))?;
    if version != SNAPSHOT_VERSION {
        return Err(RestoreError(format!(
            "partition state has version {version}; this node knows version {SNAPSHOT_VERSION}"
        )));
    }
    let producers = ProducerState::restore(&producers).map_err(|error| RestoreError(error.to_string()))?;
    Ok((producers, compaction.unwrap_or_default().into()))
}

/// Encoded state of a [`PartitionApplier`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Snapshot {
    #[prost(uint32, tag = "1")]
    version: u32,
    /// The producer state, encoded by [`ProducerState`].
    #[prost(bytes = "bytes", tag = "2")]
    producers: Bytes,
    /// Absent until the partition is compacted, which needs a feature level.
    #[prost(message, optional, tag = "3")]
    compaction: Option<GoalsMessage>,
}
