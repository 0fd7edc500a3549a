//! The shard as a participant: it keeps the offsets of transactions, whichever shard coordinates them.

use highwater_types::limits::TRANSACTION_PARTITIONS_MAX;
use highwater_types::{Marker, PartitionId, mutant};

use super::{Coordinator, Now};
use crate::staged_offsets::OffsetsEnd;
use crate::state::Change;
use crate::{OffsetKey, Outcome, StagedOffset, StagedOffsets, TransactionError, TransactionKey};

impl Coordinator {
    /// Returns the offsets that wait for a marker.
    pub fn staged_offsets(&self) -> &StagedOffsets {
        &self.state.offsets
    }

    /// Keeps an offset until its marker arrives. The shard must be enlisted in the transaction.
    ///
    /// # Errors
    /// Returns an error if the marker came first (T1), or if the transaction has too many offsets.
    pub fn stage_offset(&mut self, offset: StagedOffset) -> Result<(), TransactionError> {
        if self.state.offsets.has_ended(offset.transaction) {
            // A retry asks the coordinator again, which knows the reason.
            return Err(TransactionError::Ending);
        }
        if self.state.offsets.count(offset.transaction) >= TRANSACTION_PARTITIONS_MAX {
            return Err(TransactionError::TooLarge);
        }
        self.log(Change::OffsetStaged(offset));
        Ok(())
    }

    /// Returns the offsets that the marker commits. The groups must store them in the same entry.
    pub fn end_offsets(&mut self, now: Now, marker: Marker) -> Vec<StagedOffset> {
        let transaction = TransactionKey::from(marker);
        let outcome = Outcome::from_commit_flag(marker.is_commit);
        let committed = match outcome {
            Outcome::Commit => self.state.offsets.of(transaction).cloned().collect(),
            Outcome::Abort => Vec::new(),
        };
        self.log(Change::OffsetsEnded(OffsetsEnd { transaction, outcome, at: now.latest }));
        committed
    }

    /// Drops the staged offsets of a deleted group. A marker would otherwise create the group again.
    pub fn supersede_group(&mut self, group: &str) {
        for key in self.state.offsets.keys_of_group(group) {
            self.log(Change::OffsetSuperseded(key));
        }
    }

    /// Drops the staged offsets of a partition, because the group's offset was committed, reset or deleted after them.
    pub fn supersede_offsets(&mut self, group: &str, partition: PartitionId) {
        if self.state.offsets.contains(group, partition) && !mutant!(ResetUndone) {
            self.log(Change::OffsetSuperseded(OffsetKey { group: group.to_owned(), partition }));
        }
    }
}
