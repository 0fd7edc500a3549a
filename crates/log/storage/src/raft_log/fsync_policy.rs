//! Decides whether an append is synced to disk before it is acknowledged.
//!
//! With `durability=fsync`, every append is synced first. With `durability=memory`, a record batch is
//! acknowledged as soon as it is in the page cache. Votes, markers and other entries are still synced first (R20).

use std::sync::{Arc, Weak};

use super::append_entries::AppendChunk;
use super::{LogState, RaftLog};
use crate::journal::{DirectTarget, JournalError, Position, Submission};

/// Durability required before this node acknowledges a record batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Durability {
    /// The batch has been synced with `fdatasync`. It survives a power loss.
    #[default]
    Fsync,
    /// The batch is in the page cache. It survives a process crash, but not a power loss. Votes and entries
    /// other than record batches are still synced (R20).
    Memory,
}

impl RaftLog {
    /// Returns whether record batches are synced before they are acknowledged.
    pub(super) fn is_synced(&self) -> bool {
        self.options.lock().durability == Durability::Fsync
    }

    /// Returns the journal submission for appended entries. The caller must hold the state lock until it has
    /// passed the submission to the journal, so that the journal receives the group's changes in log order.
    pub(super) fn submission(
        self: &Arc<Self>,
        chunk: AppendChunk,
        done: impl FnOnce(Result<(), JournalError>) + Send + 'static,
    ) -> Submission {
        let log = Arc::downgrade(self);
        let completion = move |result: Result<Position, JournalError>| {
            if let (Ok(position), Some((first, last)), Some(log)) = (&result, chunk.ids, log.upgrade()) {
                log.state.lock().tail.written(first, last, *position);
            }
            done(result.map(drop));
        };
        let are_batches_synced = self.is_synced();
        let sync = chunk.is_synced || are_batches_synced;
        // A direct write needs a sync, which `durability=memory` is meant to avoid.
        let direct_target = are_batches_synced.then(|| Arc::downgrade(self) as Weak<dyn DirectTarget>);
        Submission { group: self.id, frames: chunk.frames, sync, done: Box::new(completion), direct_target }
    }

    /// Returns whether the group's options must be written to the journal before this append. The group must
    /// not acknowledge its first unsynced batch until these options are durable. Otherwise, recovery after a
    /// power loss would not know that such batches may be missing, and would consider the log complete (R20).
    pub(super) fn must_record_memory(&self, state: &mut LogState) -> bool {
        let is_missing = !state.is_memory_recorded && !self.is_synced();
        state.is_memory_recorded |= is_missing;
        is_missing
    }
}
