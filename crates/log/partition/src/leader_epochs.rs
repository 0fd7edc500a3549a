//! Leader epochs of the partition's records (KIP-320). Consumers use them to detect the loss of records that
//! they have already read.

use highwater_types::{LeaderEpoch, Offset, Term, mutant};

use crate::error::PartitionError;
use crate::partition::Partition;
use crate::replica::Replica;

impl<R: Replica> Partition<R> {
    /// Returns the leader epoch of the record at `offset`. If the log has no such record, returns the current
    /// epoch, which is the lowest epoch that the next record can have.
    pub fn leader_epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let replica = &self.inner.replica;
        self.cold_term_at(offset)
            .or_else(|| replica.term_at(offset))
            .unwrap_or_else(|| replica.status().term)
            .into()
    }

    /// Finds the highest epoch in the log that is at most `epoch`, and returns it with its end offset. Returns
    /// `None` if `epoch` is negative or newer than the current epoch.
    ///
    /// If all epochs in the log are newer than `epoch`, returns `epoch` itself, with the log start as its end
    /// offset.
    ///
    /// # Errors
    /// Returns an error if this replica is not a serving leader. Its high watermark might be too low, and
    /// consumers would then wrongly report a loss of records.
    pub fn end_offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
        let current = self.inner.serving_status()?.term;
        // A negative number means "no epoch".
        let Some(term) = u64::try_from(epoch.0).ok().map(Term).filter(|term| *term <= current) else {
            return Ok(None);
        };
        let watermarks = self.inner.watermarks();
        if term == current || mutant!(EpochNeverEnds) {
            return Ok(Some((epoch, watermarks.high_watermark())));
        }
        let local = self.inner.replica.end_offset_for_term(term).filter(|(_, end)| *end > self.local_start());
        let found = local.or_else(|| self.cold_end_of_term(term));
        let readable = found.filter(|(_, end)| *end > watermarks.log_start());
        Ok(Some(readable.map_or((epoch, watermarks.log_start()), |(term, end)| (term.into(), end))))
    }
}
