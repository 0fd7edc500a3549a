//! Decides which of the fetched batches belong to aborted transactions (T5).

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_records::{Batch, TransactionScan, split_compacted_batches};
use highwater_types::{HighWatermark, LastStableOffset, Offset, mutant};
use tokio::time::{Instant, timeout_at};

use crate::replica::Replica;
use crate::transaction_state::SHORT_BYTES_MAX;
use crate::{Fetched, Partition, PartitionError};

/// A look ahead reads this much at a time, because most markers are that near.
const LOOK_AHEAD_STEP_BYTES: usize = 64 << 10;
/// Twice the longest short transaction, because batches can grow when compaction compresses them again.
const LOOK_AHEAD_BYTES_MAX: u64 = 2 * SHORT_BYTES_MAX;
/// The wait for a download is short, because the other partitions of a fetch wait as well.
const DOWNLOAD_WAIT: Duration = Duration::from_millis(100);

/// What a reader sees of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// The whole log.
    Uncommitted,
    /// The log below the last stable offset. The reader skips markers, and the batches in [`Fetched::aborted`].
    Committed,
    /// The same without these batches, for a reader that knows nothing of transactions. For it,
    /// [`Fetched::next_offset`] can advance without any batch.
    Filtered,
}

/// Whether a read knows the outcome of each transaction in its batches.
#[derive(PartialEq, Eq)]
enum Outcomes {
    Known,
    /// The part of the log that has the markers is still being downloaded.
    Downloading,
}

impl Isolation {
    /// Returns the first offset that such a reader cannot get yet.
    pub fn end(self, last_stable: LastStableOffset, high_watermark: HighWatermark) -> Offset {
        match self {
            Self::Uncommitted => high_watermark.offset(),
            Self::Committed | Self::Filtered => last_stable.offset(),
        }
    }
}

impl<R: Replica> Partition<R> {
    /// Completes a read at `offset`. `dropped_below` is that goal of compaction from before the read.
    pub(crate) async fn isolate(
        &self,
        isolation: Isolation,
        offset: Offset,
        dropped_below: Offset,
        fetched: &mut Fetched,
    ) -> Result<(), PartitionError> {
        let mut batches = parse(offset, &fetched.batches)?;
        let count = batches.len();
        // A read of the history does not stop at the last stable offset.
        batches.retain(|batch| batch.base_offset() < fetched.last_stable_offset.offset());
        fetched.next_offset = fetched.next_offset.min(fetched.last_stable_offset.offset());
        let end = fetched.next_offset;
        let mut scan = TransactionScan::default();
        batches.iter().for_each(|batch| scan.add(batch, end));
        if !scan.is_decided() && self.find_outcomes(&mut scan, offset..end).await? == Outcomes::Downloading {
            fetched.batches = Vec::new();
            fetched.next_offset = offset;
            fetched.is_downloading = true;
            return Ok(());
        }
        // If the goal has passed these batches during the read, their aborts may be forgotten already (C5).
        let dropped_meanwhile = dropped_below..self.compaction_goals().drop_tombstones_below;
        if dropped_meanwhile.contains(&offset.max(dropped_below)) {
            return Err(changed(offset));
        }
        if isolation == Isolation::Filtered {
            batches.retain(|batch| !batch.is_control() && !scan.aborted().contains(batch));
        } else {
            fetched.aborted =
                scan.aborted().iter().map(|(producer, offsets)| (offsets.start, producer)).collect();
            fetched.aborted.sort_unstable();
        }
        if batches.len() < count {
            fetched.batches = batches.into_iter().map(Batch::into_bytes).collect();
            fetched.has_gaps = true;
        }
        // Compaction has removed all that was left before an open transaction. Kafka's consumers advance only by batches.
        if isolation == Isolation::Committed
            && fetched.batches.is_empty()
            && offset < end
            && !mutant!(GapUnfilled)
        {
            let last = Offset(end.0 - 1);
            fetched.batches.push(Batch::placeholder().stamp(last, self.leader_epoch_at(last)).to_bytes());
        }
        Ok(())
    }

    /// Decides the transactions whose markers are not within the offsets that were read.
    async fn find_outcomes(
        &self,
        scan: &mut TransactionScan,
        read: Range<Offset>,
    ) -> Result<Outcomes, PartitionError> {
        let may_have_short_aborts;
        let log_start;
        {
            let state = self.inner.applied.transactions.lock();
            scan.abort_known(&state.long_aborts);
            may_have_short_aborts = state.short_aborts.start < read.end && read.end <= state.short_aborts.end;
            log_start = state.log_start;
        }
        if may_have_short_aborts && self.look_ahead(scan, read.end).await? == Outcomes::Downloading {
            return Ok(Outcomes::Downloading);
        }
        // The aborts below the start of the log are forgotten.
        if read.start < log_start { Err(changed(read.start)) } else { Ok(Outcomes::Known) }
    }

    /// Looks for the markers of the batches below `end`. A transaction whose marker is not near is committed.
    async fn look_ahead(&self, scan: &mut TransactionScan, end: Offset) -> Result<Outcomes, PartitionError> {
        let deadline = Instant::now() + DOWNLOAD_WAIT;
        let below = self.inner.replica.watermarks().high_watermark();
        let mut next = end;
        let mut bytes = 0;
        while !scan.is_decided() && bytes < LOOK_AHEAD_BYTES_MAX {
            if next >= below {
                return Err(changed(end));
            }
            let (read, _) = match self.try_read_batches(next, below, LOOK_AHEAD_STEP_BYTES).await? {
                Ok(read) => read,
                Err(download) => match timeout_at(deadline, download.wait()).await {
                    Ok(()) => continue,
                    Err(_) => return Ok(Outcomes::Downloading),
                },
            };
            parse(next, &read.slices)?.iter().for_each(|batch| scan.add(batch, end));
            next = if read.is_empty() { below } else { read.next_offset };
            bytes += read.bytes as u64;
        }
        Ok(Outcomes::Known)
    }
}

fn parse(offset: Offset, slices: &[Bytes]) -> Result<Vec<Batch>, PartitionError> {
    let batches = slices.iter().cloned().flat_map(split_compacted_batches);
    // No client verifies a marker that it does not get, and one bit tells a commit from an abort.
    let verified = batches.map(|batch| {
        batch.and_then(|batch| if batch.is_control() { batch.verify().map(|()| batch) } else { Ok(batch) })
    });
    verified
        .collect::<Result<_, _>>()
        .map_err(|error| PartitionError::ReadFailed { offset, reason: error.to_string() })
}

fn changed(offset: Offset) -> PartitionError {
    PartitionError::ReadFailed {
        offset,
        reason: "old records were removed during the read; try again".to_owned(),
    }
}
