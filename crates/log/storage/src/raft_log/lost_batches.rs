//! The batches of the tail that the start has found damaged, and replaced with stand-ins (R26).
//!
//! The log still has their terms and offsets, its vote, and all other entries. It is whole again once another replica has
//! supplied them. A supplied batch stays in memory until it is applied, so a crash before the next checkpoint only repeats
//! the repair.

use std::ops::Range;

use highwater_types::{Offset, RaftIndex};

use super::{LogError, RaftLog};
use crate::entry::{Entry, LogId, Payload};

/// Marks a log with stand-ins in a checkpoint. Stored checkpoints have this text, so never change it.
pub(crate) const HAS_STAND_INS: &str = "it has lost batches, which version 0.5.0 or later can repair";

/// An entry of the tail whose batch is a stand-in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostBatch {
    /// The entry.
    pub id: LogId,
    /// The offsets of its records.
    pub offsets: Range<Offset>,
}

impl RaftLog {
    /// Returns the lost batches in order. While there are any, the log must be neither applied nor replicated.
    pub fn lost_batches(&self) -> Vec<LostBatch> {
        self.state.lock().lost_batches.clone()
    }

    /// Replaces a stand-in with another replica's copy of the entry. Returns false unless that is an intact lost batch.
    pub fn supply_lost_batch(&self, entry: Entry) -> bool {
        let Payload::Batch(batch) = &entry.payload else { return false };
        if batch.verify().is_err() || batch.partition_leader_epoch() != entry.id.term.into() {
            return false;
        }
        let supplied = LostBatch { id: entry.id, offsets: batch.base_offset()..batch.next_offset() };
        let mut state = self.state.lock();
        let Some(place) = state.lost_batches.iter().position(|lost| *lost == supplied) else { return false };
        state.lost_batches.remove(place);
        state.tail.replace(entry);
        true
    }

    /// Stops waiting for the lost batches. Stand-ins that are still in the tail become damage in their segments.
    pub fn give_up_lost_batches(&self) {
        self.state.lock().lost_batches.clear();
    }

    /// Returns the newest membership entry, which names the replicas to ask. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be read.
    pub fn newest_membership(&self) -> Result<Option<Entry>, LogError> {
        let candidates: Vec<RaftIndex> = self.state.lock().tail.without_records().collect();
        for index in candidates.into_iter().rev() {
            let entry = self.entry(index)?;
            if matches!(entry.payload, Payload::Membership(_)) {
                return Ok(Some(entry));
            }
        }
        Ok(self.applied().1)
    }
}
