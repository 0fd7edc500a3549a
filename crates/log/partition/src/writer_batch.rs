//! Batches that a node has built for a writer. Their sequences come from a token, which a program can pass twice by
//! mistake. Equal sequences therefore do not prove that a batch is a retry.

use bytes::Bytes;
use highwater_records::{Batch, Compression, Inspector, Record, RecordsError, split_compacted_batches};
use highwater_storage::disk::blocking_in_place;
use highwater_types::Offset;
use tokio::time::{Instant, timeout_at};

use crate::append::{Expectation, NewAppend, Work};
use crate::new_record::NewRecord;
use crate::producer_state::{FirstSequence, SequenceError};
use crate::replica::Replica;
use crate::validation::{SHORT_CHECK_BYTES_MAX, check_batch};
use crate::{Partition, PartitionError};

/// Up to this size, a log entry of its own costs more than encoding the records again.
const MERGED_BYTES_MAX: usize = 16 << 10;

/// A writer's records for one partition.
#[derive(Debug, Clone)]
pub struct WriterBatch {
    /// Has a producer id if the writer has a token.
    pub batch: Batch,
    /// The batch is appended only if this holds.
    pub condition: Option<Condition>,
    /// Whether the request has an earlier batch for the partition, without which this one must not be appended.
    pub is_continuation: bool,
    /// When the writer stops waiting.
    pub deadline: Instant,
}

/// What a writer expects of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// The batch gets this offset.
    EndsAt(Offset),
    /// No key of the batch has a record at or after this offset.
    KeysUnchangedSince(Offset),
}

impl Condition {
    /// Returns the offset that the writer has named.
    pub fn offset(self) -> Offset {
        let (Self::EndsAt(offset) | Self::KeysUnchangedSince(offset)) = self;
        offset
    }

    fn allows(self, base_offset: Offset) -> bool {
        match self {
            Self::EndsAt(end) => base_offset == end,
            Self::KeysUnchangedSince(since) => base_offset >= since,
        }
    }
}

impl<R: Replica> Partition<R> {
    /// Like [`Partition::new_append`]. With a condition on keys, pass the result to [`Partition::append_if_unchanged`].
    /// If the outcome is a duplicate, call [`Partition::confirm_retry`].
    ///
    /// # Errors
    /// Returns an error if the batch is invalid.
    pub fn new_append_of_writer(
        &self,
        sent: &WriterBatch,
        inspector: Option<&mut dyn Inspector>,
    ) -> Result<NewAppend<R>, PartitionError> {
        let config = self.config();
        let checked =
            check_batch(sent.batch.clone(), &config, self.key_home(), self.inner.clock.latest(), inspector)?;
        let expected = match sent.condition {
            Some(Condition::EndsAt(end)) => Some(Expectation::End(end)),
            Some(Condition::KeysUnchangedSince(_)) => self.keyed().map(|_| None)?,
            None => None,
        };
        let is_conditional = checked.batch.producer_id().is_some() || sent.condition.is_some();
        if is_conditional || checked.batch.size_in_bytes() > MERGED_BYTES_MAX {
            let first = if sent.is_continuation { FirstSequence::NotFirst } else { FirstSequence::OfWriter };
            return NewAppend::of_batch(&self.inner, checked, first, expected, &config, sent.deadline);
        }
        let records = checked.batch.records().map(|record| record.map(new_record));
        let work = Work::Records(records.collect::<Result<_, RecordsError>>()?);
        Ok(NewAppend::new(&self.inner, work, checked.key_hashes, sent.deadline))
    }

    /// Compares a duplicate with what retention and compaction have left of the batch at `original`.
    ///
    /// # Errors
    /// Returns [`SequenceError::TokenUsed`] if they differ. If the original cannot be read now, the outcome is unknown.
    pub async fn confirm_retry(&self, sent: &WriterBatch, original: Offset) -> Result<(), PartitionError> {
        if sent.condition.is_some_and(|condition| !condition.allows(original)) {
            return Err(SequenceError::TokenUsed.into());
        }
        match timeout_at(sent.deadline, self.stores(&sent.batch, original)).await {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false)) => Err(SequenceError::TokenUsed.into()),
            Ok(Err(error)) => Err(PartitionError::OutcomeUnknown { reason: error.to_string() }),
            Err(_) => Err(PartitionError::DeadlinePassed),
        }
    }

    async fn stores(&self, sent: &Batch, original: Offset) -> Result<bool, PartitionError> {
        let end = original.plus(i64::from(sent.record_count()));
        // The applier knows a batch a moment before it is readable.
        if self.inner.watermarks().high_watermark() < end {
            return Err(PartitionError::NotServing);
        }
        let mut from = original.max(self.log_start());
        while from < end {
            let (stored, _) = self.read_batches(from, end, sent.size_in_bytes()).await?;
            let is_long = sent.size_in_bytes() > SHORT_CHECK_BYTES_MAX || is_compressed(&stored.slices);
            let is_equal = match is_long {
                true => blocking_in_place(|| agrees(sent, original, &stored.slices))?,
                false => agrees(sent, original, &stored.slices)?,
            };
            if !is_equal || stored.next_offset <= from {
                return Ok(is_equal);
            }
            from = stored.next_offset;
        }
        Ok(true)
    }
}

fn new_record(Record { key, value, headers, timestamp, .. }: Record) -> NewRecord {
    NewRecord { key, value, headers, timestamp: Some(timestamp) }
}

/// The size of a compressed batch does not tell how long it takes to read.
fn is_compressed(stored: &[Bytes]) -> bool {
    let mut batches = stored.iter().cloned().flat_map(split_compacted_batches);
    batches.any(|batch| batch.is_ok_and(|batch| batch.compression() != Compression::None))
}

/// Compares records, because the topic may store them with another codec. Ignores timestamps, because each attempt
/// gets its own default.
fn agrees(sent: &Batch, original: Offset, stored: &[Bytes]) -> Result<bool, RecordsError> {
    let mut sent = (original.0..).zip(sent.records());
    for batch in stored.iter().cloned().flat_map(split_compacted_batches) {
        for kept in batch?.records() {
            let kept = kept?;
            if kept.offset < original {
                continue;
            }
            let Some((_, record)) = sent.find(|(offset, _)| *offset == kept.offset.0) else { return Ok(true) };
            let record = record?;
            if (record.key, record.value, record.headers) != (kept.key, kept.value, kept.headers) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
