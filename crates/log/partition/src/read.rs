//! Reads committed batches, waits for new ones, and looks up offsets: the earliest, the latest, or the first at
//! or after a timestamp.
//!
//! Records below the high watermark never change, so every replica that has them can serve them, unless the
//! topic is compacted. Only a serving leader knows the exact high watermark (R18).

use std::ops::RangeInclusive;

use std::sync::Arc;

use bytes::Bytes;
use highwater_archive::{Download, Read};
use highwater_records::Batch;
use highwater_storage::segment::LogSlices;
use highwater_types::limits::FETCH_BYTES_MAX;
use highwater_types::{HighWatermark, LastStableOffset, LeaderEpoch, Offset, ProducerId, TimestampMs, mutant};
use tokio::time::{Instant, sleep_until};

use crate::error::PartitionError;
use crate::log_version::LogVersion;
use crate::partition::Partition;
use crate::read_committed::Isolation;
use crate::replica::Replica;
use crate::waiters::{DataWaiter, WaitRegistration};

/// Result of a fetch: consecutive whole batches from one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The batches, as zero-copy slices of the log. Each slice contains one or more whole batches in offset
    /// order. The first batch can start below the requested offset.
    pub batches: Vec<Bytes>,
    /// Whether records may be missing: within or between batches after compaction, and wherever [`Isolation::Filtered`] skips.
    pub has_gaps: bool,
    /// There are no batches, because they are on their way from the bucket. A registered waiter is woken when they arrive.
    pub is_downloading: bool,
    /// Next offset to fetch: the offset after the last fetched record, or the requested offset if there are
    /// no batches.
    pub next_offset: Offset,
    /// First offset not yet committed by Raft, as far as this replica knows.
    pub high_watermark: HighWatermark,
    /// See [`Partition::last_stable_offset`].
    pub last_stable_offset: LastStableOffset,
    /// For [`Isolation::Committed`]: from each of these offsets on, the producer's batches are aborted up to its next marker.
    pub aborted: Vec<(Offset, ProducerId)>,
    /// Whether the high watermark is exact. Only a serving leader can guarantee this, because a follower's high
    /// watermark can lag behind the leader's.
    pub high_watermark_is_exact: bool,
    /// First readable offset.
    pub log_start: Offset,
    /// Leader epoch of the partition when it was read.
    pub leader_epoch: LeaderEpoch,
    /// Set if the batches may be kept for [`Partition::fetch_or_reuse`]: they are from a serving leader, and none is
    /// aborted.
    pub version: Option<LogVersion>,
    /// Whether the read continues within a batch that an earlier read has returned.
    pub is_continued: bool,
}

impl Fetched {
    /// Returns the total size of all batches in bytes.
    pub fn size_bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    /// Returns where the log ends for this reader of committed records. One that has started behind an open transaction
    /// is at its end too.
    pub fn readable_end(&self) -> Offset {
        self.last_stable_offset.offset().max(self.next_offset).min(self.high_watermark.offset())
    }

    /// Returns how many offsets an open transaction keeps from this reader.
    pub fn held_back(&self) -> u64 {
        self.high_watermark.offset().0.abs_diff(self.readable_end().0)
    }

    /// Completes a result that has no batches yet.
    fn with_kept(self, batch: Batch) -> Self {
        Self {
            is_continued: self.next_offset > batch.base_offset(),
            next_offset: batch.next_offset(),
            has_gaps: batch.header().gaps != 0,
            batches: vec![batch.into_bytes()],
            ..self
        }
    }
}

/// The replicas that may serve a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// Only the leader.
    Leader,
    /// Also a follower, for the offsets in its log. Only the leader can tell that any other offset is out of range.
    AnyReplica,
}

/// An offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start.
    Earliest,
    /// The first offset on the nodes' disks.
    EarliestLocal,
    /// The last offset in the bucket, if the topic is tiered.
    LatestTiered,
    /// The offset after that.
    EarliestPendingUpload,
    /// The high watermark.
    Latest,
    /// Where the log ends for a reader of committed records.
    LastStable,
    /// The first record with the latest timestamp.
    MaxTimestamp,
    /// The first record with a timestamp at or after this time.
    AtTime(TimestampMs),
    /// The end of the records that were written in this leader epoch or an earlier one. See
    /// [`Partition::end_offset_for_epoch`].
    EndOfEpoch(LeaderEpoch),
}

impl<R: Replica> Partition<R> {
    /// Reads whole batches, starting with the one that contains `offset`. Returns at most `max_bytes` or
    /// [`FETCH_BYTES_MAX`] bytes, whichever is less, but always the whole first batch. Returns no batches if
    /// `offset` equals the high watermark. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if this replica cannot serve the read, in particular:
    /// - [`PartitionError::OffsetOutOfRange`] if `offset` is outside the log.
    /// - [`PartitionError::NotServing`] if `offset` is above the high watermark and this node is a new
    ///   leader, whose high watermark might still be too low.
    /// - [`PartitionError::CutOff`] if this leader has no quorum and `offset` is at or above its high
    ///   watermark. New records might go to another leader.
    /// - [`PartitionError::NotLeader`] if this node does not lead the partition.
    /// - [`PartitionError::ReadFailed`] or [`PartitionError::Damaged`] if the segments could not be read.
    pub async fn fetch(&self, offset: Offset, max_bytes: usize) -> Result<Fetched, PartitionError> {
        self.fetch_from(ReadFrom::Leader, Isolation::Filtered, offset, Some(max_bytes)).await
    }

    /// Like [`Partition::fetch`], but may also read from a follower, and with another isolation than `Filtered`.
    /// Without `max_bytes`, it only checks the offset and returns the watermarks.
    ///
    /// # Errors
    /// Returns the same errors as [`Partition::fetch`].
    pub async fn fetch_from(
        &self,
        source: ReadFrom,
        isolation: Isolation,
        offset: Offset,
        max_bytes: Option<usize>,
    ) -> Result<Fetched, PartitionError> {
        self.fetch_or_reuse(source, isolation, offset, max_bytes, |_| None).await
    }

    /// Like [`Partition::fetch_from`]. `kept` may return the batch that spans `offset`, from an earlier read of that
    /// version. If this batch fills the result, the log is not read.
    ///
    /// # Errors
    /// Returns the same errors as [`Partition::fetch`].
    pub async fn fetch_or_reuse(
        &self,
        source: ReadFrom,
        isolation: Isolation,
        offset: Offset,
        max_bytes: Option<usize>,
        kept: impl FnOnce(LogVersion) -> Option<Batch>,
    ) -> Result<Fetched, PartitionError> {
        let leader_epoch = self.term().into();
        let dropped_below = self
            .inner
            .applied
            .first_open()
            .map_or(Offset::ZERO, |_| self.compaction_goals().drop_tombstones_below);
        // Check before reading the watermarks, so that the watermarks are at least as recent as the check.
        let high_watermark_is_exact = self.check_readable(source, offset)?;
        let watermarks = self.inner.watermarks();
        let (high_watermark, last_stable_offset) =
            (HighWatermark(watermarks.high_watermark()), self.stable_within(watermarks));
        let below = isolation.end(last_stable_offset, high_watermark);
        let mut fetched = Fetched {
            batches: Vec::new(),
            has_gaps: false,
            is_downloading: false,
            next_offset: offset,
            high_watermark,
            last_stable_offset,
            aborted: Vec::new(),
            high_watermark_is_exact,
            log_start: watermarks.log_start(),
            leader_epoch,
            version: None,
            is_continued: false,
        };
        let Some(max_bytes) = max_bytes.filter(|_| offset < below) else { return Ok(fetched) };
        let may_keep = isolation == Isolation::Filtered && high_watermark_is_exact;
        fetched.version = may_keep.then(|| self.log_version(leader_epoch, offset));
        if let Some(batch) = fetched.version.and_then(kept).filter(|batch| batch.size_in_bytes() >= max_bytes) {
            return Ok(fetched.with_kept(batch));
        }
        let read = async {
            let Ok((slices, has_gaps)) =
                self.try_read_batches(offset, below, max_bytes.min(FETCH_BYTES_MAX)).await?
            else {
                fetched.is_downloading = true;
                return Ok(());
            };
            (fetched.batches, fetched.next_offset, fetched.has_gaps) =
                (slices.slices, slices.next_offset, has_gaps);
            match self.inner.applied.first_open() {
                // A read that begins in a gap may end in records that have just been committed.
                None => fetched.last_stable_offset = LastStableOffset(below.max(slices.next_offset)),
                Some(_) if isolation == Isolation::Uncommitted => {}
                // Boxed, because every fetch would otherwise carry this future.
                Some(_) => Box::pin(self.isolate(isolation, offset, dropped_below, &mut fetched)).await?,
            }
            Ok(())
        };
        if let Err(error) = read.await {
            // Retention might have removed the segment since the check.
            self.check_readable(source, offset)?;
            return Err(error);
        }
        fetched.high_watermark = fetched.high_watermark.max(HighWatermark(fetched.next_offset));
        Ok(fetched)
    }

    /// Also returns whether the batches are from the history or the bucket. Those may reach beyond `below`.
    pub(crate) async fn read_batches(
        &self,
        from: Offset,
        below: Offset,
        bytes_max: usize,
    ) -> Result<(LogSlices, bool), PartitionError> {
        loop {
            match self.try_read_batches(from, below, bytes_max).await? {
                Ok(read) => return Ok(read),
                Err(download) => download.wait().await,
            }
        }
    }

    pub(crate) async fn try_read_batches(
        &self,
        from: Offset,
        below: Offset,
        bytes_max: usize,
    ) -> Result<Result<(LogSlices, bool), Download>, PartitionError> {
        let replica = &self.inner.replica;
        loop {
            let manifest = self.manifest_with(from);
            let local_from = manifest.as_ref().map_or(from, |manifest| manifest.bounds.cold().end);
            match manifest.map(|manifest| self.read_cold(&manifest, from, bytes_max)) {
                Some(Read::Waiting(download)) => return Ok(Err(download)),
                Some(Read::Done(Ok(read))) if read.is_empty() => {}
                Some(Read::Done(read)) => return Ok(Ok((read?, true))),
                None => {}
            }
            let read = match replica.read_history(local_from, bytes_max).await {
                Some(read) => read.map(|read| (read, true)),
                None if local_from >= below => Ok((LogSlices::empty(local_from), true)),
                None => replica.read(local_from, below, bytes_max).await.map(|read| (read, local_from > from)),
            };
            // The history would have skipped a file that left the disk during the read.
            if read.as_ref().is_ok_and(|(_, has_gaps)| *has_gaps) && from < self.log_start() {
                return Err(PartitionError::ReadFailed {
                    offset: from,
                    reason: "it was deleted during the read".to_owned(),
                });
            }
            if !self.is_cold(local_from) {
                return read.map(Ok);
            }
        }
    }

    /// Returns the offsets from which this replica can be read as a follower, or `None` if it cannot.
    pub fn follower_offsets(&self) -> Option<RangeInclusive<Offset>> {
        let follows = matches!(self.inner.serving_status(), Err(PartitionError::NotLeader { leader: Some(_) }));
        let watermarks = self.inner.replica.watermarks();
        (follows && !self.is_compacted()).then(|| watermarks.log_start()..=watermarks.log_end())
    }

    /// Checks that this replica can serve reads at `offset`. The offset must be between the log start and the
    /// high watermark, both inclusive. Returns true if the high watermark is exact, which only a serving leader
    /// can guarantee.
    fn check_readable(&self, source: ReadFrom, offset: Offset) -> Result<bool, PartitionError> {
        let serving = self.inner.serving_status();
        if source == ReadFrom::AnyReplica && self.follower_offsets().is_some_and(|own| own.contains(&offset)) {
            return Ok(false);
        }
        if let Err(error @ (PartitionError::NotLeader { .. } | PartitionError::Stopped)) = serving {
            return Err(error);
        }
        // Read the status before the watermarks. In the opposite order, the high watermark could be outdated
        // even if this node is a serving leader.
        let watermarks = self.inner.watermarks();
        let (log_start, high_watermark) = (watermarks.log_start(), watermarks.high_watermark());
        // A new leader may not have applied the entry yet that lists these records in the bucket.
        let may_be_cold = offset < log_start && matches!(serving, Err(PartitionError::NotServing));
        if may_be_cold || self.is_cold(offset) {
            return serving.map(|_| true);
        }
        if offset >= log_start && offset < high_watermark {
            // Only another leader can end the transaction for which this reader would wait.
            if matches!(serving, Err(PartitionError::CutOff))
                && offset >= self.stable_within(watermarks).offset()
            {
                return Err(PartitionError::CutOff);
            }
            return self.check_clean(offset, serving.map(drop));
        }
        if offset > high_watermark || offset < log_start {
            // Only a serving leader can tell which offsets exist above this replica's high watermark.
            if offset > high_watermark {
                serving?;
            }
            return Err(PartitionError::OffsetOutOfRange { offset, log_start, high_watermark });
        }
        // `offset` is the high watermark, so the reader is waiting for new records. A quarantined replica never
        // receives any, and a leader without a quorum might not either. Return an error, so that the reader
        // looks for a new leader instead of waiting here.
        match serving {
            Err(error @ (PartitionError::Quarantined { .. } | PartitionError::CutOff)) => Err(error),
            serving => Ok(serving.is_ok()),
        }
    }

    /// Refuses a read that could return a value whose tombstone is gone from other replicas (C5). Returns whether this node is
    /// a serving leader, which alone knows the newest mark.
    fn check_clean(&self, offset: Offset, serving: Result<(), PartitionError>) -> Result<bool, PartitionError> {
        let mark = self.compaction_goals().mark;
        match serving {
            Ok(()) if offset < mark && self.inner.replica.clean_below() < mark && !mutant!(MarkIgnored) => {
                Err(PartitionError::CompactionBehind { mark })
            }
            Err(error @ (PartitionError::NotServing | PartitionError::CutOff)) if self.is_compacted() => {
                Err(error)
            }
            serving => Ok(serving.is_ok()),
        }
    }

    /// Waits until at least `min_bytes` of new records have become readable since the start of this call.
    /// Returns early if the reader must fetch again for another reason: the record at `from` is already
    /// readable, the leader changed, the log start moved, or the partition stopped. Returns `false` if the
    /// deadline passes first. Cancel-safe.
    pub async fn wait_for_data(&self, from: Offset, min_bytes: usize, deadline: Instant) -> bool {
        let waiter = DataWaiter::new(min_bytes);
        let mut changes = self.inner.replica.watch();
        changes.mark_unchanged();
        let _registration = self.register(&waiter, from);
        tokio::select! {
            () = waiter.wait() => true,
            _ = changes.changed() => true,
            () = sleep_until(deadline) => false,
        }
    }

    /// Registers a waiter with this partition. From then on, the waiter counts the bytes that become readable
    /// here. `from` is the next offset that the reader needs. If the record at `from` is already readable, or
    /// this replica cannot serve new records, the waiter is woken immediately.
    ///
    /// A waiter can be registered with several partitions. Keep the registration for as long as the reader
    /// waits.
    pub fn register(&self, waiter: &Arc<DataWaiter>, from: Offset) -> WaitRegistration {
        self.register_on(ReadFrom::Leader, Isolation::Filtered, waiter, from)
    }

    /// Like [`Partition::register`], for a reader that may also read from a follower.
    pub fn register_on(
        &self,
        source: ReadFrom,
        isolation: Isolation,
        waiter: &Arc<DataWaiter>,
        from: Offset,
    ) -> WaitRegistration {
        let mut registration = self.inner.applied.waiters.register(Arc::clone(waiter));
        // Check after registering, so that no wake-up is missed in between.
        let watermarks = self.inner.watermarks();
        let end = isolation.end(self.stable_within(watermarks), HighWatermark(watermarks.high_watermark()));
        if self.check_readable(source, from).is_err() {
            waiter.wake();
        } else if end > from {
            match self.manifest_with(from).map(|manifest| self.read_cold(&manifest, from, 0)) {
                Some(Read::Waiting(download)) => registration.wake_after(download, Arc::clone(waiter)),
                _ => waiter.wake(),
            }
        }
        registration
    }

    /// Wakes all waiting readers. Call this after the Raft group has stopped.
    pub fn wake_waiters(&self) {
        self.inner.applied.waiters.wake_all();
    }

    /// Wakes all waiting readers if this node might no longer receive new records. Call this after a possible
    /// loss of leadership or quorum.
    pub fn wake_waiters_unless_leading(&self) {
        let waiters = &self.inner.applied.waiters;
        if waiters.is_empty() {
            return;
        }
        match self.inner.serving_status() {
            Ok(_) | Err(PartitionError::NotServing) => {}
            Err(_) => waiters.wake_all(),
        }
    }

    /// Looks up an offset and the timestamp of its record. The timestamp is [`TimestampMs::NONE`] for
    /// `Earliest`, `Latest` and `EndOfEpoch`. Returns `None` if no record matches. On a quarantined replica, searches
    /// only the part of the log that is proven to be intact. Queries by time search only the disk, and can block.
    ///
    /// # Errors
    /// Returns an error if this replica cannot serve the query, for example because it does not lead the
    /// partition.
    pub fn list_offset(&self, query: OffsetQuery) -> Result<Option<(Offset, TimestampMs)>, PartitionError> {
        let replica = &self.inner.replica;
        match self.inner.serving_status() {
            // A quarantined replica can still answer the query from its intact part, if that part is readable.
            Err(PartitionError::Quarantined { .. }) if replica.is_readable() => {}
            other => drop(other?),
        }
        let watermarks = self.inner.watermarks();
        let (log_start, high_watermark) = (self.local_start(), watermarks.high_watermark());
        let uploaded = |distance: i64| {
            let manifest = self.manifest().filter(|_| self.config().is_remote_storage_enabled)?;
            (!manifest.objects.is_empty()).then(|| (manifest.bounds.end.plus(-distance), TimestampMs::NONE))
        };
        match query {
            OffsetQuery::Earliest => Ok(Some((watermarks.log_start(), TimestampMs::NONE))),
            OffsetQuery::EarliestLocal => Ok(Some((log_start, TimestampMs::NONE))),
            OffsetQuery::LatestTiered => Ok(uploaded(1)),
            OffsetQuery::EarliestPendingUpload => Ok(uploaded(0)),
            OffsetQuery::Latest => Ok(Some((high_watermark, TimestampMs::NONE))),
            OffsetQuery::LastStable => Ok(Some((self.stable_within(watermarks).offset(), TimestampMs::NONE))),
            OffsetQuery::AtTime(time) => replica.offset_for_time(time, log_start, high_watermark),
            OffsetQuery::MaxTimestamp => match replica.max_timestamp()? {
                Some((offset, time)) if offset < log_start => {
                    self.max_timestamp_within(log_start, high_watermark, time)
                }
                found => Ok(found),
            },
            OffsetQuery::EndOfEpoch(epoch) => {
                let found = self.end_offset_for_epoch(epoch)?;
                Ok(found.map(|(_, end)| (end, TimestampMs::NONE)))
            }
        }
    }

    /// Returns the latest timestamp in `from .. below` and its offset, using a binary search over time.
    /// `at_most` is the latest timestamp in all segments. This search is needed only if the record with
    /// timestamp `at_most` is below the log start.
    fn max_timestamp_within(
        &self,
        from: Offset,
        below: Offset,
        at_most: TimestampMs,
    ) -> Result<Option<(Offset, TimestampMs)>, PartitionError> {
        let replica = &self.inner.replica;
        let mut latest = replica.offset_for_time(TimestampMs::NONE, from, below)?;
        let (mut low, mut high) = (TimestampMs::NONE.0, at_most.0);
        while low < high {
            let middle = low + (high - low + 1) / 2;
            match replica.offset_for_time(TimestampMs(middle), from, below)? {
                Some((offset, time)) => {
                    latest = Some((offset, time));
                    low = time.0.max(middle);
                }
                None => high = middle - 1,
            }
        }
        Ok(latest)
    }
}
