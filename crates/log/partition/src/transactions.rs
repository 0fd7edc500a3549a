//! The partition as a participant of transactions. The caller talks to their coordinators.

use highwater_types::{
    HighWatermark, LastStableOffset, LogEnds, Marker, Offset, ProducerEpoch, ProducerId, TransactionNumber,
    mutant,
};
use tokio::time::Instant;

use crate::append::{NewAppend, Work};
use crate::replica::Replica;
use crate::{OpenTransaction, Partition, PartitionError};

impl<R: Replica> Partition<R> {
    /// Returns the first offset of the oldest open transaction, or else the high watermark. The markers of all records below it
    /// are readable.
    pub fn last_stable_offset(&self) -> LastStableOffset {
        self.stable_within(self.inner.watermarks())
    }

    /// Returns the ends of the log, as far as this replica knows.
    pub fn log_ends(&self) -> LogEnds {
        let watermarks = self.inner.watermarks();
        LogEnds::new(
            self.stable_within(watermarks),
            HighWatermark(watermarks.high_watermark()),
            self.records_end().or_else(|| self.is_compacted().then_some(watermarks.high_watermark())),
        )
    }

    /// The watermarks must be read first: a transaction counts as open before they include its first batch.
    pub(crate) fn stable_within(&self, watermarks: highwater_storage::Watermarks) -> LastStableOffset {
        let first_open = self.inner.applied.first_open().filter(|_| !mutant!(OpenRecordsRead));
        let end = watermarks.high_watermark();
        LastStableOffset(first_open.map_or(end, |first| first.clamp(watermarks.log_start(), end)))
    }

    /// Returns the offset after which there are only markers, aborted records and open ones. `None` without transactions.
    pub fn records_end(&self) -> Option<Offset> {
        self.inner.applied.transactions.lock().records_end
    }

    /// Returns whether the coordinator must be asked before this producer's next batch.
    ///
    /// # Errors
    /// Returns an error if this node does not lead, so that asking is pointless.
    pub fn needs_admission(&self, producer: ProducerId, epoch: ProducerEpoch) -> Result<bool, PartitionError> {
        match self.inner.serving_status() {
            Err(error @ PartitionError::NotLeader { .. }) => Err(error),
            _ => Ok(!self.inner.applied.transactions.lock().admits(producer, epoch)),
        }
    }

    /// Accepts the producer's batches until the marker with this number. The partition must be enlisted durably.
    pub fn admit(&self, producer: ProducerId, epoch: ProducerEpoch, number: TransactionNumber) {
        self.inner.applied.transactions.lock().admit(producer, epoch, number);
    }

    /// Appends a marker unless the log has it. It is durable on return, whatever the topic's `durability`. May be repeated.
    ///
    /// # Errors
    /// Returns [`PartitionError::MarkerUnverified`], or an error of [`Partition::append`].
    pub async fn write_marker(&self, marker: Marker, deadline: Instant) -> Result<(), PartitionError> {
        self.append_work(Work::Marker(marker), deadline).await
    }

    /// Returns the open transactions, oldest first, if this node serves the partition.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        let open: Vec<_> = self.inner.applied.transactions.lock().open().collect();
        if open.is_empty() || self.inner.serving_status().is_ok() { open } else { Vec::new() }
    }

    /// Returns whether a transaction was open in the restore point that this partition comes from. No marker will arrive.
    pub fn is_restored(&self, open: &OpenTransaction) -> bool {
        self.inner.applied.archive.is_restored(open.first_offset)
    }

    /// Aborts a transaction if it is still open. Its coordinator must have denied it after [`Partition::open_transactions`].
    ///
    /// # Errors
    /// Returns the same errors as [`Partition::append`].
    pub async fn abort_orphan(&self, orphan: OpenTransaction, deadline: Instant) -> Result<(), PartitionError> {
        self.append_work(Work::AbortOrphan(orphan), deadline).await
    }

    async fn append_work(&self, work: Work, deadline: Instant) -> Result<(), PartitionError> {
        NewAppend::new(&self.inner, work, Box::default(), deadline)
            .wait_and_queue()
            .await?
            .outcome()
            .await
            .map(drop)
    }
}
