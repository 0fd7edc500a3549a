//! Reads the records of some keys from the offsets that the index proposes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_key_index::{Direction, KeyHash, Lookup};
use highwater_records::{Batch, ERASED_HEADER, Header, Record};
use highwater_types::{Offset, Term};
use tokio::time::Instant;

use crate::{Isolation, Partition, PartitionError, ReadFrom};

/// Candidates that are this close are read together, because a busy key can have a record in each batch.
const NEARBY_OFFSETS: i64 = 16;
const NEARBY_BYTES: usize = 64 << 10;
/// A forward search asks for more candidates than it needs, because any number of them can be aborted.
const FORWARD_CANDIDATES_MIN: usize = 64;
/// The most candidates that a backward search asks for at once.
const BACKWARD_CANDIDATES_MAX: usize = 256;
/// The records that a search for an eraser has in memory at a time.
const SKIPPED_RECORDS_MAX: usize = 1024;
/// The caller's deadline ends the wait for a download.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(1);

/// A search for some keys on a serving leader. It sees the log as it was when it began.
pub(super) struct Search<'a> {
    partition: &'a Partition,
    /// Sorted.
    keys: Arc<[Bytes]>,
    hashes: Arc<[KeyHash]>,
    pub(super) term: Term,
    /// From the log start to the high watermark, which is exact.
    pub(super) log: Range<Offset>,
    /// The last stable offset. From there on, the search also finds the records of open and aborted transactions.
    pub(super) stable_end: Offset,
    pub(super) examined_bytes: usize,
    /// Among the records of the keys that the search has read so far.
    pub(super) newest_eraser: Option<Offset>,
}

/// When a forward search ends early.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) records: usize,
    pub(super) record_bytes: usize,
    pub(super) examined_bytes: usize,
    pub(super) until: Option<Instant>,
}

/// The records of the keys below `end`, in order.
pub(super) struct Found {
    pub(super) records: Vec<Record>,
    pub(super) end: Offset,
    record_bytes: usize,
}

impl<'a> Search<'a> {
    /// `keys` must be sorted.
    pub(super) fn begin(partition: &'a Partition, keys: Arc<[Bytes]>) -> Result<Self, PartitionError> {
        let mut hashes: Vec<_> = keys.iter().map(|key| KeyHash::of(key)).collect();
        hashes.sort_unstable();
        hashes.dedup();
        // The status comes first, so that the watermarks are at least as recent (R18).
        let term = partition.inner.serving_status()?.term;
        let watermarks = partition.inner.watermarks();
        Ok(Self {
            partition,
            keys,
            hashes: hashes.into(),
            term,
            log: watermarks.log_start()..watermarks.high_watermark(),
            stable_end: partition.stable_within(watermarks).offset(),
            examined_bytes: 0,
            newest_eraser: None,
        })
    }

    /// Returns whether records may have left the log during the search in a way that its result does not show (K4).
    pub(super) fn is_overtaken(&self) -> bool {
        self.partition.highest_goal() > self.stable_end
    }

    /// Returns whether retention has caused an error, so that a new search would not meet it.
    pub(super) fn has_lost_start(&self) -> bool {
        self.partition.log_start() > self.log.start
    }

    pub(super) async fn first_in(&mut self, offsets: Range<Offset>) -> Result<Option<Record>, PartitionError> {
        let budget = Budget { records: 1, record_bytes: usize::MAX, examined_bytes: usize::MAX, until: None };
        Ok(self.forward(offsets, budget).await?.records.pop())
    }

    pub(super) async fn last_eraser_in(
        &mut self,
        mut offsets: Range<Offset>,
    ) -> Result<Option<Offset>, PartitionError> {
        let budget = Budget {
            records: SKIPPED_RECORDS_MAX,
            record_bytes: NEARBY_BYTES,
            examined_bytes: usize::MAX,
            until: None,
        };
        self.newest_eraser = None;
        while !offsets.is_empty() {
            offsets.start = self.forward(offsets.clone(), budget).await?.end;
        }
        Ok(self.newest_eraser)
    }

    pub(super) async fn forward(
        &mut self,
        offsets: Range<Offset>,
        budget: Budget,
    ) -> Result<Found, PartitionError> {
        let mut found = Found { records: Vec::new(), end: offsets.start, record_bytes: 0 };
        while found.end < offsets.end && !self.is_spent(budget, &found, offsets.start) {
            let limit = FORWARD_CANDIDATES_MIN.max(budget.records - found.records.len());
            let (candidates, covered) =
                self.candidates(found.end..offsets.end, Direction::Forward, limit).await?;
            let mut rest = &candidates[..];
            while let Some(&next) = rest.first() {
                found.end = next;
                if self.is_spent(budget, &found, offsets.start) {
                    return Ok(found);
                }
                for record in self.read_next(&mut rest, covered.end).await? {
                    if found.records.len() >= budget.records || found.record_bytes >= budget.record_bytes {
                        return Ok(Found { end: record.offset, ..found });
                    }
                    found.record_bytes += size_of_record(&record);
                    found.records.push(record);
                }
            }
            found.end = covered.end;
        }
        Ok(found)
    }

    pub(super) async fn last_in(
        &mut self,
        mut offsets: Range<Offset>,
    ) -> Result<Option<Record>, PartitionError> {
        // Nearly always, the last candidate is the answer. But any number of them can be aborted.
        let mut limit = 1;
        while !offsets.is_empty() {
            let (candidates, covered) = self.candidates(offsets.clone(), Direction::Backward, limit).await?;
            let (mut rest, mut last) = (&candidates[..], None);
            while !rest.is_empty() {
                last = self.read_next(&mut rest, covered.end).await?.pop().or(last);
            }
            if last.is_some() {
                return Ok(last);
            }
            offsets.end = covered.start;
            if !candidates.is_empty() || self.examined_bytes > NEARBY_BYTES {
                limit = BACKWARD_CANDIDATES_MAX.min(limit * 2);
            }
        }
        Ok(None)
    }

    /// A search goes on until it has got somewhere.
    fn is_spent(&self, budget: Budget, found: &Found, start: Offset) -> bool {
        let is_long =
            self.examined_bytes >= budget.examined_bytes || budget.until.is_some_and(|at| Instant::now() >= at);
        let is_full = found.records.len() >= budget.records || found.record_bytes >= budget.record_bytes;
        is_full || (is_long && found.end > start)
    }

    async fn candidates(
        &mut self,
        offsets: Range<Offset>,
        direction: Direction,
        limit: usize,
    ) -> Result<(Vec<Offset>, Range<Offset>), PartitionError> {
        let wanted = Lookup { hashes: Arc::clone(&self.hashes), offsets, direction, limit };
        let found = self.partition.key_candidates(&wanted, self.term).await?;
        self.examined_bytes += found.examined_bytes;
        Ok((found.offsets, found.covered))
    }

    /// Returns the records of the keys from the first candidate on, but below `end`. Removes the candidates that it has
    /// passed.
    async fn read_next(
        &mut self,
        candidates: &mut &[Offset],
        end: Offset,
    ) -> Result<Vec<Record>, PartitionError> {
        let from = candidates[0];
        let (isolation, end) = match from < self.stable_end {
            true => (Isolation::Filtered, end.min(self.stable_end)),
            false => (Isolation::Uncommitted, end),
        };
        let has_neighbor = candidates.get(1).is_some_and(|next| *next <= from.plus(NEARBY_OFFSETS));
        let bytes = if has_neighbor { NEARBY_BYTES } else { 1 };
        let fetched = self.partition.fetch_from(ReadFrom::Leader, isolation, from, Some(bytes)).await?;
        if fetched.is_downloading {
            self.partition.wait_for_data(from, usize::MAX, Instant::now() + DOWNLOAD_WAIT).await;
            return Ok(Vec::new());
        }
        if fetched.next_offset <= from {
            return Err(PartitionError::NotServing);
        }
        let (offsets, keys) = (from..fetched.next_offset.min(end), Arc::clone(&self.keys));
        *candidates = &candidates[candidates.partition_point(|offset| *offset < offsets.end)..];
        self.examined_bytes += fetched.size_bytes();
        let collect = move |batch: &Batch, found: &mut Vec<(Record, bool)>| {
            let unpacked = batch.unpack()?;
            for record in unpacked.records()? {
                let has_key = |key| keys.binary_search_by(|wanted| wanted[..].cmp(key)).is_ok();
                if offsets.contains(&record.offset) && record.key.is_some_and(has_key) {
                    let mut copy = unpacked.copy(&record)?;
                    // Clients begin a history after this header, which a writer may have copied from another topic.
                    if copy.is_erasure() && !record.is_eraser {
                        copy.headers.retain(|header| header.key != ERASED_HEADER);
                    }
                    found.push((copy, record.is_eraser));
                }
            }
            Ok(())
        };
        let found = self.partition.decode_batches(fetched.batches, collect).await?;
        let eraser = found.iter().rfind(|(_, is_eraser)| *is_eraser).map(|(record, _)| record.offset);
        self.newest_eraser = self.newest_eraser.max(eraser);
        Ok(found.into_iter().map(|(record, _)| record).collect())
    }
}

fn size_of_record(record: &Record) -> usize {
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers =
        record.headers.iter().map(|header| size_of::<Header>() + header.key.len() + size(&header.value));
    size_of::<Record>() + size(&record.key) + size(&record.value) + headers.sum::<usize>()
}
