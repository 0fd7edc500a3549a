//! Decodes pushes (messages with record batches from a node) lazily, verifying and decoding one batch at a
//! time. Performs no I/O.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_proto::v1::SubscribePush;
use highwater_records::{Record, split_batches};
use highwater_types::{Offset, PartitionIndex};

use crate::error::ClientError;
use crate::reader::read_set::CursorId;

/// Maximum number of records for which to preallocate memory. A batch header can claim more records than the
/// batch contains.
const RECORDS_RESERVED_MAX: usize = 4096;

/// Consecutive records from one stored batch, read by one cursor.
#[derive(Debug)]
pub(crate) struct ReadBatch {
    pub(crate) id: CursorId,
    /// The records. Empty if the batch only reports the cursor's position.
    pub(crate) records: Vec<Record>,
    /// Offset after these records.
    pub(crate) next_offset: Offset,
    pub(crate) end: ReportedWatermark,
}

/// High watermark of a partition as reported by a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReportedWatermark {
    pub(crate) high_watermark: Offset,
    /// Whether the high watermark covers all committed records. This might not be the case shortly after the
    /// leader's election.
    pub(crate) is_exact: bool,
    /// The epoch of that leader.
    pub(crate) leader_epoch: Option<u64>,
}

impl ReportedWatermark {
    /// Returns the partition's high watermark after this report. `known` is the value before the report. A
    /// newly elected leader may report a lower value than its predecessor, because it does not know the exact
    /// one yet. The known value then remains valid. An exact value always applies. It is lower than the known
    /// value only if records at the end of the log were lost, for example because a majority of the replicas
    /// lost their disks. Until the first exact value, the high watermark is unknown.
    pub(crate) fn after(self, known: Option<Offset>) -> Option<Offset> {
        if self.is_exact {
            Some(self.high_watermark)
        } else {
            known.map(|known| known.max(self.high_watermark))
        }
    }
}

/// A push being decoded.
#[derive(Debug)]
pub(crate) struct PushDecoder {
    pub(crate) id: CursorId,
    partition: PartitionIndex,
    /// Encoded batches that have not been decoded yet. Each item contains one or more of them.
    bytes: VecDeque<Bytes>,
    /// Consumer's current position.
    next_offset: Offset,
    /// Consumer's position after the whole push.
    end_offset: Offset,
    end: ReportedWatermark,
    pub(crate) charged_bytes: u64,
}

impl PushDecoder {
    /// Prepares a push for decoding. `from` is the cursor's position, if known.
    pub(crate) fn new(id: CursorId, from: Option<Offset>, push: SubscribePush) -> Self {
        let data = push.data.unwrap_or_default();
        let end_offset = Offset(data.next_offset);
        // If a push has no records, its end offset becomes the cursor's position, even if the cursor expected a
        // different one.
        let next_offset = if data.batches.is_empty() { end_offset } else { from.unwrap_or(Offset::ZERO) };
        Self {
            id,
            partition: PartitionIndex(push.partition),
            bytes: data.batches.into(),
            next_offset,
            end_offset,
            end: ReportedWatermark {
                high_watermark: Offset(data.high_watermark),
                is_exact: data.high_watermark_is_exact,
                leader_epoch: data.leader_epoch,
            },
            charged_bytes: push.charged_bytes,
        }
    }

    /// Returns true if all batches have been decoded.
    pub(crate) fn is_over(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Decodes the next batch.
    pub(crate) fn next_batch(&mut self) -> Result<ReadBatch, ClientError> {
        let records = self.next_records()?;
        Ok(ReadBatch { id: self.id, records, next_offset: self.next_offset, end: self.end })
    }

    /// Decodes the records of the next batch and advances `next_offset` past the batch.
    fn next_records(&mut self) -> Result<Vec<Record>, ClientError> {
        let (partition, from) = (self.partition.0, self.next_offset);
        let corrupt = |source| ClientError::CorruptBatch { partition, offset: from, source };
        let mut records = Vec::new();
        if let Some(bytes) = self.bytes.pop_front() {
            let length = bytes.len();
            let mut batches = split_batches(bytes.clone());
            if let Some(batch) = batches.next().transpose().map_err(corrupt)? {
                batch.verify().map_err(corrupt)?;
                if length > batch.size_in_bytes() {
                    self.bytes.push_front(bytes.slice(batch.size_in_bytes()..));
                }
                if !batch.is_control() && batch.next_offset() > from {
                    let count = usize::try_from(batch.record_count()).unwrap_or(0);
                    records.reserve(count.min(RECORDS_RESERVED_MAX));
                    for record in batch.records() {
                        let record = record.map_err(corrupt)?;
                        if record.offset >= from {
                            records.push(record);
                        }
                    }
                }
                self.next_offset = from.max(batch.next_offset());
            }
        }
        if self.bytes.is_empty() {
            self.next_offset = self.end_offset.max(self.next_offset);
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_up_to_date_leader_lowers_the_end_offset() {
        let told = |offset, is_exact| ReportedWatermark {
            high_watermark: Offset(offset),
            is_exact,
            leader_epoch: None,
        };
        let cases = [
            (None, told(5, false), None),
            (Some(9), told(5, false), Some(9)),
            (Some(9), told(5, true), Some(5)),
        ];
        for (known, told, expected) in cases {
            assert_eq!(told.after(known.map(Offset)), expected.map(Offset), "{known:?}, {told:?}");
        }
    }
}
