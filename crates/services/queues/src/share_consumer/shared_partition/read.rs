//! Reads the batches with the waiting records of a share session. Finishes the offsets that have no record any more.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{BrokerError, Fetch, FetchPartition, Isolation};
use highwater_consumer_groups::share::Outcome;
use highwater_records::{BatchBuilder, Record, split_compacted_batches};
use highwater_types::{ErrorCode, LeaderEpoch, Offset};

use super::SharedPartition;
use crate::offset_gaps::gaps;
use crate::share_consumer::ShareContext;
use crate::share_consumer::offset_runs::runs;
use crate::{read_straggler, stored};

impl SharedPartition {
    /// Handles the waiting records that the log no longer contains. Returns those that have a copy, each in a batch of its
    /// own, and finishes the others.
    pub(super) async fn read_deleted(
        &mut self,
        context: &ShareContext,
        records_max: usize,
        bytes_max: usize,
    ) -> (Vec<Offset>, Vec<Bytes>) {
        let deleted: Vec<_> =
            self.waiting.range(..self.log.start).map(|(offset, record)| (*offset, record.epoch)).collect();
        let (mut offsets, mut batches, mut bytes, mut gone) = (Vec::new(), Vec::new(), 0, Vec::new());
        for (offset, epoch) in deleted.into_iter().take(records_max) {
            let straggler = read_straggler(&context.calls, &context.group, self.log.partition, offset).await;
            match straggler.and_then(|found| found.map(|record| batch_of(&stored(record), epoch)).transpose()) {
                Ok(Some(batch)) if bytes > 0 && bytes + batch.len() > bytes_max => break,
                Ok(Some(batch)) => {
                    bytes += batch.len();
                    offsets.push(offset);
                    batches.push(batch);
                }
                Ok(None) => {
                    self.waiting.remove(&offset);
                    gone.push((offset, (epoch, Outcome::Finished)));
                }
                Err(error) => {
                    tracing::debug!(group = %context.group, %error, "a deleted record has to wait");
                    break;
                }
            }
        }
        if let Err(error) = self.settle(context, runs(gone)).await {
            tracing::debug!(group = %context.group, %error, "deleted records are not finished yet");
        }
        (offsets, batches)
    }

    /// Reads the batches that contain the given records. Returns the batches, and the number of records that they
    /// contain, starting with the first.
    pub(super) async fn read(
        &mut self,
        context: &ShareContext,
        records: &[Offset],
        bytes_max: usize,
    ) -> Result<(Vec<Bytes>, usize), BrokerError> {
        let (mut batches, mut bytes, mut read) = (Vec::new(), 0, 0);
        while let Some(offset) = records.get(read).copied() {
            let left = bytes_max.saturating_sub(bytes);
            if left == 0 {
                break;
            }
            let partition = FetchPartition {
                topic: self.topic_ref(),
                partition: self.log.partition.index,
                offset,
                max_bytes: left,
                leader_epoch: None,
            };
            let (partitions, max_wait) = (vec![partition], Duration::ZERO);
            let fetch =
                Fetch { partitions, isolation: Isolation::Filtered, min_bytes: 0, max_wait, max_bytes: left };
            let fetched = context.broker.partitions().fetch(fetch).await?;
            let Some(fetched) = fetched.into_iter().next() else { break };
            let before = read;
            let fetched = match fetched.result {
                // The record has just been deleted. The next request looks for its copy.
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => break,
                fetched => fetched?,
            };
            if fetched.has_gaps {
                self.finish_gaps(context, gaps(offset..fetched.next_offset, &fetched.batches)).await;
            }
            for batch in fetched.batches.into_iter().flat_map(split_compacted_batches) {
                let Ok(batch) = batch else { break };
                let rest = &records[read..];
                let wanted = rest.iter().take_while(|offset| **offset <= batch.last_offset()).count();
                if wanted == 0 {
                    continue;
                }
                if bytes > 0 && bytes + batch.size_in_bytes() > bytes_max {
                    return Ok((batches, read));
                }
                bytes += batch.size_in_bytes();
                read += wanted;
                batches.push(batch.into_bytes());
            }
            // A new leader may not serve the records yet.
            if read == before {
                break;
            }
        }
        Ok((batches, read))
    }

    /// Finishes the gaps if a waiting offset is in one of them. If this fails, the client gets these offsets without records,
    /// and acknowledges them as it does with Kafka.
    async fn finish_gaps(&mut self, context: &ShareContext, gaps: Vec<Range<Offset>>) {
        let is_delivered = gaps.iter().any(|gap| self.waiting.range(gap.clone()).next().is_some());
        let outcomes = gaps.iter().map(|gap| (gap.clone(), (self.log.epoch, Outcome::Finished))).collect();
        if is_delivered && self.settle(context, outcomes).await.is_ok() {
            gaps.into_iter().for_each(|gap| self.waiting.extract_if(gap, |_, _| true).for_each(drop));
        }
    }
}

/// Builds a batch with one record, at the record's offset.
fn batch_of(record: &Record, epoch: Option<LeaderEpoch>) -> Result<Bytes, BrokerError> {
    let mut builder = BatchBuilder::new();
    let appended =
        builder.append(record.key.as_deref(), record.value.as_deref(), &record.headers, record.timestamp);
    let batch = appended.and_then(|()| builder.build());
    let batch = batch.map_err(|error| BrokerError::new(ErrorCode::Internal, error.to_string()))?;
    Ok(batch.stamp(record.offset, epoch.unwrap_or(LeaderEpoch(0))).to_bytes())
}
