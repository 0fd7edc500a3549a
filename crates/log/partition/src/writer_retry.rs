//! Decides whether a writer's batch that was not appended is a retry, which gets the offset of its original.
//!
//! The producer state has only the last five batches of a producer. A write in a transaction can have more for one
//! partition, so the leader looks for the others in the log.

use highwater_records::{Batch, split_compacted_batches};
use highwater_types::{Offset, ProducerId};
use tokio::task::yield_now;
use tokio::time::timeout_at;

use crate::producer_state::SequenceError;
use crate::replica::Replica;
use crate::{Appended, Partition, PartitionError, WriterBatch};

/// A search lets other tasks run after this many bytes.
const SEARCH_STEP_BYTES: usize = 1 << 20;

impl<R: Replica> Partition<R> {
    /// Returns what a writer hears of its batch, given the `outcome` of the append.
    ///
    /// # Errors
    /// Returns the error of the append, or one of [`Partition::confirm_retry`].
    pub async fn outcome_for_writer(
        &self,
        sent: &WriterBatch,
        outcome: Result<Appended, PartitionError>,
    ) -> Result<Appended, PartitionError> {
        let appended = match outcome {
            Err(used) if used == SequenceError::TokenUsed.into() && sent.batch.is_transactional() => {
                let found = timeout_at(sent.deadline, self.find_in_transaction(&sent.batch)).await;
                let found = found.map_err(|_| PartitionError::DeadlinePassed)?;
                let found =
                    found.map_err(|error| PartitionError::OutcomeUnknown { reason: error.to_string() })?;
                let (base_offset, log_start) = (found.ok_or(used)?, self.log_start());
                Appended { base_offset, log_append_time: None, log_start, is_duplicate: true }
            }
            other => other?,
        };
        // The sequence of a queue's writer is a hash of its request, so equal sequences are the comparison.
        if appended.is_duplicate && sent.batch.producer_id() < ProducerId::FIRST_OF_QUEUE_WRITERS {
            self.confirm_retry(sent, appended.base_offset).await?;
        }
        Ok(appended)
    }

    /// Returns the offset of the batch with the same sequences in the producer's open transaction.
    async fn find_in_transaction(&self, sent: &Batch) -> Result<Option<Offset>, PartitionError> {
        let open = self.inner.applied.transactions.lock().open_of(sent.producer_id());
        let Some(open) = open else { return Ok(None) };
        let (mut from, end) = (open.first_offset, self.inner.watermarks().high_watermark());
        let stamp = |batch: &Batch| {
            (batch.producer_id(), batch.producer_epoch(), batch.base_sequence(), batch.record_count())
        };
        while from.max(self.log_start()) < end {
            let (stored, _) = self.read_batches(from.max(self.log_start()), end, SEARCH_STEP_BYTES).await?;
            for batch in stored.slices.iter().cloned().flat_map(split_compacted_batches) {
                let batch = batch?;
                if stamp(&batch) == stamp(sent) {
                    return Ok(Some(batch.base_offset()));
                }
            }
            if stored.next_offset <= from {
                break;
            }
            from = stored.next_offset;
            yield_now().await;
        }
        Ok(None)
    }
}
